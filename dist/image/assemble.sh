#!/usr/bin/env bash
#
# assemble.sh SYSTEM RELEASE OUT
#
# Arranges the files that the Dockerfile copies. SYSTEM is the root of a Debian for the image's architecture, and RELEASE has bin/
# and the licences. Nothing in them is run.
set -eu
umask 022
system="$1" release="$2" out="$3" here="$(dirname "$0")"

mkdir -p "$out"/volumes/{conf,data,datalog,logs} "$out"/full/opt/zebu/libexec
# A new volume inherits the mode, so that any user id can write to it.
chmod 777 "$out"/volumes/*

cp -R "$release"/. "$out/full/opt/zebu"
cp "$here/zkEnv.sh" "$out/full/opt/zebu/libexec"
install -m 755 "$here/docker-entrypoint.sh" "$out/full"

small="$out/small"
install -D "$release/bin/zebu" "$small/opt/zebu/bin/zebu"
find "$release" -maxdepth 1 -type f -exec cp -t "$small/opt/zebu" {} +
install -D -m 644 "$here/zoo.cfg" "$small/conf/zoo.cfg"
install -d -m 1777 "$small/tmp"
libraries=("$system"/lib/*-linux-gnu)
for file in "${libraries[0]}"/{libc.so.6,libm.so.6,libdl.so.2,libpthread.so.0,librt.so.1,libgcc_s.so.1} \
  "$system"/etc/ssl/certs/ca-certificates.crt "$system"/usr/share/doc/{libc6,libgcc-s1,ca-certificates}/copyright; do
  install -D -m 644 "$file" "$small/${file#"$system"}"
done
cp -R "$system/usr/share/zoneinfo" "$small/usr/share"
rm -rf "$small"/usr/share/zoneinfo/{localtime,posix,right}
loader=("${libraries[0]}"/ld-linux-*)
install -D -t "$small/lib" "${loader[0]}"
ln -s lib "$small/lib64"
echo 'hosts: files dns' >"$small/etc/nsswitch.conf"
echo 'zookeeper:x:1000:1000::/data:/sbin/nologin' >"$small/etc/passwd"
echo 'zookeeper:x:1000:' >"$small/etc/group"
chmod -R a+rX "$out"

#!/usr/bin/env bash
#
# system.sh ARCHITECTURE OUT
#
# Makes the Dockerfile's stage `system` from Debian's packages, without a registry. Packages are only unpacked, so another
# architecture needs no emulation. The rest of this script does what their installation scripts would.
set -eu
umask 022
out="$2"

# The files must belong to the caller, also without root.
mode=root
[ "$EUID" = 0 ] || mode=chrootless
mmdebstrap --mode=$mode --variant=extract --architectures="$1" --skip=essential/unlink --skip=cleanup/apt/cache \
  --include=base-files,bash,ca-certificates,coreutils,curl,dash,findutils,grep,gzip,hostname,libc-bin,mawk,netcat-openbsd,procps,sed,tar,tzdata,util-linux,wget \
  bookworm "$out"
cd "$out"

# Scanners for vulnerabilities read this list.
mkdir -p var/lib/dpkg
for package in var/cache/apt/archives/*.deb; do
  dpkg-deb --field "$package"
  printf 'Status: install ok installed\n\n'
done >var/lib/dpkg/status
rm -rf dev/* etc/{apt,hostname,resolv.conf} usr/share/{info,locale,man} var/{cache,lib}/apt
find usr/share/doc -type f ! -name copyright -delete

ln -s mawk usr/bin/awk
ln -s nc.openbsd bin/nc
cat usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
cp usr/share/libc-bin/nsswitch.conf etc
printf '%s\n' 'root:x:0:0::/root:/bin/bash' 'zookeeper:x:1000:1000::/data:/bin/sh' >etc/passwd
printf '%s\n' 'root:x:0:' 'zookeeper:x:1000:' >etc/group

#!/usr/bin/env bash
#
# unpacked.sh deb|rpm: the files of a package serve, without being installed.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

root=$1
if [ "$root" = deb ]; then
  dpkg-deb --extract "$DIST"/zebu_*_"$(dpkg --print-architecture)".deb deb
else
  mkdir rpm
  rpm2archive - <"$(echo "$DIST"/zebu-*."$(uname -m)".rpm)" | tar -xzC rpm
fi
grep -x Type=notify "$root/usr/lib/systemd/system/zebu.service"
prints 600 stat -c %a "$root/etc/default/zebu-backup"
configure "$root/usr/share/zebu/zoo.cfg"
ZOO_LOG_DIR=logs serves "$root/usr/bin/zkServer.sh" --config "$PWD" start-foreground

: a systemd that is too old for the units is named
mkdir mock
with_systemd() {
  printf '#!/bin/sh\necho "systemd %s"\n' "$1" >mock/systemctl
  chmod +x mock/systemctl
  PATH="$PWD/mock:$PATH" "$root/usr/lib/zebu/libexec/check-systemd"
}
with_systemd '239 (239-82.el8)'
with_systemd '252 (252.38-1~deb12u1)'
not with_systemd 219
prints 'need systemd 239 or later, and this machine has 238' with_systemd 238

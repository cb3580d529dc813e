#!/usr/bin/env bash
#
# The files of both packages serve, without being installed.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

dpkg-deb --extract "$DIST"/zebu_*_"$(dpkg --print-architecture)".deb deb
mkdir rpm
rpm2archive - <"$(echo "$DIST"/zebu-*."$(uname -m)".rpm)" | tar -xzC rpm
for root in deb rpm; do
  grep -x Type=notify $root/usr/lib/systemd/system/zebu.service
  prints 600 stat -c %a $root/etc/default/zebu-backup
  configure $root/usr/share/zebu/zoo.cfg
  ZOO_LOG_DIR=logs serves $root/usr/bin/zkServer.sh --config "$PWD" start-foreground
done

#!/usr/bin/env bash
#
# old-glibc.sh MACHINE SYSROOT: the program serves with the C library of SYSROOT, in an emulator if it is for another processor.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

tar -xf "$DIST"/zebu-*-"$1".tar.gz --strip-components=1
configure conf/zoo_sample.cfg
server=("$2"/lib64/ld-2.17.so --library-path "$2/lib64" bin/zebu serve zoo.cfg)
[ "$1" = "$(uname -m)" ] || server=("qemu-$1" "${server[@]}")
serves "${server[@]}"

# Kernels for arm64 have pages of up to 64 KiB.
if [ "$1" = aarch64 ]; then
  [ "$(readelf --segments --wide bin/zebu | awk '$1 == "LOAD" { print $NF }' | sort -u)" = 0x10000 ]
fi

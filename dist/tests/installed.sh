#!/usr/bin/env bash
#
# The program that `cargo install` has put into DIST serves.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

configure "$tests/../archive/zoo_sample.cfg"
serves "$DIST/bin/zebu" serve zoo.cfg

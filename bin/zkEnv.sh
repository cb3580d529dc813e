#!/bin/sh
#
# zkEnv.sh [--config DIR]
#
# Sets ZOOCFGDIR, ZOOCFG and ZOO_LOG_DIR, and the variables that the shell files in ZOOCFGDIR set. Images, init scripts and recipes
# run this file, source it, or replace it by Java's or by their own. So this file only sets variables, and the other scripts work with
# any zkEnv.sh that works with Java ZooKeeper's scripts: everything else that they need is in zebu-env.sh.
#
# If it is sourced, `--config DIR` is removed from the front of the caller's arguments.

ZOOBINDIR="${ZOOBINDIR:-/usr/bin}"
# shellcheck disable=SC2034 # for the sourced files
ZOOKEEPER_PREFIX="$ZOOBINDIR/.."

# Prints the command that sources file $1 of ZOOCFGDIR. A shell would lose options in a file with a byte-order mark, CR or UTF-16, so
# such a file is converted first, if the caller is one of zebu's scripts. The caller evaluates the command, because `declare` would
# create local variables in a function.
zoo_source() {
  if command -v zebu_text >/dev/null && [ "$(zebu_text "$ZOOCFGDIR/$1")" != "$(LC_ALL=C tr '\000' 0 <"$ZOOCFGDIR/$1")" ]; then
    printf '%s\n' '. /dev/fd/9 9<<END' "\$(zebu_text \"\$ZOOCFGDIR/$1\")" END
  else
    printf '%s\n' ". \"\$ZOOCFGDIR/$1\""
  fi
}

if [ $# -gt 1 ] && [ "$1" = --config ]; then
  ZOOCFGDIR="$2"
  shift 2
fi

if [ -z "${ZOOCFGDIR:-}" ]; then
  for ZOOCFGDIR in "$ZOOBINDIR/../conf" "${ZEBUBINDIR:-$ZOOBINDIR}/../conf" "$ZOOBINDIR/../etc/zookeeper"; do
    [ ! -e "$ZOOCFGDIR" ] || break
  done
fi

# Debian's package has its JVM options in the file `environment`. This file also names a configuration and a directory for logs; those
# of the caller have precedence. `zoo_folder` is set meanwhile, because `environment` may source zkEnv.sh: Debian's zkEnv.sh is a link to
# `environment`, and who copies this zkEnv.sh over the link writes it into `environment`.
ZOOCFG="${ZOOCFG:-}"
if [ -f "$ZOOCFGDIR/environment" ] && [ -z "${zoo_folder:-}" ]; then
  zoo_folder="$ZOOCFGDIR" zoo_config="$ZOOCFG" zoo_logs="${ZOO_LOG_DIR:-}"
  eval "$(zoo_source environment)"
  ZOOCFG="${zoo_config:-${ZOOCFG#"$ZOOCFGDIR"/}}"
  ZOO_LOG_DIR="${zoo_logs:-${ZOO_LOG_DIR:-}}"
  ZOOCFGDIR="$zoo_folder"
  unset zoo_folder zoo_config zoo_logs
fi

if [ -f "$ZOOCFGDIR/zookeeper-env.sh" ]; then
  eval "$(zoo_source zookeeper-env.sh)"
fi

ZOOCFG="${ZOOCFG:-zoo.cfg}"
case "$ZOOCFG" in
  /* | "$ZOOCFGDIR"/*) ;;
  *) ZOOCFG="$ZOOCFGDIR/$ZOOCFG" ;;
esac

if [ -f "$ZOOCFGDIR/java.env" ]; then
  eval "$(zoo_source java.env)"
fi

ZOO_LOG_DIR="${ZOO_LOG_DIR:-$ZOOBINDIR/../logs}"

#!/usr/bin/env bash
#
# zkServer-initialize.sh [--configfile=FILE] [--myid=N] [--force]
#
# Creates the data directories and the myid file of a new server. With ZOO_DATADIR_AUTOCREATE_DISABLE set, zkServer.sh refuses to
# start without them, so a server whose disk is not mounted does not start with empty data.

# `sh SCRIPT` ignores the first line, and sh may be dash.
[ -n "${BASH_VERSION-}" ] || exec bash "$0" "$@"

ZOOBIN="${BASH_SOURCE-$0}"
ZOOBINDIR="$(cd "$(dirname "$ZOOBIN")" && pwd)"
ZEBUBINDIR="$(dirname "$(readlink -f "$ZOOBIN")")"
# shellcheck source=bin/zebu-env.sh
. "$ZEBUBINDIR/zebu-env.sh" || exit 1

fail() {
  echo "$*"
  exit 1
}

usage() {
  echo "usage: $0 [--configfile=FILE] [--myid=N] [--force]"
  echo "  --configfile=FILE  configuration with dataDir and dataLogDir, $ZOOCFG unless given"
  echo "  --myid=N           number of the server in its ensemble, 1 to 255"
  echo "  --force            remove existing data"
  exit 1
}

myid=''
force=''
while [ $# -gt 0 ]; do
  case "$1" in
    --configfile=?*) ZOOCFG="${1#*=}" ;;
    --myid=?*) myid="${1#*=}" ;;
    --configfile | --myid)
      [ $# -gt 1 ] || usage
      if [ "$1" = --myid ]; then myid="$2"; else ZOOCFG="$2"; fi
      shift
      ;;
    --force) force=1 ;;
    -h | --help) usage ;;
    *)
      echo "Unknown option: $1"
      usage
      ;;
  esac
  shift
done

case "${myid#-}" in *[!0-9]*) fail "--myid must be a number, not $myid" ;; esac
[ -e "$ZOOCFG" ] || fail "Unable to find config file at $ZOOCFG"
data="$(value dataDir "$ZOOCFG")"
log="$(value dataLogDir "$ZOOCFG")"
[ -n "$data" ] || fail "Unable to determine dataDir from $ZOOCFG"

if [ -n "$force" ]; then
  echo "Force enabled, data/txnlog directories will be re-initialized"
elif [ -d "$data/version-2" ]; then
  fail "ZooKeeper data directory already exists at $data (or use --force to force re-initialization)"
elif [ -n "$log" ] && [ -d "$log/version-2" ]; then
  fail "ZooKeeper txnlog directory already exists at $log (or use --force to force re-initialization)"
fi

# A running server would go on acknowledging writes to the removed files.
for folder in "$data" ${log:+"$log"}; do
  flock --nonblock --conflict-exit-code 75 3 2>/dev/null 3<"$folder/version-2/zebu.lock"
  [ $? != 75 ] || fail "A server is running on $folder. Stop it first"
done

# The directories themselves may be mount points, so only their contents are removed.
for folder in "$data" ${log:+"$log"}; do
  rm -rf "${folder:?}/myid" "${folder:?}/version-2" "${folder:?}/initialize"
  (umask o= && mkdir -p "$folder/version-2") || exit 1
done

if [ -n "$myid" ]; then
  echo "Using myid of $myid"
  echo "$myid" >"$data/myid"
else
  echo "No myid provided, be sure to specify it in $data/myid if using non-standalone"
fi
# With db.autocreate=false, this file permits a new database. The server looks for it beside the log, and removes it at its next start.
# Nothing would remove a file in the other directory, where a later change of dataLogDir could make it valid for lost data.
touch "${log:-$data}/initialize"

#!/usr/bin/env bash
#
# zookeeper-server-start.sh [-daemon] zookeeper.properties
#
# Starts a server like Kafka's script. Properties are in KAFKA_OPTS. With -daemon, the log is zookeeper.out in LOG_DIR.

# `sh SCRIPT` ignores the first line, and sh may be dash.
[ -n "${BASH_VERSION-}" ] || exec bash "$0" "$@"

daemon=
if [ "$1" = -daemon ]; then
  daemon=1
  shift
fi
if [ $# != 1 ]; then
  echo "USAGE: $0 [-daemon] zookeeper.properties"
  exit 1
fi

ZOOBIN="${BASH_SOURCE-$0}"
ZOOBINDIR="$(cd "$(dirname "$ZOOBIN")" && pwd)"
ZEBUBINDIR="$(dirname "$(readlink -f "$ZOOBIN")")"
# Kafka sources no files, and its configuration is often in /tmp, where anybody could put a java.env.
ZOOCFGDIR=/dev/null
# shellcheck source=bin/zebu-env.sh
. "$ZEBUBINDIR/zebu-env.sh" || exit 1

# zookeeper-server-stop.sh finds the server by this variable.
export ZEBU_STARTED_FROM="$ZEBUBINDIR"
server=("$ZEBU" serve -D org.apache.zookeeper.server.quorum.QuorumPeerMain -- "$1")
[ -n "$daemon" ] || exec "${server[@]}"

LOG_DIR="${LOG_DIR:-$ZEBUBINDIR/../logs}"
mkdir -p "$LOG_DIR" && create_log "$LOG_DIR/zookeeper.out" "$1" || exit 1
nohup "${server[@]}" >>"$LOG_DIR/zookeeper.out" 2>&1 </dev/null &

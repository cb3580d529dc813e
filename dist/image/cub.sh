#!/usr/bin/env bash
#
# cub zk-ready HOST:PORT[,HOST:PORT...] SECONDS
#
# Waits until one of the servers is ready, in place of the health check in Confluent's images.

if [ $# != 3 ] || [ "$1" != zk-ready ] || [[ ! "$3" =~ ^[0-9]+$ ]]; then
  echo "usage: cub zk-ready HOST:PORT SECONDS" >&2
  exit 2
fi
IFS=, read -r -a servers <<<"${2%%/*}"
while true; do
  for server in "${servers[@]}"; do
    ! answer="$(/opt/zebu/bin/zebu health ready "$server")" || exit 0
  done
  [ "$SECONDS" -lt "$3" ] || break
  sleep 1
done
echo "$answer" >&2
exit 1

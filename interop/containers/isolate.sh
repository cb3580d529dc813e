#!/usr/bin/env bash
#
# isolate.sh SCRATCH LOGS COMMAND...
#
# Runs a command as root of new namespaces that have no link to the outside. SCRATCH appears at /run/test, LOGS at /run/logs. All
# processes end with the command. The user namespace keeps a kubelet from changing kernel settings of the whole machine.
set -eu

case "${ISOLATION:-}" in
  '')
    ISOLATION=user setpriv --pdeathsig KILL unshare --user "$0" "$@" &
    while [ "$(readlink /proc/$!/ns/user)" = "$(readlink /proc/$$/ns/user)" ]; do sleep 0.05; done
    echo '0 0 65536' >/proc/$!/gid_map
    echo '0 0 65536' >/proc/$!/uid_map
    trap 'kill -KILL $!' INT TERM
    wait $!
    ;;
  user)
    until grep -q 65536 /proc/self/uid_map; do sleep 0.05; done
    ISOLATION=all exec unshare --net --mount --pid --uts --ipc --fork --kill-child --mount-proc catatonit -- "$0" "$@"
    ;;
  all)
    for folder in /proc/sys/{vm,kernel,fs}; do mount --bind --read-only "$folder" "$folder"; done
    for folder in /run /var/log /var/lib /dev/shm; do mount -t tmpfs tmpfs "$folder"; done
    mount --bind --mkdir "$1" /run/test
    mount --bind --mkdir "$2" /run/logs
    mount --make-rshared /
    ip link set lo up
    exec "${@:3}"
    ;;
esac

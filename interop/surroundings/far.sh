#!/bin/sh
# Gives all traffic to 127.0.0.1 a round trip of 20 ms and an MTU of 1,500, and then runs the command, if there is one.
# Only a client that sends from 127.0.0.9 stays near.
#
# Usage: far.sh LONG_LINK [COMMAND...]
#
# LONG_LINK is the program built from ../leaders/long_link.c. It ends with the namespaces.
set -eu

if [ -n "$(ip route show default)" ] || [ "$(ip -o link show up | grep -cv ' lo:')" != 0 ]; then
    echo 'far.sh changes the routes, and so runs only in a new network namespace' >&2
    exit 1
fi
ready=$({ "$1" far 10 2>&1 & } | head -n 1)
[ "$ready" = ready ] || { echo "$ready" >&2 && exit 1; }
shift
ip link set lo up
ip link set far mtu 1500 txqueuelen 4096 up
# Without an IPv4 address outside of loopback, getaddrinfo would refuse that family.
ip address add 192.0.2.1/32 dev far
for setting in far/route_localnet=1 far/accept_local=1 far/rp_filter=0 all/rp_filter=0; do
    echo "${setting#*=}" >"/proc/sys/net/ipv4/conf/${setting%=*}"
done
# A packet that is sent here goes to the device, and only on its return to the table of local addresses.
ip route add 127.0.0.1 dev far src 127.0.0.1 table 10
ip rule add preference 5 from 127.0.0.9 lookup local
ip rule add preference 10 iif lo lookup 10
ip rule add preference 20 lookup local
ip rule del preference 0
exec "$@"

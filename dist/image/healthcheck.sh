#!/usr/bin/env bash
#
# Succeeds if the server answers on its plain client port, in place of Bitnami's script.

ZOOBIN=/opt/zebu/bin/zkServer.sh ZOOBINDIR=/opt/zebu/bin ZEBUBINDIR=/opt/zebu/bin
export ZOOBIN ZOOBINDIR
# shellcheck source=/dev/null
. "$ZEBUBINDIR/zebu-env.sh" || exit 1

port="$(value clientPort "$ZOOCFG")" address="$(value clientPortAddress "$ZOOCFG")"
[[ "$address" != *:* || "$address" == \[* ]] || address="[$address]"
exec "$ZEBU" health live "${address:-localhost}:${port:-${ZOO_PORT_NUMBER:-2181}}" --timeout "${ZOO_HC_TIMEOUT:-5}000"

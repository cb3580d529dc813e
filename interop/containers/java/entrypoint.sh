#!/usr/bin/env bash
set -eu
data=/bitnami/zookeeper/data
mkdir -p $data
[ -f $data/myid ] || echo $((${HOSTNAME##*-} + 1)) >$data/myid
{
  printf '%s\n' dataDir=$data clientPort=2181 tickTime=2000 initLimit=10 syncLimit=5 admin.enableServer=false
  echo 4lw.commands.whitelist=srvr,mntr,ruok
  for server in $ZOO_SERVERS; do echo "server.${server##*::}=${server%::*};2181"; done
} >/tmp/zoo.cfg
exec java -Xmx128m -XX:TieredStopAtLevel=1 -Dzookeeper.electionPortBindRetry=0 -cp '/jars/*' \
  org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg

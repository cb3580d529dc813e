#!/usr/bin/env bash
#
# The archive is complete, and serves through the scripts of Apache, Bigtop and Kafka from a directory with an odd name.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

(cd "$DIST" && sha256sum --check --quiet SHA256SUMS)
mkdir "it's here" && cd "it's here"
tar -xf "$DIST"/zebu-*-"$(uname -m)".tar.gz --strip-components=1
sha256sum --check --quiet SHA256SUMS
grep -q 'pkg:cargo/rustls@' sbom.cdx.json
grep -q '^mimalloc ' THIRD-PARTY-LICENSES.txt
test -s share/man/man1/zebu-serve.1
prints zebu bash -c '. share/bash-completion/completions/zebu && complete -p zebu'

configure conf/zoo_sample.cfg
mv zoo.cfg conf
serves bin/zkServer.sh start-foreground
serves bin/zookeeper-server start-foreground
serves bin/zookeeper-server-start conf/zoo.cfg

trap 'bin/zookeeper-server-stop.sh || true' EXIT
KAFKA_OPTS=-Dzookeeper.4lw.commands.whitelist=cons bin/zookeeper-server-start.sh -daemon conf/zoo.cfg
find_port logs/zookeeper.out
bin/zebu word cons "127.0.0.1:$port"
bin/zookeeper-shell.sh "127.0.0.1:$port" create /kafka 'two words'
prints 'two words' bin/zookeeper-client -server "127.0.0.1:$port" get /kafka
echo zookeeper.ssl.client.enable=perhaps >tls.properties
not bin/zookeeper-shell.sh "127.0.0.1:$port" ls / -zk-tls-config-file tls.properties 2>refusal
grep perhaps refusal
bin/zookeeper-server-stop.sh
eventually grep -q stopped logs/zookeeper.out
eventually not bin/zookeeper-server-stop.sh

#!/usr/bin/env bash
#
# zebu takes over from Debian's Java server, hands back, and outlasts its removal. For a container only.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

test -e /run/.containerenv
trap 'journalctl --no-pager --lines 20 --unit "z*"' EXIT

# The JVM and the libraries are mounted from the host.
ln -s /usr/lib/jvm/default-java/bin/java /usr/bin/java
# Without this link, invoke-rc.d sees no init system.
ln -s /lib/systemd/systemd /sbin/init
dpkg --install --force-depends "$DIST"/debian/*.deb
kazoo create /java
echo 'JAVA_OPTS=-Dzookeeper.4lw.commands.whitelist=cons' >>/etc/default/zookeeper
echo 7 >/etc/zookeeper/conf/myid
sha256sum /etc/zookeeper/conf/* /var/lib/zookeeper/myid >sums

dpkg --install "$DIST"/zebu_*_"$(dpkg --print-architecture)".deb
systemctl is-active zookeeper
not systemctl is-active zebu
systemctl enable --now zebu
not systemctl is-active zookeeper
kazoo create /java/zebu
zebu word cons 127.0.0.1:2181

systemctl start zookeeper
not systemctl is-active zebu
kazoo create /java/zebu/java

systemctl start zebu
dpkg --remove zookeeperd zookeeper
sha256sum --check sums
systemctl restart zebu
kazoo get /java/zebu/java
dpkg --purge zebu
sha256sum --check sums

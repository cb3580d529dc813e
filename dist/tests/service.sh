#!/usr/bin/env bash
#
# service.sh deb|rpm: the life of a package under systemd. For a container only.

# shellcheck source=dist/tests/common.sh
. "$(dirname "$0")/common.sh"

test -e /run/.containerenv
not command -v java cargo
trap 'journalctl --no-pager --lines 20 --unit "zebu*"' EXIT
config=/etc/zookeeper/conf/zoo.cfg

if [ "$1" = deb ]; then
  install_from() { dpkg --install "$1"/zebu_*_"$(dpkg --print-architecture)".deb; }
  remove() { dpkg --purge zebu; }
else
  # rpm knows nothing of the packages of this Debian.
  install_from() { rpm --upgrade --nodeps "$1"/zebu-*."$(uname -m)".rpm; }
  remove() { rpm --erase zebu; }
fi

: the data of a server that is configured elsewhere is not served
mkdir -p /var/lib/zookeeper/version-2
install_from "$DIST"
not systemctl is-active zebu
not test -e $config
remove

: installation on what an interrupted one may leave
rmdir /var/lib/zookeeper/version-2
echo client >$config.part
install_from "$DIST"
[ "$1" = deb ] || systemctl enable --now zebu
systemctl is-enabled zebu
zebu health
kazoo create /kept
prints standalone zkServer.sh status
eventually prints standalone property StatusText
systemd-analyze verify --man=no zebu.service zebu-backup.service
systemd-analyze security --threshold=20 zebu.service | tail -n 1

: reload
pid="$(property MainPID)"
echo log.format=json >>$config
systemctl reload zebu
eventually prints 'were read again' journalctl --unit zebu
eventually prints running property SubState
[ "$(property MainPID)" = "$pid" ]

: restart after a kill
kill -9 "$pid"
eventually pid_is_not "$pid"
kazoo get /kept

: data in another directory
systemctl stop zebu
data="/srv/it's \"100%\" data"
mv /var/lib/zookeeper "$data"
sed -i "s|^dataDir=.*|dataDir=$data|" $config
systemctl daemon-reload
systemctl start zebu
kazoo create /kept/moved

: upgrade
sha256sum $config >sums
pid="$(property MainPID)"
install_from "$DIST/next"
pid_is_not "$pid"
kazoo get /kept/moved

: removal
pid="$(property MainPID)"
remove
not test -e "/proc/$pid" -o -e /usr/bin/zebu -o -L /etc/systemd/system/multi-user.target.wants/zebu.service
install_from "$DIST"
sha256sum --check sums
systemctl start zebu
kazoo get /kept/moved

: a start that takes longer than its time limit
cp $config standalone.cfg
mkdir /etc/systemd/system/zebu.service.d
printf '[Service]\nTimeoutStartSec=10\nRestart=no\n' >/etc/systemd/system/zebu.service.d/short.conf
members=/etc/zookeeper/conf/members
mkfifo -m 644 $members
echo dynamicConfigFile=$members >>$config
systemctl daemon-reload
systemctl restart --no-block zebu
eventually prints loading property StatusText
sleep 12
prints activating property ActiveState
systemctl stop zebu
rm -r $members /etc/systemd/system/zebu.service.d
systemctl daemon-reload

: the first member of an ensemble
printf 'server.%s=127.0.0.1:288%s:388%s\n' 1 1 1 2 2 2 3 3 3 >$members
echo 1 >"$data/myid"
systemctl start zebu
eventually prints looking property StatusText

: an invalid configuration is not tried again
echo tickTime=soon >>$config
not systemctl restart zebu
prints failed property ActiveState
cp standalone.cfg $config
systemctl reset-failed zebu
systemctl start zebu

: backup
install -d -o zookeeper '/srv/my backups'
echo 'ZEBU_BACKUP_TO="/srv/my backups"' >>/etc/default/zebu-backup
systemctl enable --now zebu-backup
eventually zebu backup verify '/srv/my backups'
systemctl stop zebu-backup
not systemctl is-failed zebu-backup

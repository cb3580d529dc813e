# shellcheck shell=bash
#
# What the scenarios of this directory share. Each runs in an empty directory, with the artifacts in DIST, and needs python3 with kazoo.
set -euxo pipefail

# shellcheck disable=SC2034 # for the scenarios
tests="$(dirname "$(readlink -f "$0")")"
port=2181

# kazoo create|get PATH: fails unless the request succeeds.
kazoo() {
  python3 - "$port" "$@" <<'END'
import sys
from kazoo.client import KazooClient
port, request, path = sys.argv[1:]
client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.5})
client.start(120)
getattr(client, request)(path)
client.stop()
END
}

eventually() {
  for _ in $(seq 600); do
    if "$@"; then return; fi
    sleep 0.2
  done
  return 1
}

# Unlike `!`, this ends the script if the command succeeds.
not() { ! "$@"; }

# prints TEXT COMMAND...
prints() { [[ "$("${@:2}")" == *"$1"* ]]; }

# Writes zoo.cfg: the shipped file $1, moved to this directory and to a port that the server chooses.
configure() {
  grep -x autopurge.purgeInterval=1 "$1"
  grep -v '^dataDir\|^clientPort' "$1" >zoo.cfg
  printf '%s\n' "dataDir=$PWD/data" clientPort=0 clientPortAddress=127.0.0.1 admin.enableServer=false >>zoo.cfg
}

# Waits until the log $1 names the client port.
find_port() {
  eventually grep -qs 'binding to port' "$1"
  port="$(sed -n 's/.*binding to port.*://p' "$1")"
}

# Runs the arguments as a server. Checks that it serves kazoo, and ends with code 0 on SIGTERM.
serves() {
  rm -rf server.log data/version-2
  "$@" 2>server.log &
  trap 'cat server.log; kill $!' EXIT
  find_port server.log
  kazoo create /served
  kazoo get /served
  kill $!
  wait $!
  trap - EXIT
}

property() { systemctl show --value --property "$1" zebu; }
pid_is_not() { [ "$(property ActiveState)" = active ] && [ "$(property MainPID)" != "$1" ]; }

#!/usr/bin/env bash
#
# Writes zoo.cfg and myid from the ZOO_* variables of the official ZooKeeper image, unless they exist, and runs the arguments.
set -eu -o noglob

: "${ZOO_CONF_DIR:=/conf}" "${ZOO_DATA_DIR:=/data}" "${ZOO_DATA_LOG_DIR:=/datalog}" "${ZOO_LOG_DIR:=/logs}"
config="$ZOO_CONF_DIR/zoo.cfg"
myid="$ZOO_DATA_DIR/myid"

fail() {
  printf 'error: %s\n' "$*" >&2
  exit 2
}

# Prints the line $1=$2, escaped so that the value cannot begin another line.
setting() {
  local value="${2//\\/\\\\}"
  value="${value//$'\n'/\\n}"
  printf '%s=%s\n' "$1" "${value//$'\r'/\\r}"
}

settings() {
  setting dataDir "$ZOO_DATA_DIR"
  setting dataLogDir "$ZOO_DATA_LOG_DIR"
  setting tickTime "${ZOO_TICK_TIME:-2000}"
  setting initLimit "${ZOO_INIT_LIMIT:-5}"
  setting syncLimit "${ZOO_SYNC_LIMIT:-2}"
  setting autopurge.snapRetainCount "${ZOO_AUTOPURGE_SNAPRETAINCOUNT:-3}"
  setting autopurge.purgeInterval "${ZOO_AUTOPURGE_PURGEINTERVAL:-1}"
  setting maxClientCnxns "${ZOO_MAX_CLIENT_CNXNS:-60}"
  setting standaloneEnabled "${ZOO_STANDALONE_ENABLED:-true}"
  setting admin.enableServer "${ZOO_ADMINSERVER_ENABLED:-true}"
  is_chosen console.nodes || setting console.nodes local
  [ -z "${ZOO_4LW_COMMANDS_WHITELIST:-}" ] || setting 4lw.commands.whitelist "$ZOO_4LW_COMMANDS_WHITELIST"
  local line IFS=$' \t\r\n'
  for line in ${ZOO_SERVERS:-"server.${id:-1}=localhost:2888:3888;2181"} ${ZOO_CFG_EXTRA:-}; do
    printf '%s\n' "$line"
    # A final backslash would swallow the next setting.
    [[ "$line" != *\\ ]] || echo
  done
}

# Succeeds if a variable sets the key $1.
is_chosen() {
  [[ "${ZOO_CFG_EXTRA:-} ${JVMFLAGS:-} ${SERVER_JVMFLAGS:-}" == *"$1="* ]]
}

# Succeeds if folder $1 is writable, or can be created.
is_writable() {
  if [ -e "$1" ]; then [ -d "$1" ] && [ -w "$1" ]; else is_writable "$(dirname -- "$1")"; fi
}

# Writes the text $2 to file $1, so that a container which is killed leaves no half of it.
write() {
  mkdir -p -- "${1%/*}"
  printf '%s\n' "$2" >"$1.tmp"
  sync -- "$1.tmp"
  mv -- "$1.tmp" "$1"
}

[ $# -gt 0 ] || set -- zkServer.sh start-foreground

# Tools such as `zebu restore` must find the volume as it is.
case "${1##*/} ${2:-}" in
  'zebu serve' | 'zebu check-config' | 'zebu doctor') ;;
  'zebu '* | 'zkCli.sh '*) exec "$@" ;;
esac

id=
if [ -n "${ZOO_MY_ID:-}" ]; then
  [[ "$ZOO_MY_ID" =~ ^[[:space:]]*([0-9]{1,18})[[:space:]]*$ ]] || fail "ZOO_MY_ID is ${ZOO_MY_ID@Q}, but must be a number"
  id=$((10#${BASH_REMATCH[1]}))
  if [ -f "$myid" ] && [ -r "$myid" ]; then
    stored="$(head -n 1 -- "$myid" | tr -cd 0-9)"
    [ -z "$stored" ] || [ $((10#$stored)) = "$id" ] ||
      fail "$myid: the data belongs to server $stored, but ZOO_MY_ID is $id; attach this server's own volume, or correct the id"
  fi
fi

# A zoo.cfg of the user's own may name other folders. The server checks those.
if [ "${1##*/}" = zkServer.sh ] && [ ! -f "$config" ]; then
  for folder in "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR"; do
    is_writable "$folder" || fail "$folder is not writable for user $EUID; mount a writable volume there, or give it to this user"
  done
fi

if [ "$1" = zkServer.sh ] && [ "$EUID" = 0 ] && id zookeeper >/dev/null 2>&1; then
  for folder in "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR"; do
    # Some file systems have no owners. The second run finds out whether the user can write.
    { mkdir -p -- "$folder" && chown -R zookeeper -- "$folder"; } 2>/dev/null || true
  done
  exec setpriv --reuid zookeeper --regid zookeeper --init-groups "$0" "$@"
fi

[ ! -d "$config" ] || fail "$config is a folder; container engines create one when the file to mount does not exist"
if [ ! -f "$config" ]; then
  if is_writable "$ZOO_CONF_DIR"; then
    write "$config" "$(settings)"
  else
    # The only writable place in a read-only container: see libexec/zkEnv.sh. It does not outlive the container, so the folder is
    # locked, which makes the server keep a changed list of members with its data.
    config="/dev/shm$config"
    [ ! -d "${config%/*}" ] || chmod u+w -- "${config%/*}"
    write "$config" "$(settings)"
    chmod a-w -- "${config%/*}"
  fi
fi

if [ ! -e "$myid" ] && is_writable "$ZOO_DATA_DIR" && ! is_chosen ownId && ! grep -qs '^[[:space:]]*ownId' -- "$config"; then
  write "$myid" "${id:-1}"
fi

exec "$@"

#!/usr/bin/env bash
#
# zkServer.sh [--config DIR] COMMAND [FILE]
#
# Starts and stops a server and shows its status. Commands, variables, output and exit codes are those of Java ZooKeeper's script.
# FILE is the name of a configuration file in DIR, or a path.
#
# There is no java command or ZOOMAIN to edit here. Put -D options into the file java.env beside zoo.cfg:
#
#   export SERVER_JVMFLAGS="-Dzookeeper.4lw.commands.whitelist=*"

# `sh SCRIPT` ignores the first line, and sh may be dash.
[ -n "${BASH_VERSION-}" ] || exec bash "$0" "$@"

ZOOBIN="${BASH_SOURCE-$0}"
ZOOBINDIR="$(cd "$(dirname "$ZOOBIN")" && pwd)"
ZEBUBINDIR="$(dirname "$(readlink -f "$ZOOBIN")")"
# shellcheck source=bin/zebu-env.sh
. "$ZEBUBINDIR/zebu-env.sh" || exit 1

# zebu has no JMX. Scripts that count lines expect this one.
if [ -z "$JMXDISABLE" ] || [ "$JMXDISABLE" = false ]; then
  echo "ZooKeeper JMX enabled by default" >&2
  [ -z "$JMXPORT" ] || echo "JMXPORT has no effect: zebu has no JMX. Its metrics are in the answer to mntr." >&2
else
  echo "JMX disabled by user request" >&2
fi

# An option of check-config or doctor is no file.
case "$1 $2" in
  'check-config -'* | 'doctor -'*) set -- "$1" '' "${@:2}" ;;
esac
case "$2" in
  '') ;;
  */*) ZOOCFG="$2" ;;
  *) ZOOCFG="$ZOOCFGDIR/$2" ;;
esac
echo "Using config: $ZOOCFG" >&2

# Succeeds if process $1 ends within $2 tenths of a second. A zombie counts as ended.
ends_within() {
  tenths="$2"
  while kill -0 "$1" 2>/dev/null && ! grep -q '^State:[[:space:]]*Z' "/proc/$1/status" 2>/dev/null; do
    [ "$tenths" -gt 0 ] || return 1
    tenths=$((tenths - 1))
    sleep 0.1
  done
}

# Runs the server, with the arguments as prefix of the command. Monitoring and stop scripts search the process list for Java's main
# class, and Ambari wants it as a whole argument.
serve() {
  "$@" "$ZEBU" serve ${log_dir:+-D "zookeeper.log.dir=$log_dir"} -D org.apache.zookeeper.server.quorum.QuorumPeerMain "$ZOOCFG"
}

# Succeeds if process $1 is a ZooKeeper server, from Java or from zebu. After a restart of the machine or container, the number in
# an old pid file may belong to another program.
is_server() {
  case "$1" in
    '' | *[!0-9]*) return 1 ;;
  esac
  # The directory also exists if the server belongs to another user.
  kill -0 "$1" 2>/dev/null || [ -d "/proc/$1" ] || return 1
  [ -r "/proc/$1/cmdline" ] || return 0
  case "$(tr '\0' ' ' <"/proc/$1/cmdline")" in
    *QuorumPeerMain* | *"zebu serve"*) return 0 ;;
    *) return 1 ;;
  esac
}

# If the file cannot be searched, it counts as an audit trail.
has_audit_trail() {
  [ -f "$ZOO_DAEMON_OUT" ] || return 1
  LC_ALL=C grep -q 'operation[="].*result[="]' "$ZOO_DAEMON_OUT"
  [ $? != 1 ]
}

start() {
  printf 'Starting zookeeper ... '
  if [ -f "$ZOOPIDFILE" ] && is_server "$(cat "$ZOOPIDFILE")"; then
    echo "already running as process $(cat "$ZOOPIDFILE")."
    exit 1
  fi
  # Like Java's script, begin with an empty file, unless it contains an audit trail: without auditlog.file, there is no other copy.
  if ! create_log "$ZOO_DAEMON_OUT" "$ZOOCFG" || ! { has_audit_trail || true >"$ZOO_DAEMON_OUT"; }; then
    echo FAILED TO START
    exit 1
  fi
  # Append to the file, so that logrotate can empty it while the server runs (copytruncate).
  serve exec nohup >>"$ZOO_DAEMON_OUT" 2>&1 </dev/null &
  pid=$!
  if ! printf %s "$pid" >"$ZOOPIDFILE"; then
    echo FAILED TO WRITE PID
    exit 1
  fi
  # Some images expect the file name of ZooKeeper 3.4. Do not replace a log that such a release has written.
  if [ -L "$ZOO_LOG_DIR/zookeeper.out" ] || [ ! -e "$ZOO_LOG_DIR/zookeeper.out" ]; then
    ln -sf "${ZOO_DAEMON_OUT##*/}" "$ZOO_LOG_DIR/zookeeper.out"
  fi
  if ends_within "$pid" 10; then
    echo FAILED TO START
    tail -n 3 "$ZOO_DAEMON_OUT" >&2
    exit 1
  fi
  echo STARTED
}

stop() {
  printf 'Stopping zookeeper ... '
  if [ ! -f "$ZOOPIDFILE" ]; then
    echo "no zookeeper to stop (could not find file $ZOOPIDFILE)"
    return
  fi
  pid="$(cat "$ZOOPIDFILE")"
  if is_server "$pid"; then
    kill "$pid"
    ends_within "$pid" 100 || echo "process $pid has not ended yet" >&2
  else
    echo "the server had already ended" >&2
  fi
  rm "$ZOOPIDFILE"
  echo STOPPED
}

# Sets `port` and `address` from this server's own line in the list of servers.
find_in_servers() {
  myid="$(zebu_text "$ZOO_DATADIR/myid" 2>/dev/null | sed -n '1s/[[:space:]]*//gp')"
  case "$myid" in
    '' | *[!0-9]*)
      echo "myid could not be determined, will not able to locate clientPort in the server configs."
      return
      ;;
  esac
  client="$(value "server\\.$myid" "$ZOOCFG")"
  case "$client" in
    *\;*) ;;
    *)
      echo "Client port not found in static config file. Looking in dynamic config file."
      client="$(value "server\\.$myid" "$(value dynamicConfigFile "$ZOOCFG")")"
      ;;
  esac
  case "$client" in
    *\;*) client="${client#*;}" && client="${client%%;*}" ;;
    *)
      echo "Client port not found in the server configs"
      return
      ;;
  esac
  port="${client##*:}"
  case "$client" in
    *:*) address="${client%:*}" && address="${address#[}" && address="${address%]}" ;;
  esac
}

# Says why the server at address $2 has answered $1 to srvr, without its mode.
explain() {
  case "$1" in
    '')
      if [ -f "$ZOOPIDFILE" ] && is_server "$(cat "$ZOOPIDFILE")"; then
        echo "In fact process $(cat "$ZOOPIDFILE") runs, but does not answer at $2. Its log ends with:"
        tail -n 3 "$ZOO_DAEMON_OUT"
      fi
      return
      ;;
    *'not currently serving'*)
      echo "In fact the server runs, but does not serve clients. Usually it has no quorum: more than half of the servers must run" \
        "and reach each other. Start the other servers, or ask why: zebu status $2"
      ;;
    *) echo "In fact something runs at $2, but does not report the mode of a server." ;;
  esac
  printf '%s\n' "$1" | grep -E '^(Not ready|Problem|Warning): |not in the whitelist'
}

status() {
  [ -e "$ZOOCFG" ] || echo "Error: $ZOOCFG does not exist" >&2
  secure=false
  tls=''
  port="$(value clientPort "$ZOOCFG")"
  address="$(value clientPortAddress "$ZOOCFG")"
  case "$port" in
    '' | *[!0-9]*) port='' && find_in_servers ;;
  esac
  if [ -z "$port" ]; then
    echo "Client port not found. Looking for secureClientPort in the static config."
    secure=true
    # Like Java, do not compare the server's certificate with its address.
    tls='--tls --java-flags --no-host-name-check'
    port="$(value secureClientPort "$ZOOCFG")"
    address="$(value secureClientPortAddress "$ZOOCFG")"
    if [ -z "$port" ]; then
      echo "Unable to find either secure or unsecure client port in any configs. Terminating."
      exit 1
    fi
  fi
  address="${address:-localhost}"
  echo "Client port found: $port. Client address: $address. Client SSL: $secure."
  address="${address#[}" && address="${address%]}"
  case "$address" in
    *:*) address="[$address]" ;;
  esac
  # Like Java, use the server's key and trust store, unless there are others for clients: those of the server need not trust the server
  # itself. A list of revoked certificates is for the server's clients.
  flags="$SERVER_JVMFLAGS $CLIENT_JVMFLAGS $JVMFLAGS -Dzookeeper.ssl.crl=false"
  # shellcheck disable=SC2086 # several options
  answer="$(
    [ "$secure" = true ] || exec 2>/dev/null
    JVMFLAGS="$flags" "$ZEBU" word srvr "$address:$port" $tls
  )"
  if ! printf '%s\n' "$answer" | grep Mode; then
    if [ "$secure" = true ] && [ -z "$answer" ]; then
      echo "The port $port needs TLS. CLIENT_JVMFLAGS must name the files with which a client connects to it:"
      echo "  -Dzookeeper.ssl.trustStore.location=FILE -Dzookeeper.ssl.trustStore.password=PASSWORD"
      echo "  -Dzookeeper.ssl.keyStore.location=FILE -Dzookeeper.ssl.keyStore.password=PASSWORD"
    fi
    echo "Error contacting service. It is probably not running."
    explain "$answer" "$address:$port" >&2
    exit 1
  fi
}

ZOO_DATADIR="$(value dataDir "$ZOOCFG")"
ZOO_DATALOGDIR="$(value dataLogDir "$ZOOCFG")"
ZOOPIDFILE="${ZOOPIDFILE:-${ZOO_DATADIR:-$ZOO_LOG_DIR}/zookeeper_server.pid}"
ZOO_DAEMON_OUT="$ZOO_LOG_DIR/zookeeper-$USER-server-${HOSTNAME:-$(uname -n)}.out"

if [ -n "$ZOO_DATADIR_AUTOCREATE_DISABLE" ]; then
  if [ ! -d "$ZOO_DATADIR/version-2" ]; then
    echo "ZooKeeper data directory is missing at $ZOO_DATADIR fix the path or run initialize"
    exit 1
  fi
  if [ -n "$ZOO_DATALOGDIR" ] && [ ! -d "$ZOO_DATALOGDIR/version-2" ]; then
    echo "ZooKeeper txnlog directory is missing at $ZOO_DATALOGDIR fix the path or run initialize"
    exit 1
  fi
  export SERVER_JVMFLAGS="-Dzookeeper.datadir.autocreate=false $SERVER_JVMFLAGS"
fi

case "$1" in
  start | start-foreground | restart)
    # Print no errors: if a directory is needed and missing, a later step reports it. In a container, the directory for the log
    # often cannot be created, and start-foreground does not need it.
    [ -z "$ZOO_DATADIR" ] || (umask o= && mkdir -p "$ZOO_DATADIR") 2>/dev/null
    for folder in "$(dirname "$ZOOPIDFILE")" "$ZOO_LOG_DIR"; do
      [ -z "$folder" ] || mkdir -p "$folder" 2>/dev/null
    done
    ;;
esac

# A relative auditlog.file is in ZOO_LOG_DIR, unless the options or zoo.cfg name another directory.
log_dir=
case "$JAVA_OPTS $SERVER_JVMFLAGS $JVMFLAGS" in
  *-Dzookeeper.log.dir=*) ;;
  *)
    if [ -w "$ZOO_LOG_DIR" ] && [ -z "$(value 'log\.dir' "$ZOOCFG")" ]; then
      log_dir="$ZOO_LOG_DIR"
    fi
    ;;
esac

case "$1" in
  start) start ;;
  start-foreground)
    [ -n "$ZOO_NOEXEC" ] || serve exec
    serve
    ;;
  stop) stop ;;
  restart)
    stop
    start
    ;;
  status) status ;;
  # Not in Java's script. These commands see the options as a shell evaluates them.
  check-config | doctor) exec "$ZEBU" "$1" ${log_dir:+-D "zookeeper.log.dir=$log_dir"} "$ZOOCFG" "${@:3}" ;;
  version)
    # Options for clients and servers have no effect on the version, and may name files that this user cannot read.
    CLIENT_JVMFLAGS='' JVMFLAGS='' JAVA_TOOL_OPTIONS='' JDK_JAVA_OPTIONS='' _JAVA_OPTIONS='' "$ZEBU" shell --zkcli version |
      sed -n 's/^ZooKeeper CLI version: \(.*\), built on /Apache ZooKeeper, version \1 /p'
    ;;
  print-cmd)
    echo "SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS\" JVMFLAGS=\"$JVMFLAGS\"" \
      "\"$ZEBU\" serve ${log_dir:+-D \"zookeeper.log.dir=$log_dir\" }\"$ZOOCFG\" >>\"$ZOO_DAEMON_OUT\" 2>&1 </dev/null"
    ;;
  *)
    echo "Usage: $0 [--config <conf-dir>] {start|start-foreground|stop|version|restart|status|print-cmd}" >&2
    ;;
esac

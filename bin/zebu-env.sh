# shellcheck shell=bash
#
# Prepares a script of this directory, which sources this file. The script sets ZOOBINDIR to the directory through which it was called,
# and ZEBUBINDIR to the one that it is in, which differs if it was called through a link.
#
# Reads the settings from zkEnv.sh, exports the JVM options for zebu, which understands the -D options among them, and sets ZEBU to the
# program. Ends the script if there is no program.

# Prints file $1 without a byte-order mark, with LF as line terminator, and converted from UTF-16.
zebu_text() {
  case "$(od -An -N2 -tx1 <"$1" | tr -d ' ')" in
    fffe) zebu_from_utf16 LE <"$1" ;;
    feff) zebu_from_utf16 BE <"$1" ;;
    *) cat <"$1" ;;
  esac | LC_ALL=C sed -e $'s/^\357\273\277//' -e $'s/\r$//' | LC_ALL=C tr '\r' '\n'
}

# Small images have no iconv. Dropping the zero bytes gives ISO 8859-1, for the characters that it has.
zebu_from_utf16() {
  if command -v iconv >/dev/null; then iconv -f "UTF-16$1" -t UTF-8; else LC_ALL=C tr -d '\000\376\377'; fi
}

# In Java's scripts, ZOOBIN is a directory by the time java.env can use it.
ZOOBIN="$(dirname "$ZOOBIN")"

# As with Java's scripts, an operator's own zkEnv.sh may be in `libexec`, or beside a link to the script.
for settings in "$ZOOBINDIR/../libexec/zkEnv.sh" "$ZOOBINDIR/zkEnv.sh" "$ZEBUBINDIR/zkEnv.sh"; do
  [ ! -f "$settings" ] || break
done
# Java's zkEnv.sh prints where Java is, and ends the script if there is none. This function satisfies it.
# shellcheck disable=SC2317 # called by that file
java() { :; }
# shellcheck source=bin/zkEnv.sh
. "$settings"
unset -f java

# All variables from which the server reads settings. The files that zkEnv.sh sources often set them without exporting them.
# ZEBU_ENV_SOURCED keeps `zebu serve` from reading these files again.
export JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS KAFKA_OPTS JAVA_OPTS SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS _JAVA_OPTIONS
export KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS KAFKA_JMX_OPTS KAFKA_LOG4J_OPTS KAFKA_DEBUG JAVA_DEBUG_OPTS EXTRA_ARGS
export OTEL_EXPORTER_OTLP_ENDPOINT ZOO_DATADIR_AUTOCREATE_DISABLE ZOO_LOG4J_PROP ZEBU_ENV_SOURCED=1

# Prefer the program next to the scripts, then the release build of their checkout, then PATH.
if [ -z "$ZEBU" ]; then
  ZEBU=zebu
  for program in "$ZOOBINDIR/zebu" "$ZEBUBINDIR/zebu" "$ZEBUBINDIR/../target/release/zebu"; do
    if [ -f "$program" ] && [ -x "$program" ]; then
      ZEBU="$program"
      break
    fi
  done
fi
if ! command -v "$ZEBU" >/dev/null 2>&1; then
  echo "Error: cannot find the program $ZEBU. Put zebu into $ZEBUBINDIR or into a folder of PATH," \
    "or set the variable ZEBU to its path." >&2
  exit 1
fi

# Prints the value of key $1 in file $2. Like the server, it takes the last line with the key, reads a value that is not UTF-8 as
# ISO 8859-1, and a backslash escapes the next character.
value() {
  local found
  found="$(zebu_text "$2" 2>/dev/null | LC_ALL=C sed -n "s/^[[:space:]]*$1[[:space:]]*[=:[:space:]][[:space:]]*//p" |
    LC_ALL=C sed -e 's/[[:space:]]*$//' -e 's/\\\(.\)/\1/g' | tail -n 1)"
  if command -v iconv >/dev/null && ! printf '%s\n' "$found" | iconv -f UTF-8 -t UTF-8 >/dev/null 2>&1; then
    printf '%s\n' "$found" | iconv -f ISO-8859-1 -t UTF-8
  else
    printf '%s\n' "$found"
  fi
}

# Creates the log file $1 for a server with the configuration $2. A file that may get audit lines is closed to other users.
create_log() {
  true >>"$1" || return
  if [ -f "$1" ] && grep -qs 'audit\.enable' "$2" - <<<"$KAFKA_OPTS $JAVA_OPTS $SERVER_JVMFLAGS $JVMFLAGS"; then
    # Only the owner can change the mode, and has then chosen it.
    chmod o= "$1" 2>/dev/null || true
  fi
}

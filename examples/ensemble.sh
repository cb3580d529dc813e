# shellcheck shell=bash
#
# Starts three servers for the script that sources this file, and removes them and their data when the script ends.
# Exports SERVERS (the connect string) and LEADER_PID. Reads ZEBU (the program) and PORT (the first of nine ports).

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
target="${CARGO_TARGET_DIR:-$root/target}"
if [ -z "${ZEBU:-}" ]; then
  cargo build --release --manifest-path "$root/Cargo.toml" --target-dir "$target"
  ZEBU="$target/release/zebu"
fi

port="${PORT:-$((10000 + $$ % 1000 * 10))}"
data="$(mktemp -d)"
pids=()

clean_up() {
  kill -9 "${pids[@]}" 2>/dev/null || true
  for pid in "${pids[@]}"; do
    while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
  done
  rm -rf "$data"
}
trap clean_up EXIT

for id in 1 2 3; do
  mkdir "$data/$id"
  echo "$id" >"$data/$id/myid"
  cat >"$data/$id/zoo.cfg" <<END
dataDir=$data/$id
initLimit=10
syncLimit=5
admin.enableServer=false
server.1=127.0.0.1:$((port + 3)):$((port + 6));127.0.0.1:$port
server.2=127.0.0.1:$((port + 4)):$((port + 7));127.0.0.1:$((port + 1))
server.3=127.0.0.1:$((port + 5)):$((port + 8));127.0.0.1:$((port + 2))
END
  "$ZEBU" serve "$data/$id/zoo.cfg" 2>"$data/$id/log" &
  pids[id]=$!
  disown # or the shell reports the kill in the middle of the example's output
done

export SERVERS="127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))"
deadline=$((SECONDS + 30))
until "$ZEBU" status "$SERVERS" >"$data/status" 2>&1; do
  if [ "$SECONDS" -ge "$deadline" ]; then
    tail "$data"/*/log "$data/status" >&2
    echo "The ensemble did not start. If a port is in use, set PORT to the first of nine free ports." >&2
    exit 1
  fi
  sleep 0.2
done

for id in 1 2 3; do
  if [[ "$("$ZEBU" word srvr "127.0.0.1:$((port + id - 1))")" == *"Mode: leader"* ]]; then
    export LEADER_PID="${pids[id]}"
    echo "three servers run at $SERVERS; server $id leads"
  fi
done

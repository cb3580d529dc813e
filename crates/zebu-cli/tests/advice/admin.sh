# shellcheck shell=bash
# Advice of the admin server, and of servers that lack memory.
admin=(admin.enableServer=true admin.serverAddress=127.0.0.1 "admin.serverPort=$((PORT + 1))" admin.rateLimiterIntervalInMS=0)

# Asks the admin server for a path, with more arguments for curl.
http() {
  curl -sS --noproxy '*' -H 'Authorization: digest super:secret' "${@:2}" "127.0.0.1:$((PORT + 1))$1"
}
export -f http

configure_two() {
  for id in 1 2; do
    mkdir $id
    echo $id >$id/myid
    settings "dataDir=$PWD/$id" silenceLimitMs=60000 initLimit=60 syncLimit=60 maxSessionTimeout=600000 \
      "server.1=127.0.0.1:$((PORT + 3)):$((PORT + 4));127.0.0.1:$((PORT + 2))" \
      "server.2=127.0.0.1:$((PORT + 5)):$((PORT + 6));$ZEBU_SERVER" >$id.cfg
  done
  # The second member wins each election.
  printf '%s\n' "${admin[@]}" >>2.cfg
}

test_interrupted_restore_is_sent_again_or_abandoned() {
  begin "${admin[@]}"
  http /commands/snapshot -f -o snapshot
  zebu rm /kept
  zebu put /later 2
  http /commands/restore -f --data-binary @snapshot
  stop
  # A crash has cut the log within the change that brings /kept back.
  mkdir -p crashed/version-2
  cp data/version-2/{snapshot.0,log.*} crashed/version-2
  local log
  log=$(grep -l /later crashed/version-2/log.*)
  truncate -s "$(grep -abo /kept "$log" | sed -n '$s/:.*//p')" "$log"
  for choice in send abandon delete; do
    rm -r data zoo.log
    cp -r crashed data
    start
    soon advises 'again .POST ([a-z/]*).*POST ([^,]*), or (delete [^ ]*) as the superuser' cat zoo.log
    case $choice in
      send)
        http "${BASH_REMATCH[1]}" -f --data-binary @snapshot
        prints 1 zebu get /kept
        ;;
      abandon) http "${BASH_REMATCH[2]}" -f -X POST ;;
      delete) ZEBU_AUTH=super:secret zebu shell <<<"${BASH_REMATCH[3]}" ;;
    esac
    zebu put /new 1
    stop
  done
}

test_znodes_that_clients_have_deleted_are_restored_again() {
  local deep=/a/b/c/d/e/f/g/h/i
  configure_two
  sed -i "s/:$((PORT + 5)):/:$((PORT + 7)):/" 1.cfg
  python3 "$SCRIPTS/consumer.py" $((PORT + 7)) $((PORT + 5)) "$PORT" $deep >consumer.log 2>&1 &
  # shellcheck disable=SC2154 # see common.sh
  pids[consumer]=$!
  launch 1
  launch 2
  soon zebu put $deep 2
  printf 'create /%s\n' {0..8} connect | zebu shell
  soon advises 'to=600000' zebu word cons
  http /commands/snapshot -f -o snapshot
  printf 'delete %s\n' /0 $deep | zebu shell
  http /commands/restore -f --data-binary @snapshot
  soon grep 'stop these clients and restore again' 2.log
  advises 'does not exist' zebu get $deep
  # The consumer has stopped by itself.
  http /commands/restore -f --data-binary @snapshot
  prints 2 zebu get $deep
}

test_without_memory_files_are_restored_and_znodes_are_deleted() {
  begin "${admin[@]}"
  put_big 60
  http /commands/snapshot -f -o snapshot
  zebu put /kept 2
  stop
  configure "${admin[@]}" memoryLimitInKb=65536
  start
  advises 'stop the servers and restore the files' bash -c 'http /commands/restore --data-binary @snapshot'
  stop
  zebu restore --from snapshot --config zoo.cfg
  nothing_is_lost
  soon advises 'delete znodes, use fewer watches' zebu status "$ZEBU_SERVER"
  zebu rm -r /big
  soon is_silent_on 'delete znodes' zebu status "$ZEBU_SERVER"
}

test_znodes_are_deleted_for_a_learner_without_memory() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  halt 3
  all_have_the_data 1 2
  put_big 70
  rm -r 3/version-2
  launch 3 -D memoryLimitInKb=32768
  soon advises 'the memory limit is reached: raise it, or delete znodes' cat 3.log
  zebu rm -r /big
  all_have_the_data 3
}

test_refusal_of_the_leader_to_drain_is_overridden() {
  export ZEBU_AUTH=super:secret
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  # Without the client ports of the others, the command cannot see for itself who is draining.
  local id
  id=$(leader)
  soon zebu drain -s "127.0.0.1:$((PORT + id - 1))" --force
  soon leader
  id=$(leader)
  disguise $((PORT + id - 1)) ';127.0.0.1:\d+' ''
  soon advises 'too many other voters are draining.*use (--force)' zebu drain --timeout 1s -s "$(<relay)"
  soon zebu drain -s "127.0.0.1:$((PORT + id - 1))" "${BASH_REMATCH[1]}"
  soon prints 1 zebu get -s "127.0.0.1:$PORT,127.0.0.1:$((PORT + 1)),127.0.0.1:$((PORT + 2))" /kept
}

test_restore_that_loses_its_quorum_is_sent_again() {
  export ZEBU_AUTH=super:secret
  configure_two
  launch 1
  launch 2
  soon zebu put /kept 1
  http /commands/snapshot -f -o snapshot
  zebu put /kept 2
  kill -STOP "${pids[1]}"
  http /commands/restore --data-binary @snapshot >answer &
  soon grep 'restoring a snapshot' 2.log
  kill -KILL "${pids[1]}"
  wait "${pids[1]}" $!
  advises 'send the same request again.*as it is with restore.abandon=true' cat answer
  launch 1
  soon advises last_zxid bash -c 'http /commands/restore --data-binary @snapshot'
  prints 1 zebu get /kept
  zebu put /new 1
}

test_deletion_in_the_console_is_undone() {
  begin "${admin[@]}"
  zebu rm /kept
  soon advises 'To undo it.*(zebu history --from) DATA_DIR' bash -c 'http /console/delete.js'
  # shellcheck disable=SC2086 # the words of the message
  advises $'To undo the last deletion: (zebu restore [^\n]*)' ${BASH_REMATCH[1]} data /kept
  eval "${BASH_REMATCH[1]/%-s SERVER/-s $ZEBU_SERVER}"
  prints 1 zebu get /kept
}

# shellcheck shell=bash
# Advice to override a guard of an ensemble, or to remove or restore its members.
export ZEBU_AUTH=super:secret

test_single_server_is_drained_by_force() {
  begin
  advises '(--force) drains it anyway' zebu drain
  zebu drain "${BASH_REMATCH[1]}"
  zebu drain --undo
  prints 1 zebu get /kept
}

test_lost_member_is_overridden_and_removed() {
  launch_three reconfigEnabled=true standaloneEnabled=false
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  halt 3
  soon advises 'would cost the quorum.*use (--force)' zebu drain
  soon zebu drain "${BASH_REMATCH[1]}"
  soon zebu drain --undo
  soon advises 'remove it from the ensemble' zebu status "$ZEBU_SERVER"
  soon zebu member remove 3
  soon zebu status "$ZEBU_SERVER"
  all_have_the_data 1 2
}

# `status` advises these steps for a tree that a quorum contradicts; the first for zebu, the second for Java.
test_data_of_a_member_is_replaced_by_that_of_the_others() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  disguise $((PORT + 1)) 'zk_tree_digest.*' 'zk_tree_digest\t7'
  soon advises "contradicts $(<relay).*run (zebu repair) with its dataDir and restart it" zebu status "$(<relay)"
  ${BASH_REMATCH[1]} 2
  halt 2
  launch 2
  all_have_the_data 1 2 3
  disguise $((PORT + 2)) 'zk_tree_digest.*' 'zk_tree_digest\t7' -zebu- -
  soon advises 'stop it, run (zebu repair) with its dataDir, and run zebu serve in its place' zebu status "$(<relay)"
  halt 3
  ${BASH_REMATCH[1]} 3
  launch 3
  all_have_the_data 1 2 3
}

# Lets a member write /kept as a standalone server.
write_alone() {
  grep -v '^server\.' "$1.cfg" >zoo.cfg
  printf '%s\n' "clientPort=$PORT" clientPortAddress=127.0.0.1 >>zoo.cfg
  start
  zebu put /kept "$2"
  stop
}

test_voters_with_other_data_are_set_aside() {
  local id commands=()
  launch_three
  soon zebu put /kept 0
  for id in 1 2 3; do soon prints 0 zebu get -s "127.0.0.1:$((PORT + id - 1))" /kept; done
  for id in 1 2 3; do halt $id; done
  for id in 1 2 3; do write_alone $id $id; done
  for id in 1 2 3; do launch $id; done
  for id in 1 2 3; do
    soon advises "has 5 znodes, last written at 2.*on 127.0.0.1:$((PORT + id - 1)), (zebu repair --set-aside [^ ]*) DATADIR" \
      zebu status "$ZEBU_SERVER"
    commands[id]=${BASH_REMATCH[1]}
  done
  # shellcheck disable=SC2086 # the words of the message
  advises 'has not named this value' ${commands[2]} 1
  for id in 2 3; do
    ${commands[id]} $id
    halt $id
    launch $id
  done
  all_have_the_data 1 2 3
  prints 2 zebu shell --from 2/version-2/set-aside-* get /kept
  # shellcheck disable=SC2086 # the words of the message
  advises 'or has served since' ${commands[1]} 1
}

test_damaged_voter_accepts_its_loss_once_the_other_data_is_set_aside() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  for id in 1 2 3; do halt $id; done
  for id in 1 2 3; do launch $id; done
  soon zebu put /lost 1
  soon prints 1 zebu get -s "127.0.0.1:$PORT" /lost
  for id in 1 2 3; do halt $id; done
  rm "$(printf '%s\n' 1/version-2/log.* | tail -n 1)"
  rm -r {2,3}/version-2
  for id in 2 3; do launch $id; done
  soon zebu put -s "127.0.0.1:$((PORT + 1))" /kept 2
  for id in 2 3; do halt $id; done
  rm -r 3/version-2
  for id in 1 2 3; do launch $id; done
  soon advises "on 127.0.0.1:$((PORT + 1)), (zebu repair --set-aside [^ ]*) DATADIR" zebu status "$ZEBU_SERVER"
  ${BASH_REMATCH[1]} 2
  halt 2
  launch 2
  soon advises "only 127.0.0.1:$PORT has data left.*(zebu repair --accept-loss) DATADIR" zebu status "$ZEBU_SERVER"
  ${BASH_REMATCH[1]} 1
  halt 1
  launch 1
  all_have_the_data 1 2 3
}

test_survivor_fills_an_emptied_voter_once_the_third_is_given_up() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  advises 'waits for no lost voter' zebu repair --accept-loss 1
  halt 2
  halt 3
  rm -r 2/version-2
  launch 2
  soon advises "wait to hear all others.*go to $ZEBU_SERVER, run (zebu repair --accept-loss) DATADIR" zebu status "$ZEBU_SERVER"
  ${BASH_REMATCH[1]} 1
  halt 1
  launch 1
  all_have_the_data 1 2
}

test_lost_quorum_is_restored_from_the_survivor() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  halt 2
  halt 3
  rm -r {2,3}/version-2
  soon advises 'damage.md#lost-quorum' zebu status "$ZEBU_SERVER"
  launch 2 -D db.autocreate=false
  soon advises 'only if that data is lost for good, follow docs/damage.md#lost-quorum' zebu status "$ZEBU_SERVER"
  soon advises 'if too few have data, see damage.md#lost-quorum' zebu word srvr "127.0.0.1:$((PORT + 1))"
  halt 2
  halt 1
  advises $'zebu restore --from [^\n]*--config [^\n]*' zebu restore --from 1 --config 1.cfg
  local command=${BASH_REMATCH[0]}
  eval "${command/1.cfg/2.cfg}"
  eval "${command/1.cfg/3.cfg}"
  launch_three
  all_have_the_data 1 2 3
}

test_empty_members_begin_a_new_ensemble_with_the_marker() {
  launch_three db.autocreate=false
  soon advises 'create the file initialize in dataLogDir, and restart' zebu word srvr
  for id in 1 2 3; do
    soon advises 'create the marker file.*=(/[^ ]*initialize)' cat $id.log
    touch "${BASH_REMATCH[1]}"
    halt $id
  done
  launch_three db.autocreate=false
  soon zebu put /kept 1
  all_have_the_data 1 2 3
}

test_member_is_removed_to_be_added_with_another_line() {
  launch_three reconfigEnabled=true standaloneEnabled=false
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  local line="3=127.0.0.1:$((PORT + 5)):$((PORT + 8)):observer;127.0.0.1:$((PORT + 2))"
  soon advises 'already a member.* or (remove)' zebu member add "$line"
  soon zebu member "${BASH_REMATCH[1]}" 3
  soon zebu member add "$line"
  all_have_the_data 1 2 3
}

test_second_restore_gets_a_higher_epoch() {
  begin
  zebu backup save --config zoo.cfg --to backup
  stop
  restore_all() {
    for id in 1 2 3; do
      advises 'start in epoch ([0-9]+).*stop all members, and restore all members with a higher (--epoch)' \
        zebu restore --from backup --data-dir $id "$@"
    done
    launch_three
    all_have_the_data 1 2 3
  }
  restore_all
  soon zebu put /kept 2
  for id in 1 2 3; do
    halt $id
    mv $id "old-$id"
  done
  restore_all "${BASH_REMATCH[2]}" $((BASH_REMATCH[1] * 2))
}

test_restore_warns_if_a_member_turns_it_away() {
  begin
  zebu backup save --config zoo.cfg --to backup
  mkdir 1
  echo 1 >1/myid
  # The client port of the single server stands for a leader with other keys.
  settings dataDir=1 tickTime=500 initLimit=5 syncLimit=5 "server.2=$ZEBU_SERVER:$((PORT + 1))" \
    "server.1=127.0.0.1:$((PORT + 2)):$((PORT + 3));127.0.0.1:$((PORT + 4))" >1.cfg
  advises 'cannot ask whether the other members serve' zebu restore --from backup --config 1.cfg --dry-run
  advises 'turns the question away.*Nothing was changed' zebu restore --from backup --config 1.cfg
  [ ! -e 1/version-2 ]
  advises '(--epoch) ([0-9]+)' zebu restore --from backup --config 1.cfg --dry-run
  zebu restore --from backup --config 1.cfg "${BASH_REMATCH[@]:1}"
  prints 1 zebu shell --from 1 get /kept
}

test_empty_members_begin_without_the_voter_that_has_data() {
  launch_three
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  for id in 1 2 3; do halt $id; done
  # A voter of weight 0 is never elected, so the empty ones keep waiting.
  printf '%s\n' group.1=1:2:3 weight.1=0 weight.2=1 weight.3=1 | tee -a {1,2,3}.cfg
  rm -r {2,3}/version-2
  launch 1
  for id in 2 3; do
    launch $id
    soon advises 'this server lacks data' cat $id.log
  done
  for id in 1 2 3; do halt $id; done
  launch 2
  launch 3
  soon prints zookeeper zebu ls -s "127.0.0.1:$((PORT + 1))" /
  prints 1 zebu shell --from 1 get /kept
}

# Stops the members 1 to 3, and rebuilds them from the data of this member, as docs/damage.md#lost-quorum says.
rebuild_from() {
  local id
  for id in 1 2 3; do halt $id; done
  advises $'zebu restore --from [^\n]*--config [^\n]*' zebu restore --from "$1" --config "$1.cfg"
  local command=${BASH_REMATCH[0]}
  for id in 1 2 3; do
    [ $id = "$1" ] || eval "${command/$1.cfg/$id.cfg}"
  done
  for id in 1 2 3; do launch $id; done
  all_have_the_data 1 2 3
}

test_ensemble_is_rebuilt_from_a_voter_of_weight_0() {
  launch_three group.1=1:2:3 weight.1=0 weight.2=1 weight.3=1
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  halt 2
  halt 3
  rm -r {2,3}/version-2
  for id in 2 3; do
    launch $id
    soon advises 'this server lacks data' cat $id.log
  done
  soon advises 'only voters of weight 0 have data.*rebuild the ensemble from their data' zebu status "$ZEBU_SERVER"
  rebuild_from 1
}

# Starts the members 1 to 3, and member 4 at the address $observer.
launch_with_observer() {
  observer=127.0.0.2:$PORT
  launch_three "server.4=127.0.0.2:$((PORT + 3)):$((PORT + 6)):observer;$observer"
  mkdir 4
  echo 4 >4/myid
  sed "s|^dataDir=.*|dataDir=$PWD/4|" 1.cfg >4.cfg
  launch 4
  # A member that joins later would not have /kept in its log.
  for server in 127.0.0.1:{$PORT,$((PORT + 1)),$((PORT + 2))} "$observer"; do soon zebu ls -s "$server" /; done
  soon zebu put /kept 1
}

test_observer_counts_before_a_missing_voter_is_given_up() {
  launch_with_observer
  all_have_the_data 1
  halt 1
  soon zebu put -s "$observer" /later 2
  halt 2
  halt 3
  rm -r 2/version-2
  launch 1
  launch 2
  soon advises "wait to hear all others.*rebuild the ensemble from the observer $observer" zebu status "$ZEBU_SERVER,$observer"
}

test_ensemble_is_rebuilt_from_an_observer() {
  launch_with_observer
  soon zebu put /later 2
  all_have_the_data 1 2 3
  soon prints 2 zebu get -s "$observer" /later
  for id in 1 2 3; do halt $id; done
  for id in 1 2 3; do
    find $id -name 'snapshot.*' ! -name snapshot.0 -delete
    LC_ALL=C sed -i 's|/kept|/lost|' $id/version-2/log.*
    launch $id
  done
  soon advises "rebuild the ensemble from the observer $observer" zebu status "$ZEBU_SERVER,$observer"
  halt 4
  rebuild_from 4
  prints 2 zebu get /later
}

test_checks_of_certificates_are_turned_off() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=elsewhere -keyout key.pem -out trust.pem
  cat trust.pem >>key.pem
  launch_three sslQuorum=true ssl.quorum.{keyStore.location=key.pem,trustStore.location=trust.pem,hostnameVerification=true}
  soon advises 'with its name, or set ([a-zA-Z.]*=false)' cat 1.log 2.log 3.log
  local setting=${BASH_REMATCH[1]}
  for id in 1 2 3; do
    halt $id
    sed -i "s/^${setting%=*}=.*/$setting/" $id.cfg
    launch $id
  done
  soon zebu put /kept 1
  all_have_the_data 1 2 3
  for id in 1 2 3; do halt $id; done
  configure "secureClientPort=$((PORT + 1))" secureClientPortAddress=127.0.0.1 ssl.keyStore.location=key.pem
  advises 'certificates, or ([a-zA-Z.]*=none)' zebu serve zoo.cfg
  echo "${BASH_REMATCH[1]}" >>zoo.cfg
  start
  soon advises imok bash -c "openssl s_client -quiet -connect 127.0.0.1:$((PORT + 1)) <<<ruok"
}

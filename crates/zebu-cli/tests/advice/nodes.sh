# shellcheck shell=bash
# Advice to delete, overwrite or restore znodes.

test_deleteall_and_set_name_the_same_znode_despite_blanks_and_a_chroot() {
  begin
  zebu put '/app/kept x/child' 1
  zebu put /app/kept 1
  advises '(set .*) changes its data' zebu shell -s "$ZEBU_SERVER/app" create '/kept x'
  zebu shell --zkcli -s "$ZEBU_SERVER/app" <<<"${BASH_REMATCH[1]} new"
  prints new zebu get '/app/kept x'
  advises '(deleteall .*) deletes it' zebu shell -s "$ZEBU_SERVER/app" delete '/kept x'
  zebu shell --zkcli -s "$ZEBU_SERVER/app" <<<"${BASH_REMATCH[1]}"
  prints kept zebu ls /app
  prints 1 zebu get /app/kept
}

test_conditions_of_a_delete_are_dropped() {
  begin
  zebu put /a/b/c 1
  advises 'without -v the version is not checked' zebu shell delete -v 7 /a/b/c
  zebu shell delete /a/b/c
  advises '(-r) deletes them too' zebu rm /a
  zebu rm "${BASH_REMATCH[1]}" /a
  prints $'kept\nzookeeper' zebu ls /
}

test_delquota_names_the_quota_in_the_way_below_a_chroot() {
  begin
  zebu put /app/a/b 1
  zebu put /app/app/a 1
  zebu shell setquota -n 5 /app/a
  zebu shell setquota -n 5 /app/app/a
  is_silent_on delquota zebu shell -s "$ZEBU_SERVER/app/a/b" setquota -n 1 /
  advises '(delquota .*) removes' zebu shell -s "$ZEBU_SERVER/app" setquota -n 1 /a/b
  zebu shell -s "$ZEBU_SERVER/app" <<<"${BASH_REMATCH[1]}"
  zebu shell -s "$ZEBU_SERVER/app" setquota -n 1 /a/b
  zebu shell listquota /app/app/a
}

test_znode_of_the_past_is_restored() {
  begin
  zebu rm /kept
  advises 'zebu restore --path brings znodes back' zebu shell --from data create /kept
  advises 'zebu history. shows when it did; give that moment with --zxid' zebu restore --from data --path /kept
  advises '--zxid (0x[0-9a-f]+)' zebu history --from data /kept
  zebu restore --from data --path /kept --zxid "${BASH_REMATCH[1]}"
  prints 1 zebu get /kept
}

# Sets the sequence counter of a znode without children.
count_up() {
  zebu shell export "$1" | sed "s/\"path\"/\"counter\":$2,&/" | zebu shell import
}

test_lock_with_an_overflowed_counter_is_deleted() {
  begin
  zebu put /lock ''
  count_up /lock 2147483647
  advises 'delete the znode while nobody holds the lock' zebu lock /lock -- true
  zebu rm /lock
  zebu lock /lock -- true
}

test_znode_near_the_end_of_its_counter_is_created_again() {
  begin
  zebu put /app/queue 1
  count_up /app/queue 2100000000
  zebu put /app/queue/settings 2
  soon advises 'create it again; too-large.md' zebu doctor "$ZEBU_SERVER"
  sed -n '/^## Resetting/,$s/^zebu shell -s zk1:2181/zebu shell/p' "$PROJECT/docs/too-large.md" | bash
  prints 2 zebu get /app/queue/settings
  soon is_silent_on 'create it again' zebu doctor "$ZEBU_SERVER"
}

test_children_of_a_long_list_are_deleted() {
  begin jute.maxbuffer=4096
  printf 'create /kept/%0100d\n' {1..60} | zebu shell
  soon advises 'delete children' zebu doctor "$ZEBU_SERVER"
  zebu shell find /kept -mindepth 1 -delete
  prints '' zebu ls /kept
  soon is_silent_on 'list of children makes' zebu doctor "$ZEBU_SERVER"
}

test_stored_feature_flags_are_deleted() {
  begin
  zebu put /keeper/feature_flags x
  stop
  configure keeper.enable=true
  start
  zebu get /keeper/feature_flags
  soon advises 'has a znode (/keeper/feature_flags).*delete the znode' cat zoo.log
  zebu rm "${BASH_REMATCH[1]}"
  prints '' zebu ls /keeper
}

test_znode_that_bench_leaves_behind_is_deleted() {
  begin
  zebu shell setAcl /kept world:anyone:cr
  advises 'remove it with .(deleteall [^`]*)' zebu bench set -d 50ms -c 1 --keys 2 -s "$ZEBU_SERVER/kept"
  ZEBU_AUTH=super:secret zebu shell <<<"${BASH_REMATCH[1]}"
  prints '' zebu ls /kept
}

test_quota_at_the_target_of_a_move_is_left_alone() {
  begin
  zebu put /old/a 1
  zebu shell <<<$'setquota -n 5 /old\nsetquota -N 9 /kept'
  advises 'The quota of /kept applies[^:]*Nodes' zebu shell mv /old /kept/new
}

test_unreadable_znode_is_restored_with_a_login() {
  begin
  zebu backup save --config zoo.cfg --to backup
  zebu shell <<<$'set /kept 2\nsetAcl /kept world:anyone:c'
  advises 'Nothing was changed. Log in with (--auth-file)' zebu restore --from backup --path /kept
  echo super:secret >login
  advises 'them too with (--overwrite)' zebu restore --from backup --path /kept "${BASH_REMATCH[1]}" login
  zebu restore --from backup --path /kept --auth-file login "${BASH_REMATCH[1]}"
  prints 1 zebu get /kept
}

test_ttl_znode_is_kept_and_an_orphan_is_deleted() {
  begin extendedTypesEnabled=true
  zebu shell create -t 86400000 /orphan
  stop
  configure
  start
  is_silent_on 'delete them' zebu doctor "$ZEBU_SERVER"
  advises 'TTL znodes, such as /orphan.*with ([A-Za-z=]*) on all servers' zebu doctor "$ZEBU_SERVER"
  stop
  launch zoo -D "${BASH_REMATCH[1]}"
  soon zebu get /orphan
  is_silent_on 'TTL znodes' zebu doctor "$ZEBU_SERVER"
  stop
  start
  # zebu deletes orphans by itself. This relay shows the TTL as the id of a session, as if a Java server had left one.
  python3 -c '
import socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1]) + 1))
while True:
    with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", sys.argv[1])) as server:
        if (word := client.recv(4096))[:4] in (b"srvr", b"dump"):
            server.sendall(word)
            client.sendall(server.makefile("rb").read().replace(b"0xff0000", b"0x100abc"))
' "$PORT" >relay.log 2>&1 &
  # shellcheck disable=SC2034,SC2154 # see common.sh
  pids[relay]=$!
  soon advises 'do not exist: (/[a-z]+) .*delete them with zebu shell' zebu doctor "127.0.0.1:$((PORT + 1))"
  zebu shell delete "${BASH_REMATCH[1]}"
  advises 'each ephemeral znode has a session' zebu doctor "127.0.0.1:$((PORT + 1))"
}

test_kept_znode_keeps_an_acl_entry_that_looks_like_a_loan() {
  begin
  zebu shell create /a 1 world:anyone:r
  zebu backup save --config zoo.cfg --to backup
  zebu shell <<<$'mv /a /b\ncreate /a 2 world:anyone:r,ip:127.0.0.1:cdwa'
  acl=$(zebu shell getAcl /a)
  advises 'If an unfinished run has created them' zebu shell cp -keep /b /a
  advises 'If an unfinished run has created them' zebu restore --from backup --path /a --keep
  prints "$acl" zebu shell getAcl /a
}

test_copy_that_fails_twice_ends_with_the_acl_of_the_source() {
  begin enforceQuota=true
  put_big 4
  zebu shell setAcl /big world:anyone:rw
  for data in '' changed; do
    zebu put "/to$data" ''
    zebu shell setquota -N 3 "/to$data"
    advises 'with (-keep) does the rest' zebu shell cp /big "/to$data/big"
    zebu shell setquota -N 4 "/to$data"
    advises 'the same command does the rest' zebu shell cp "${BASH_REMATCH[1]}" /big "/to$data/big"
    zebu shell delquota "/to$data"
    if [ -z "$data" ]; then
      zebu shell cp -keep /big /to/big
    else
      zebu put /big "$data"
      advises 'source lacks: ([a-z/]+).*remove that entry with setAcl' zebu shell cp -keep /big "/to$data/big"
      zebu shell setAcl "${BASH_REMATCH[1]}" world:anyone:rw
    fi
    prints "$(zebu shell getAcl /big)" zebu shell getAcl "/to$data/big"
  done
}

test_restore_is_finished_with_the_same_moment_while_the_source_moves_on() {
  begin enforceQuota=true
  zebu put /top ''
  put_big 3
  zebu shell mv /big /top/big
  zebu backup save --config zoo.cfg --to backup
  zebu rm -r /top/big
  zebu shell setquota -N 3 /top
  advises 'For the real run, name this moment with --zxid [^ ]* in place of --time' \
    zebu restore --from data --time '0s ago' --path /kept --dry-run
  advises 'does the rest; name this moment with (--zxid) (0x[0-9a-f]+)' zebu restore --from backup --path /top/big
  zebu shell delquota /top
  zebu backup save --config zoo.cfg --to backup
  zebu restore --from backup --path /top/big "${BASH_REMATCH[@]:1}"
  prints $'1\n2\n3' zebu ls /top/big
}

test_container_without_a_child_is_restored_so_that_the_server_keeps_it() {
  begin
  zebu shell create -c /box precious
  advises 'cZxid = (0x[0-9a-f]+)' zebu shell stat /box
  zebu put /box/job 1
  zebu rm -r /box
  zebu restore --from data --zxid "${BASH_REMATCH[1]}" --path /box
  advises $'cversion = 0\n' zebu shell stat /box
}

test_acl_with_hidden_hashes_is_compared_with_a_login() {
  begin
  zebu shell create /a 1 world:anyone:r,digest:ann:one:a
  zebu backup save --config zoo.cfg --to backup
  ZEBU_AUTH=super:secret zebu shell setAcl /a world:anyone:r,digest:ann:two:a
  advises 'hides the password hashes.*: /a. A login' zebu restore --from backup --path /a --overwrite
  ZEBU_AUTH=super:secret advises '1 updated' zebu restore --from backup --path /a --overwrite
}

test_deletion_is_undone_without_the_jobs_that_were_done_before() {
  begin
  zebu put /app/done 1
  zebu put /app/waiting 2
  zebu rm /app/done
  zebu rm -r /app
  advises 'deleted on purpose.*use (--zxid) (0x[0-9a-f]+) instead' zebu history --from data /app
  zebu restore --from data --path /app "${BASH_REMATCH[@]:1}"
  prints waiting zebu ls /app
}

# Starts a relay through which a session comes back from another address, once it has written this path.
roam() {
  rm -f relay
  python3 "$SCRIPTS/roam.py" "$PORT" "$1" >relay 2>>relay.log &
  # shellcheck disable=SC2034,SC2154 # see common.sh
  pids[relay$!]=$!
  soon test -s relay
}

test_acl_entry_that_was_lent_to_an_earlier_address_is_removed() {
  begin
  zebu put /a/child 1
  zebu shell setAcl /a world:anyone:rd
  acl=$(zebu shell getAcl /a)
  roam /b/child
  advises 'grant cdwa to every client at 127.0.0.1.*with (-keep) does the rest' zebu shell -s "$(<relay)" cp /a /b
  zebu shell cp "${BASH_REMATCH[1]}" /a /b
  prints "$acl" zebu shell getAcl /b
  roam /c/child
  advises 'Only (setAcl) removes the entry .* at 127.0.0.1 from (/[a-z]+)' zebu shell -s "$(<relay)" mv /a /c
  zebu shell "${BASH_REMATCH[@]:1}" world:anyone:rd
  prints "$acl" zebu shell getAcl /c
  prints 1 zebu get /c/child
}

test_acl_entry_that_was_lent_on_an_ancestor_is_removed() {
  begin enforceQuota=true
  head -c 500000 /dev/zero | zebu put /top/app/tree
  zebu shell setAcl /top/app world:anyone:rd
  zebu backup save --config zoo.cfg --to backup
  zebu rm -r /top/app
  zebu shell setquota -N 2 /top
  advises 'the same command does the rest' zebu restore --from backup --path /top/app/tree
  zebu shell delquota /top
  zebu put /top/app changed
  advises 'source lacks: ([a-z/]+).*remove that entry with setAcl' zebu restore --from backup --path /top/app/tree
  zebu shell setAcl "${BASH_REMATCH[1]}" world:anyone:rd
  is_silent_on cdwa zebu shell getAcl /top/app
}

test_acls_of_a_subtree_are_finished_by_the_superuser_without_a_version() {
  begin
  zebu put /a/b/c 1
  zebu shell setAcl /a/b world:anyone:r
  advises 'changed [12] of 3.*again without -v.*or as the superuser' zebu shell setAcl -R -v 0 /a world:anyone:rw
  ZEBU_AUTH=super:secret zebu shell setAcl -R /a world:anyone:rw
  for path in /a /a/b /a/b/c; do
    advises ': rw$' zebu shell getAcl $path
  done
}

test_refused_overwrite_keeps_the_old_data_secret_until_it_is_finished() {
  begin enforceQuota=true
  zebu put /public 'more than the quota allows'
  export ZEBU_AUTH=ann:secret
  zebu shell create /private secret auth::cdrwa
  zebu shell setquota -B 10 /private
  advises 'the same command does the rest' zebu shell cp -overwrite /public /private
  prints secret zebu get /private
  advises 'no permission' env -u ZEBU_AUTH zebu get /private
  zebu shell delquota /private
  zebu shell cp -overwrite /public /private
  unset ZEBU_AUTH
  prints 'more than the quota allows' zebu get /private
  prints "$(zebu shell getAcl /public)" zebu shell getAcl /private
}

test_refused_copy_leaves_no_acl_entry_on_finished_znodes() {
  begin enforceQuota=true
  zebu put /big/0/child 1
  zebu shell setAcl /big/0 world:anyone:rd
  put_big 3
  zebu put /to ''
  zebu shell setquota -N 5 /to
  advises 'only from znodes that are still in the source.*with (-keep) does' zebu shell cp /big /to/big
  zebu rm -r /big/0
  zebu shell delquota /to
  zebu shell cp "${BASH_REMATCH[1]}" /big /to/big
  advises ': dr$' zebu shell getAcl /to/big/0
}

test_copy_that_is_finished_from_another_address_names_the_first_one() {
  begin enforceQuota=true
  put_big 3
  zebu shell setAcl /big ip:127.0.0.0/8:cdrw
  zebu put /to ''
  zebu shell setquota -N 3 /to
  roam /to/big
  advises 'with (-keep) does the rest' zebu shell cp /big /to/big
  zebu shell delquota /to
  advises 'cdwa to every client at 127.0.0.1.*the same command does the rest' zebu shell -s "$(<relay)" cp -keep /big /to/big
  zebu shell cp -keep /big /to/big
  prints "$(zebu shell getAcl /big)" zebu shell getAcl /to/big
}

test_job_with_the_number_of_a_moved_one_gets_another_name() {
  begin
  for queue in /new /old; do
    zebu put $queue ''
    zebu shell create -s $queue/job- rebuild
  done
  advises '^(/[^ ]*) was created after.*mv the first one to another name' zebu shell mv -keep /old /new
  zebu shell mv "${BASH_REMATCH[1]}" /old/again
  zebu shell mv -keep /old /new
  prints $'again\njob-0000000000' zebu ls /new
  zebu shell cp /new /copy
  advises '^(/[^ ]*) was created after.*otherwise delete it' zebu shell mv -keep /copy /new
  zebu rm "${BASH_REMATCH[1]}"
  zebu shell mv -keep /copy /new
  prints $'again\njob-0000000000' zebu ls /new
}

test_restore_spares_a_container_that_has_taken_the_place_of_a_queue() {
  begin
  zebu put /box/job 1
  zebu rm /box/job
  advises 'pZxid = (0x[0-9a-f]+)' zebu shell stat /box
  zebu rm /box
  zebu shell create -c /box precious
  advises 'so that takes --counters raise' zebu restore --from data --zxid "${BASH_REMATCH[1]}" --path /box --keep
  advises $'cversion = 0\n' zebu shell stat /box
}

test_earlier_deletion_is_not_called_the_last() {
  begin
  zebu shell <<<$'create /q\ncreate /q/cancelled\ndeleteall /q\ncreate /q\ncreate /q/wanted\ndelete /q/wanted'
  is_silent_on 'undo the last deletion' zebu history --from data /q
  advises '(0x[0-9a-f]+)  session [0-9a-fx]+  delete  /q/wanted.*restore the zxid before their delete' zebu history --from data /q
  zebu restore --from data --zxid "$(printf %#x $((BASH_REMATCH[1] - 1)))" --path /q
  prints wanted zebu ls /q
}

test_ttl_node_is_recognized_in_a_later_snapshot() {
  begin extendedTypesEnabled=true
  zebu backup save --config zoo.cfg --to backup
  advises 'zxid (0x[0-9a-f]+)' zebu shell --from backup ls /
  zebu shell <<<$'delete /kept\ncreate -t 86400000 /kept'
  zebu backup save --config zoo.cfg --to backup
  advises 'created again as TTL znodes' zebu restore --from backup --zxid "${BASH_REMATCH[1]}" --path /kept --keep
}

test_node_that_came_back_as_a_container_or_ttl_node_becomes_persistent_again() {
  begin extendedTypesEnabled=true
  zebu put /job settings
  advises 'mZxid = (0x[0-9a-f]+)' zebu shell stat /job
  local zxid=${BASH_REMATCH[1]}
  zebu rm /job
  zebu shell create -t 86400000 /job
  advises 'created again as TTL znodes.* docs/history.md' zebu restore --from data --zxid "$zxid" --path /job --keep
  zebu rm /job
  zebu shell create -c /job
  advises 'created again as containers.* docs/history.md' zebu restore --from data --zxid "$zxid" --path /job --keep
  advises 'would expire: /job.*Rename them with mv' zebu restore --from data --zxid "$zxid" --path /job --overwrite
  zebu shell mv /job /job-aside
  zebu restore --from data --zxid "$zxid" --path /job
  advises $'create  /job  .settings.\n' zebu history --from data /job
  prints settings zebu get /job
}

test_deletion_is_undone_without_the_jobs_that_its_own_session_had_done() {
  begin
  zebu put /app/done 1
  zebu put /app/waiting 2
  {
    echo 'delete /app/done'
    soon prints waiting zebu ls /app
    # The warning depends on the times in the log.
    sleep 2.1
    echo 'deleteall /app'
  } | zebu shell
  advises 'on purpose.*: (--zxid) (0x[0-9a-f]+) undoes only' zebu history --from data /app
  zebu restore --from data --path /app "${BASH_REMATCH[@]:1}"
  prints waiting zebu ls /app
}

test_ephemeral_znode_is_deleted_by_its_type() {
  begin
  mkfifo commands
  zebu shell <commands >holder.log 2>&1 &
  # shellcheck disable=SC2034,SC2154 # see common.sh
  pids[holder]=$!
  exec 3>commands
  echo 'create -e /kept/owner' >&3
  soon prints owner zebu ls /kept
  advises 'only (-type) (ephemeral) deletes such znodes' zebu shell find /kept -mindepth 1 -delete
  zebu shell find /kept -mindepth 1 "${BASH_REMATCH[@]:1}" -delete
  prints '' zebu ls /kept
  prints 1 zebu get /kept
}

test_empty_pattern_is_replaced_by_one_for_znodes_without_data() {
  begin
  zebu put /a/empty ''
  zebu put /a/lines $'\n\nx\n'
  zebu put /a/newline $'\n'
  printf '\xff' | zebu put /a/binary
  advises "(-data) '([^']*)' chooses znodes without data" zebu shell find /a -data '' -delete
  zebu shell find /a "${BASH_REMATCH[@]:1}" -delete
  prints $'binary\nlines\nnewline' zebu ls /a
}

test_repeated_deletion_is_undone_with_all_commands_of_the_history() {
  begin
  zebu put /app/a 1
  zebu put /app/b 2
  zebu rm /app/a
  zebu put /app/c 3
  zebu rm -r /app
  advises 'Then, for deleted znodes that were missing' zebu history --from data /app
  # shellcheck disable=SC2154 # see common.sh
  grep -o 'zebu restore --from.*' <<<"$said" | sed "s/-s SERVER/-s $ZEBU_SERVER/" | bash -e
  prints $'a\nb\nc' zebu ls /app
}

test_lock_makes_no_container() {
  begin
  zebu lock -s "$ZEBU_SERVER/app" /lock -- true
  advises $'create  /app  \'\'\n.*create  /app/lock  \'\'\n' zebu history --from data /app
  advises 'needs --jaas' zebu get --jaas-section Admin /app
}

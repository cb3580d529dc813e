# shellcheck shell=bash
# Advice to delete, move or restore the files of a single server.

# Writes bytes into the log, this far before the path /kept.
corrupt() {
  local at
  at=$(grep -abo -m1 /kept data/version-2/log.1 | sed -n '1s/:.*//p')
  printf %b "$1" | dd of=data/version-2/log.1 bs=1 seek=$((at - $2)) conv=notrunc
}

test_logs_are_moved_into_a_new_log_directory() {
  begin
  stop
  mkdir -p logs/version-2
  configure "dataLogDir=$PWD/logs"
  advises 'move them to version-2 in dataLogDir' zebu doctor zoo.cfg
  advises ' (/[^ ]*) would be ignored.*Move the file to ([^ ]*), or' zebu serve zoo.cfg
  mv "${BASH_REMATCH[@]:1}"
  nothing_is_lost
}

test_snapshots_are_moved_out_of_the_log_directory() {
  begin "dataLogDir=$PWD/logs"
  stop
  mv data/version-2/snapshot.* logs/version-2
  advises 'move them to version-2 in dataDir' zebu doctor zoo.cfg
  mv logs/version-2/snapshot.* data/version-2
  nothing_is_lost
}

test_backup_beside_version_2_is_restored() {
  begin
  stop
  mv data/version-2/{log,snapshot}.* data
  rm -r data/version-2
  # The mistake shows only when the server has come up without the data.
  start
  for count in 1 2 3; do zebu put /later $count; done
  stop
  start
  advises 'into an empty folder.*run zebu restore --from FOLDER' zebu doctor zoo.cfg
  mkdir wanted
  cp data/{log,snapshot}.* wanted
  stop
  zebu restore --from wanted --config zoo.cfg
  nothing_is_lost
}

test_one_of_the_histories_in_both_directories_is_restored() {
  begin "dataLogDir=$PWD/logs"
  stop
  mkdir wanted
  cp logs/version-2/log.* data/version-2/snapshot.* wanted
  # The files that Java writes when it runs without its dataLogDir.
  cp logs/version-2/log.1 data/version-2
  advises 'these may be two histories.*docs/data-directory.md' zebu serve zoo.cfg
  prints 1 zebu shell --from wanted get /kept
  zebu restore --from wanted --config zoo.cfg
  nothing_is_lost
}

test_stray_files_are_moved_away() {
  begin
  cp data/version-2/snapshot.0{,.bak}
  touch data/version-2/notes
  for kind in 'named like snapshots' 'no ZooKeeper server'; do
    advises "$kind: ([a-z0-9.]+).*move them away" zebu doctor zoo.cfg
    mv "data/version-2/${BASH_REMATCH[1]}" .
  done
  is_silent_on 'move them away' zebu doctor zoo.cfg
  stop
  nothing_is_lost
}

test_log_with_a_wrong_name_is_renamed() {
  begin
  stop
  # As in the directory of a Java server, no marker names the log.
  rm data/version-2/zebu.*
  mv data/version-2/log.{1,0}
  advises 'first transaction 0x([0-9a-f]+) differ.*Rename the file to log' zebu serve zoo.cfg
  mv data/version-2/log.{0,"${BASH_REMATCH[1]}"}
  nothing_is_lost
}

test_log_of_release_3_4_is_trusted_once() {
  begin
  stop
  rm data/version-2/{snapshot,zebu}.*
  advises 'start once with (-D[a-z.=]*)' zebu serve zoo.cfg
  launch zoo "${BASH_REMATCH[@]:1}"
  soon zebu get /kept
  stop
  nothing_is_lost
}

test_corrupt_log_is_put_back_or_restored_and_a_loss_is_taken_back() {
  begin
  zebu backup save --config zoo.cfg --to backup
  stop
  cp -a data whole
  corrupt '?' 0
  advises 'remove (/[^ ]*) to take this back' zebu repair --accept-loss data
  local request=${BASH_REMATCH[1]}
  advises 'remove the file to take that back' zebu doctor zoo.cfg
  rm "$request"
  advises 'put it back, or restore the directory' zebu serve zoo.cfg
  cp -a data broken
  cp whole/version-2/log.1 data/version-2
  nothing_is_lost
  stop
  rm -r data
  mv broken data
  zebu restore --from backup --config zoo.cfg
  nothing_is_lost
}

test_log_of_a_later_release_is_restored_from_a_copy() {
  begin
  zebu backup save --config zoo.cfg --to backup
  stop
  # Adding 1, -2 and 1 to three bytes in a row keeps their Adler checksum. The path then has a wrong length.
  corrupt '\x01\x030' 2
  advises 'restore the directory from a copy' zebu serve zoo.cfg
  zebu restore --from backup --config zoo.cfg
  nothing_is_lost
}

test_loss_of_the_newest_log_is_accepted() {
  begin "dataLogDir=$PWD/logs"
  stop
  start
  stop
  find logs -name 'log.*' ! -name log.1 -delete
  advises 'zebu repair --accept-loss' zebu doctor zoo.cfg
  advises 'the last good moment is (--zxid) (0x[0-9a-f]+)' zebu restore --from data --from-log-dir logs --data-dir good
  zebu restore --from data --from-log-dir logs --data-dir good "${BASH_REMATCH[@]:1}"
  prints 1 zebu shell --from good get /kept
  advises 'accept this tree with (--inexact)' zebu restore --from data --from-log-dir logs --data-dir new
  zebu restore --from data --from-log-dir logs --data-dir new "${BASH_REMATCH[1]}"
  prints 1 zebu shell --from new get /kept
  advises 'run zebu repair --accept-loss' zebu serve zoo.cfg
  zebu repair --accept-loss data
  nothing_is_lost
}

test_missing_volume_of_the_log_is_attached() {
  begin "dataLogDir=$PWD/logs"
  stop
  # As on Java's files, no marker names the log.
  rm {data,logs}/version-2/zebu.*
  mv logs volume
  mkdir logs
  for _ in 1 2; do advises 'attach the volume that has the log' zebu serve zoo.cfg; done
  advises 'from-log-dir' zebu shell --from data get /kept
  rm -r logs
  mv volume logs
  nothing_is_lost
}

test_repair_that_nobody_can_make_is_withdrawn() {
  begin
  stop
  echo 1 >data/myid
  zebu repair data
  advises ' (/[^ ]*) says that the data must be repaired.*remove that file' zebu serve zoo.cfg
  rm "${BASH_REMATCH[1]}"
  nothing_is_lost
}

test_interrupted_restore_is_repeated_or_given_up() {
  begin
  zebu backup save --config zoo.cfg --to backup
  for choice in repeat give-up; do
    stop
    mv data/version-2 "old-$choice"
    touch data/zebu.restoring
    advises ' (/[^ ]*) shows that a restore was interrupted.*Repeat the restore.*delete that file' zebu serve zoo.cfg
    if [ $choice = repeat ]; then
      zebu restore --from backup --config zoo.cfg
      nothing_is_lost
    else
      rm "${BASH_REMATCH[1]}"
      start
      prints zookeeper zebu ls /
    fi
  done
}

test_restore_takes_another_directory_or_the_configuration() {
  begin
  zebu backup save --config zoo.cfg --to backup
  advises 'use --data-dir' zebu restore --from backup --config zoo.cfg -D dataDir=drill
  zebu restore --from backup --data-dir drill
  prints 1 zebu shell --from drill get /kept
  advises 'stop its server and restore with --config' zebu restore --from backup --data-dir data
  stop
  zebu restore --from backup --config zoo.cfg
  nothing_is_lost
}

test_writes_that_the_backup_lacks_are_restored_from_the_old_data() {
  begin
  zebu backup save --config zoo.cfg --to backup
  zebu put /later 2
  stop
  advises "from this server's old data instead" zebu restore --from backup --config zoo.cfg
  zebu restore --from data/version-2.before-restore-* --config zoo.cfg
  nothing_is_lost
  prints 2 zebu get /later
}

test_full_disk_is_purged() {
  begin
  for _ in 1 2 3 4; do
    stop
    start
    zebu put /newer 1
  done
  stop
  launch zoo -D diskReserveInKb=2147483647
  soon advises 'run zebu purge' zebu status "$ZEBU_SERVER"
  advises 'run zebu purge' zebu health ready --timeout 60s "$ZEBU_SERVER"
  soon advises 'for example with .zebu purge' cat zoo.log
  soon advises 'snapshot after this start.*run zebu purge' cat zoo.log
  zebu purge -n 3 data
  stop
  nothing_is_lost
}

test_directories_are_initialized_by_force() {
  begin "dataLogDir=$PWD/logs"
  stop
  touch data/notes
  local initialize=(env "ZEBU=$(command -v zebu)" "$PROJECT/bin/zkServer-initialize.sh" --configfile=zoo.cfg)
  advises 'data directory already exists.*use (--force)' "${initialize[@]}"
  "${initialize[@]}" "${BASH_REMATCH[1]}"
  rmdir data/version-2
  advises 'txnlog directory already exists.*use (--force)' "${initialize[@]}"
  "${initialize[@]}" "${BASH_REMATCH[1]}"
  start
  prints zookeeper zebu ls /
  test -e data/notes
}

test_missing_directories_are_initialized_unless_the_other_has_data() {
  configure "dataLogDir=$PWD/logs"
  ZEBU=$(command -v zebu)
  export ZEBU ZOO_DATADIR_AUTOCREATE_DISABLE=1 ZOO_LOG_DIR=$PWD
  advises 'data directory is missing.*run initialize' "$PROJECT/bin/zkServer.sh" start-foreground "$PWD/zoo.cfg"
  "$PROJECT/bin/zkServer-initialize.sh" --configfile=zoo.cfg
  begin "dataLogDir=$PWD/logs"
  stop
  mv logs elsewhere
  advises 'txnlog directory is missing.*run initialize' "$PROJECT/bin/zkServer.sh" start-foreground "$PWD/zoo.cfg"
  advises 'already exists' "$PROJECT/bin/zkServer-initialize.sh" --configfile=zoo.cfg
  mv elsewhere logs
  nothing_is_lost
}

test_server_is_stopped_before_it_is_restored() {
  begin
  zebu backup save --config zoo.cfg --to backup
  rm data/version-2/log.1
  soon advises 'to reset or restore a server, stop it first' cat zoo.log
  stop
  zebu restore --from backup --config zoo.cfg
  nothing_is_lost
}

test_damaged_log_is_restored_up_to_the_damage_or_gets_new_checksums() {
  begin
  zebu put /middle 2
  zebu put /last 3
  stop
  local at
  at=$(grep -abo -m1 /middle data/version-2/log.1 | sed -n '1s/:.*//p')
  # Only the checksum is wrong. It begins the record, 48 bytes before the path.
  printf '\xff\xff\xff\xff' | dd of=data/version-2/log.1 bs=1 seek=$((at - 44)) conv=notrunc
  advises 'The log can be read up to (--zxid) (0x[0-9a-f]+)' zebu restore --from data --data-dir new
  zebu restore --from data --data-dir new "${BASH_REMATCH[@]:1}"
  prints "[kept, zookeeper]" zebu shell --from new ls /
  ZEBU=$(command -v zebu)
  export ZEBU
  advises '(zkTxnLogToolkit.sh) (-r) ([^`]*). writes a copy' zebu inspect data/version-2/log.1
  cp data/version-2/log.1 damaged
  "$PROJECT/bin/${BASH_REMATCH[1]}" "${BASH_REMATCH[@]:2}" <<<Yes
  cmp damaged data/version-2/log.1
  mv data/version-2/log.1{.fixed,}
  nothing_is_lost
  prints 2 zebu get /middle
  prints 3 zebu get /last
}

test_damaged_backup_is_restored_at_its_last_good_moment_and_gets_a_sound_part() {
  begin
  zebu backup save --config zoo.cfg --to backup
  zebu put /kept 2
  zebu backup save --config zoo.cfg --to backup
  for file in backup/part-00000002*/*/snapshot*; do echo >"$file"; done
  advises 'its last good moment is (--zxid) (0x[0-9a-f]+); .zebu backup save. adds' zebu backup verify backup
  zebu restore --from backup --data-dir good "${BASH_REMATCH[@]:1}"
  prints 1 zebu shell --from good get /kept
  zebu backup save --config zoo.cfg --to backup
  zebu restore --from backup --data-dir new
  prints 2 zebu shell --from new get /kept
}

test_shell_files_are_skipped() {
  begin
  stop
  # shellcheck disable=SC2016 # only a shell can evaluate it
  echo 'SERVER_JVMFLAGS="$(cat options)"' >java.env
  advises 'set ([A-Z_]*=1) to skip all shell files' zebu serve zoo.cfg
  export "${BASH_REMATCH[1]}"
  nothing_is_lost
}

test_log_without_its_end_is_restored_at_its_last_good_moment() {
  begin forceSync=yes
  stop
  start
  zebu put /last 2
  stop
  # Leaves only the header. A marker says that the first transaction was synced.
  truncate -s 16 "$(grep -l /last data/version-2/log.*)"
  advises 'has lost its end.*the last good moment is (--zxid) (0x[0-9a-f]+)' zebu restore --from data --data-dir good
  zebu restore --from data --data-dir good "${BASH_REMATCH[@]:1}"
  prints '[kept, zookeeper]' zebu shell --from good ls /
}

test_later_of_two_equal_times_is_loaded() {
  begin
  zebu shell <<<$'set /kept 2\nset /kept 3\nset /kept 4\nset /kept 5'
  stop
  find data -name 'snapshot.*' ! -name snapshot.0 -delete
  # Gives the transactions a clock that goes back by two seconds at the value 4.
  python3 -c '
import struct, zlib
log = bytearray(open("data/version-2/log.1", "rb").read())
at, time = 16, 1_700_000_000_000
while size := int.from_bytes(log[at + 8:at + 12], "big"):
    body = memoryview(log)[at + 12:at + 12 + size]
    for value, step in (b"3", 2000), (b"4", -2000), (b"5", 2000):
        time += step * (b"/kept\0\0\0\1" + value in bytes(body))
    struct.pack_into(">q", body, 20, time)
    struct.pack_into(">q", log, at, zlib.adler32(body))
    at += size + 13
open("data/version-2/log.1", "wb").write(log)'
  advises 'for the last, give (--zxid) (0x[0-9a-f]+)' zebu shell --from data --time 1700000001 get /kept
  prints 4 zebu shell --from data "${BASH_REMATCH[@]:1}" get /kept
}

test_copy_of_a_snapshot_is_moved_out_of_version_2() {
  begin
  stop
  start
  stop
  local snapshot
  snapshot=$(find data -name 'snapshot.*' | sort | tail -n 1)
  mv "$snapshot"{,.bak}
  start
  advises 'keep copies outside of version-2' cat zoo.log
  stop
  mv "$snapshot.bak" .
  nothing_is_lost
}

test_log_of_a_run_without_the_log_directory_is_moved_away() {
  begin "dataLogDir=$PWD/logs"
  stop
  # The files of a Java server.
  rm {data,logs}/version-2/zebu.*
  find data -name 'snapshot.*' ! -name snapshot.0 -delete
  configure
  start
  advises 'the snapshots have no transaction log' cat zoo.log
  stop
  configure "dataLogDir=$PWD/logs"
  advises 'never mix them, but see docs/data-directory.md' zebu serve zoo.cfg
  mkdir unwanted
  find data/version-2 -type f ! -name snapshot.0 -exec mv -t unwanted {} +
  prints 1 zebu shell --from data --from-log-dir logs get /kept
  nothing_is_lost
}

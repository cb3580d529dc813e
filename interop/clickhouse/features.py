"""Uses what ClickHouse keeps in ZooKeeper, and prints what that took.

Usage: features.py FOLDER SERVER BUCKET_URL [SWITCH...]
"""

import os
import sys
from pathlib import Path

from house import House

ROWS = 500
REQUESTS_MAX = 50


def keeper_map(house: House, name: str, is_compressed: bool) -> str:
    house.ask(f"CREATE TABLE map (key UInt64, value String) ENGINE = KeeperMap('/{name}') PRIMARY KEY key")
    house.ask(f"INSERT INTO map SELECT number, toString(number * 2) FROM numbers({ROWS})")
    before = house.events("ZooKeeperTransactions")
    house.expect("SELECT count(), sum(toUInt64(value)) FROM map", f"{ROWS}\t{ROWS * (ROWS - 1)}")
    requests = house.events("ZooKeeperTransactions") - before
    assert 0 < requests < REQUESTS_MAX, f"reading {ROWS} rows took {requests} requests"
    house.ask("ALTER TABLE map UPDATE value = 'changed' WHERE key < 10")
    house.ask("DELETE FROM map WHERE key >= 100")
    house.expect("SELECT count(), countIf(value = 'changed') FROM map", "100\t10")

    # The value takes several blocks. Its size on the wire shows whether ClickHouse has silently given up compression.
    before = house.events("ZooKeeperBytesSent")
    house.ask("INSERT INTO map SELECT 1000, repeat('aaa', 1000000)")
    house.expect("SELECT length(value) FROM map WHERE key = 1000", "3000000")
    sent = house.events("ZooKeeperBytesSent") - before
    assert (sent < 100_000) == is_compressed, f"a value of 3000000 equal bytes took {sent} bytes"
    house.ask("DROP TABLE map SYNC")
    return f"{ROWS} rows in {requests} requests"


def large_keeper_maps(house: House, name: str) -> None:
    """ClickHouse reads each table with one request: first the reply is too long for one moment, then the request."""
    for rows, key_bytes, value_bytes in [(3000, 8, 7000), (6000, 600, 1)]:
        house.ask(f"CREATE TABLE large (key String, value String) ENGINE = KeeperMap('/{name}-large') PRIMARY KEY key")
        row = f"leftPad(toString(number), {key_bytes}), repeat('x', {value_bytes})"
        for first in range(0, rows, 500):
            house.ask(f"INSERT INTO large SELECT {row} FROM numbers({first}, 500)")
        house.expect("SELECT count(), sum(length(value)) FROM large", f"{rows}\t{rows * value_bytes}")
        house.ask("DROP TABLE large SYNC")


def transactions(house: House) -> None:
    house.ask("CREATE TABLE ledger (id UInt64) ENGINE = MergeTree ORDER BY id")
    for row, end in [(1, "COMMIT"), (2, "ROLLBACK"), (3, "COMMIT")]:
        for sql in ["BEGIN TRANSACTION", f"INSERT INTO ledger SELECT {row}", end]:
            house.ask(sql)
    house.ask("BEGIN TRANSACTION")
    house.expect("SELECT arraySort(groupArray(id)) FROM ledger", "[1,3]")
    house.ask("COMMIT")


def queue(house: House, name: str, bucket: str, mode: str) -> None:
    """Each file in the bucket must arrive in the table once."""
    login = f"'{os.environ['AWS_ACCESS_KEY_ID']}', '{os.environ['AWS_SECRET_ACCESS_KEY']}'"
    files = f"{bucket}/{name}/{mode}"
    house.ask(f"CREATE TABLE {mode}_rows (id UInt64) ENGINE = MergeTree ORDER BY id")
    house.ask(
        f"CREATE TABLE {mode} (id UInt64) ENGINE = S3Queue('{files}/*.csv', {login}, 'CSV') SETTINGS mode = '{mode}', "
        f"keeper_path = '/queues/{name}/{mode}', commit_on_select = 1, processing_threads_num = 1"
    )
    # The queue is read directly, because in chdb its background task finds no materialized view.
    house.ask("SET stream_like_engine_allow_direct_select = 1")
    for file in range(3):
        target = f"s3('{files}/{file}.csv', {login}, 'CSV', 'id UInt64')"
        house.ask(f"INSERT INTO FUNCTION {target} SELECT number FROM numbers({file * 10}, 10)")
        for _ in range(2):
            house.ask(f"INSERT INTO {mode}_rows SELECT id FROM {mode}")
    house.ask(f"DROP TABLE {mode} SYNC")
    house.expect(f"SELECT count(), sum(id) FROM {mode}_rows", "30\t435")


def replicated_tables(house: House, name: str) -> None:
    """The second round has other columns, which ClickHouse refuses if the first has left anything behind."""
    for column in ["first", "second"]:
        for replica in ["a", "b"]:
            engine = f"ReplicatedMergeTree('/tables/{name}', '{replica}')"
            house.ask(f"CREATE TABLE {replica} ({column} UInt64) ENGINE = {engine} ORDER BY {column}")
        for replica in ["a", "b"]:
            house.ask(f"DROP TABLE {replica} SYNC")


def main() -> None:
    folder, server, bucket, switches = Path(sys.argv[1]), sys.argv[2], sys.argv[3], sys.argv[4:]
    more = (
        "<allow_experimental_transactions>42</allow_experimental_transactions>"
        f"<transaction_log><zookeeper_path>/transactions/{folder.name}</zookeeper_path></transaction_log>"
    )
    house = House(folder, server, switches, more)
    house.ask("CREATE DATABASE work ENGINE = Atomic")
    house.ask("USE work")
    figures = keeper_map(house, folder.name, "use_compression" in switches)
    # This takes seconds, so only the handshake with all switches does it.
    if "pass_opentelemetry_tracing_context" in switches:
        large_keeper_maps(house, folder.name)
    transactions(house)
    for mode in ["ordered", "unordered"]:
        queue(house, folder.name, bucket, mode)
    replicated_tables(house, folder.name)
    sessions = house.events("ZooKeeperInit")
    assert sessions == 1, f"ClickHouse has connected {sessions} times"
    print(figures)


if __name__ == "__main__":
    main()

"""Writes until the file FOLDER/stop exists, and then checks that all acknowledged writes are there.

Prints a line for each round in which all statements have succeeded.

Usage: load.py FOLDER SERVERS [SWITCH...]
"""

import sys
import time
from pathlib import Path

import chdb

from house import House

ROWS = 20
ROUNDS_PER_TABLE = 5
# The codes of the errors that a lost connection causes.
LOST = ["KEEPER_EXCEPTION", "TABLE_IS_READ_ONLY", "NO_ZOOKEEPER"]


def one_round(house: House, name: str, number: int, acknowledged: list[int]) -> None:
    """Inserts rows in one multi. Some rounds also create and drop a table, for which ClickHouse uses Keeper's writes."""
    house.ask(f"INSERT INTO map SELECT number, number * 7 FROM numbers({number * ROWS}, {ROWS})")
    acknowledged.append(number)
    if number % ROUNDS_PER_TABLE:
        return
    engine = f"ReplicatedMergeTree('/tables/{name}/{number}', 'only')"
    house.ask(f"CREATE TABLE t{number} (id UInt64) ENGINE = {engine} ORDER BY id")
    house.ask(f"DROP TABLE t{number} SYNC")


def check(house: House, acknowledged: list[int]) -> None:
    rounds = house.ask(f"SELECT intDiv(key, {ROWS}) AS round, countIf(value = key * 7) FROM map GROUP BY round")
    found = {int(number): int(rows) for number, rows in map(str.split, rounds.splitlines())}
    lost = [number for number in acknowledged if number not in found]
    assert not lost, f"the acknowledged inserts {lost} are lost"
    halves = [number for number, rows in found.items() if rows != ROWS]
    assert not halves, f"the inserts {halves} are incomplete"


def main() -> None:
    folder, servers, switches = Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
    house = House(folder, servers, switches)
    house.ask("CREATE DATABASE work ENGINE = Atomic")
    house.ask("USE work")
    house.ask(f"CREATE TABLE map (key UInt64, value UInt64) ENGINE = KeeperMap('/{folder.name}') PRIMARY KEY key")
    acknowledged: list[int] = []
    number = failures = 0
    while not (folder / "stop").exists():
        number += 1
        try:
            one_round(house, folder.name, number, acknowledged)
            print("round", number, flush=True)
        except chdb.ChdbError as error:
            if not any(code in str(error) for code in LOST):
                raise
            failures += 1
            print("failure", str(error).splitlines()[0], flush=True)
        time.sleep(0.02)
    check(house, acknowledged)
    sessions = house.events("ZooKeeperInit")
    print(f"all {len(acknowledged) * ROWS} acknowledged rows are there; {failures} failures, {sessions} sessions")


if __name__ == "__main__":
    main()

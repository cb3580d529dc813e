"""A changed named collection reaches another ClickHouse server after a collection is created and dropped.

Usage: collections_spread.py FOLDER SERVER
"""

import subprocess
import sys
from pathlib import Path

from waiting import PATIENCE_SECONDS, until

from house import House

STORAGE = (
    "<named_collections_storage><type>zookeeper</type><path>/collections</path>"
    "<update_timeout_ms>100</update_timeout_ms></named_collections_storage>"
)
KEYS = "SELECT arraySort(mapKeys(collection)) FROM system.named_collections WHERE name = 'login'"


def read(house: House) -> None:
    until("the collection is known", lambda: house.ask(KEYS) == "['user']")
    print("ready", flush=True)
    until("the change has spread", lambda: house.ask(KEYS) == "['password','user']")


def write(house: House, folder: Path, server: str) -> None:
    house.ask("CREATE NAMED COLLECTION login AS user = 'alice'")
    command = [sys.executable, __file__, str(folder / "reader"), server, "read"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as reader:
        assert reader.stdout and reader.stdout.readline() == "ready\n"
        house.ask("ALTER NAMED COLLECTION login SET password = 'secret'")
        house.ask("CREATE NAMED COLLECTION reload AS unused = 1")
        house.ask("DROP NAMED COLLECTION reload")
        assert reader.wait(2 * PATIENCE_SECONDS) == 0
    print("the change has reached the other server")


def main() -> None:
    folder, server = Path(sys.argv[1]), sys.argv[2]
    house = House(folder, server, [], STORAGE)
    if sys.argv[3:] == ["read"]:
        read(house)
    else:
        write(house, folder, server)


if __name__ == "__main__":
    main()

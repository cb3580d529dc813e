"""ClickHouse inside this process, connected to ZooKeeper servers."""

import os
from pathlib import Path

import chdb

# Otherwise ClickHouse's client for S3 asks the metadata service of a cloud for its region.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


class House:
    """One ClickHouse server. A process can have only one."""

    def __init__(self, folder: Path, servers: str, switches: list[str], more: str = "") -> None:
        """Starts with `switches` set in the section <zookeeper>, and the XML `more` beside that section."""
        addresses = (server.split(":") for server in servers.split(","))
        nodes = "".join(f"<node><host>{host}</host><port>{port}</port></node>" for host, port in addresses)
        options = "".join(f"<{name}>true</{name}>" for name in switches)
        # Each server names a node there after its UUID, which is the same for all of chdb.
        options += f"<sessions_path>/sessions/{folder.name}</sessions_path>"
        folder.mkdir(parents=True, exist_ok=True)
        config = folder / "config.xml"
        config.write_text(
            f"<clickhouse><zookeeper>{nodes}{options}<operation_timeout_ms>30000</operation_timeout_ms></zookeeper>"
            f"<keeper_map_path_prefix>/maps</keeper_map_path_prefix>{more}</clickhouse>"
        )
        self.connection = chdb.connect(f"{folder}/data?config-file={config}")

    def ask(self, sql: str) -> str:
        return str(self.connection.query(sql, "TSV")).strip()

    def expect(self, sql: str, expected: str) -> None:
        found = self.ask(sql)
        assert found == expected, f"{sql}: {found!r} instead of {expected!r}"

    def events(self, name: str) -> int:
        """Returns one of ClickHouse's own counters."""
        return int(self.ask(f"SELECT sum(value) FROM system.events WHERE event = '{name}'"))

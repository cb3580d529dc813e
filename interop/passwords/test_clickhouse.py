"""Two real ClickHouse servers get a password in the order of steps that the manual gives."""

import contextlib
import http.client
import os
import re

from waiting import until

from site_of_test import HERE, LOGIN, REQUIRED, SPARE_PORT

SOURCES = HERE.parent / "clickhouse"


class Replica:
    def __init__(self, site, number, login):
        self.port, folder = SPARE_PORT + 3 * number, site.folder / f"replica-{number}"
        words = {
            "HTTP_PORT": self.port,
            "NATIVE_PORT": self.port + 1,
            "PARTS_PORT": self.port + 2,
            "SERVERS": "".join(f"<node><host>127.0.0.1</host><port>{port}</port></node>" for port in site.ensemble.ports),
            "CHROOT": "/house",
            "LOGIN": login,
            "NAME": f"replica-{number}",
            "REPLICAS": f"<replica><host>127.0.0.1</host><port>{self.port + 1}</port></replica>",
        }
        config = re.sub("@([A-Z_]+)@", lambda found: str(words[found[1]]), (SOURCES / "replica.xml").read_text())
        folder.mkdir(exist_ok=True)
        (folder / "config.xml").write_text(config.replace("<identity></identity>", ""))
        command = "env", "-C", str(folder), os.environ["CLICKHOUSE"], str(SOURCES / "server.py"), "--config-file=config.xml"
        self.program = site.start(*command, CLICKHOUSE_WATCHDOG_ENABLE="0", AWS_EC2_METADATA_DISABLED="true")

    def ask(self, sql):
        """Return the answer, or nothing if the statement fails."""
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 60)) as server:
            server.request("POST", "/", sql)
            answer = server.getresponse()
            return answer.status == 200 and (answer.read().decode().strip() or "done")
        return None


def replicate(replicas, rows):
    """Each replica inserts a row, which the other learns of through its watch. ClickHouse drops a repeated insert."""
    for replica in replicas:
        rows.append(len(rows))
        until("the insert succeeds", lambda replica=replica: replica.ask(f"INSERT INTO t VALUES ({rows[-1]})"))
    until("both have all rows", lambda: all(replica.ask("SELECT count() FROM t") == str(len(rows)) for replica in replicas))


def test_clickhouse_gets_a_password_while_it_runs_and_outlives_a_failover(site):
    site.configure("skipACL=yes\n")
    site.zebu("shell", "create", "/house")
    replicas, rows = [Replica(site, number, "") for number in range(2)], []
    table = "CREATE TABLE IF NOT EXISTS t (n Int32) ENGINE = ReplicatedMergeTree('/t', '{replica}') ORDER BY n"
    until("the table exists", lambda: all(replica.ask(table) for replica in replicas))
    replicate(replicas, rows)
    for number in range(2):
        replicas[number].program.stop()
        replicas[number] = Replica(site, number, LOGIN)
        replicate(replicas, rows)

    site.configure(REQUIRED)
    replicate(replicas, rows)
    site.kill_leader()
    replicate(replicas, rows)
    for login, error in ("", "Not authenticated"), ("shop:guess", "Authentication failed"):
        replicas[0].program.stop()
        replicas[0] = Replica(site, 0, login)
        replicas[0].program.expect(error)

"""Checks that `zebu lock` and kazoo's locks exclude each other, whichever comes first.

The arguments are the connect string and the program `zebu`.
"""

import subprocess
import sys

from kazoo.client import KazooClient
from kazoo.recipe.lock import Lock, ReadLock, WriteLock
from waiting import PATIENCE_SECONDS, until

BUSY = 75


def check(client: KazooClient, zebu: list[str], other: Lock) -> None:
    assert other.acquire(timeout=PATIENCE_SECONDS)
    attempt = [*zebu, "--wait", "0", other.path, "--", "true"]
    assert subprocess.run(attempt, check=False).returncode == BUSY

    # The command holds the lock until its input ends.
    command = [*zebu, other.path, "--", "sh", "-c", "echo held; cat"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdin and holder.stdout
        until("zebu waits", lambda: len(client.get_children(other.path)) > 1)
        other.release()
        assert holder.stdout.readline() == b"held\n"
        assert not other.acquire(blocking=False)
        holder.stdin.close()
        assert other.acquire(timeout=PATIENCE_SECONDS)
    assert holder.returncode == 0
    other.release()


def main(servers: str, program: str) -> None:
    client = KazooClient(servers, timeout=PATIENCE_SECONDS)
    client.start(PATIENCE_SECONDS)
    for kind in (Lock, WriteLock, ReadLock):
        other = kind(client, f"/kazoo/{kind.__name__}")
        check(client, [program, "lock", "-s", servers], other)
    client.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])

"""Three services follow a setting as it changes, also after a server has died."""

import logging
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from queue import Queue

from kazoo.client import KazooClient
from kazoo.protocol.states import ZnodeStat
from kazoo.recipe.watchers import DataWatch
from kazoo.retry import KazooRetry

SETTING = "/config/log-level"


@contextmanager
def session() -> Iterator[KazooClient]:
    """Connect to any of the servers. If it dies, kazoo moves to another one."""
    retry = KazooRetry(max_tries=-1, deadline=30)
    client = KazooClient(os.environ["SERVERS"], command_retry=retry)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()


class Service:
    """A program that is told about each new value, without polling."""

    def __init__(self, name: str, client: KazooClient) -> None:
        self.name = name
        self.values: Queue[str] = Queue()
        # A watch fires once. DataWatch then reads the node and sets the next watch.
        DataWatch(client, SETTING, self.on_change)

    def on_change(self, data: bytes | None, _stat: ZnodeStat | None) -> None:
        if data is not None:
            self.values.put(data.decode())

    def wait_for(self, value: str) -> None:
        while self.values.get(timeout=30) != value:
            pass
        print(f"  {self.name} now uses {value}")


def change(operator: KazooClient, services: list[Service], value: str) -> None:
    print(f"setting {SETTING} to {value}")
    # If the connection breaks, the write may have happened or not.
    # Setting the same value twice does no harm, so it can be repeated.
    operator.retry(operator.set, SETTING, value.encode())
    for service in services:
        service.wait_for(value)


def main() -> None:
    logging.basicConfig(level=logging.ERROR)
    with session() as operator, ExitStack() as sessions:
        operator.ensure_path(SETTING)
        services = [
            Service(name, sessions.enter_context(session()))
            for name in ("web", "mail", "billing")
        ]
        change(operator, services, "info")
        change(operator, services, "debug")
        print("killing the leading server")
        os.kill(int(os.environ["LEADER_PID"]), signal.SIGKILL)
        change(operator, services, "warn")
        change(operator, services, "error")
    print("all services followed every change")


if __name__ == "__main__":
    main()

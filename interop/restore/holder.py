"""A kazoo client that holds a lock, and takes it again when its session is lost.

The argument is the connect string. Prints the same lines as Holder.java.
"""

import os
import sys
import threading

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException

lost = threading.Event()


def say(line):
    # One write, because several threads print.
    os.write(1, f"{line}\n".encode())


def on_state(state):
    if state == KazooState.LOST:
        say("lost")
        lost.set()


def on_value(data, _stat):
    say(f"sees {data.decode()}")


retry = {"max_tries": -1, "max_delay": 0.5}
client = KazooClient(sys.argv[1], 300, connection_retry=retry, command_retry=retry)
client.add_listener(on_state)
client.start(120)
client.DataWatch("/value", on_value)
while True:
    lost.clear()
    try:
        client.Lock("/locks/kazoo").acquire()
    except KazooException:
        lost.wait(0.2)
        continue
    say("holds")
    lost.wait()

"""The least of a ZooKeeper client that can own ephemeral nodes and count the events of a persistent watch."""

import queue
import socket
import struct
import threading
from collections.abc import Callable

CREATE, DELETE, GET_DATA, SET_DATA, SET_ACL, SYNC, PING, CLOSE, AUTH, ADD_WATCH = 1, 2, 4, 5, 7, 9, 11, -11, 100, 106
EPHEMERAL_SEQUENTIAL = 3
EVENT_XID, PING_XID, AUTH_XID = -1, -2, -4
OPEN = (31, "world", "anyone")


def buffer(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


def acl_of(entry: tuple[int, str, str]) -> bytes:
    return struct.pack(">ii", 1, entry[0]) + buffer(entry[1].encode()) + buffer(entry[2].encode())


class Client:
    def __init__(self, port: int, timeout_ms: int = 10_000, login: str | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.input = self.socket.makefile("rb")
        self.socket.sendall(buffer(struct.pack(">iqiq", 0, 0, timeout_ms, 0) + buffer(bytes(16))))
        self.session = hex(struct.unpack_from(">Q", self.frame(), 8)[0])
        self.xid = 0
        self.events: list[str] = []
        self.on_event: Callable[[str], None] = lambda _path: None
        self.replies: queue.Queue[bytes] = queue.Queue()
        self.ended = threading.Event()
        self.sending = threading.Lock()
        if login:
            self.send(AUTH_XID, AUTH, struct.pack(">i", 0) + buffer(b"digest") + buffer(login.encode()))
            self.frame()
        for work in (self.receive, self.ping):
            threading.Thread(target=work, daemon=True).start()

    def frame(self) -> bytes:
        length = self.input.read(4)
        return self.input.read(struct.unpack(">i", length)[0]) if length else b""

    def receive(self) -> None:
        try:
            while frame := self.frame():
                (xid,) = struct.unpack_from(">i", frame)
                if xid == EVENT_XID:
                    self.events.append(path := frame[28:].decode())
                    self.on_event(path)
                elif xid != PING_XID:
                    self.replies.put(frame)
        except ConnectionError:
            pass
        self.ended.set()

    def ping(self) -> None:
        try:
            while not self.ended.wait(0.3):
                self.send(PING_XID, PING, b"")
        except ConnectionError:
            pass

    def send(self, xid: int, op: int, body: bytes) -> None:
        with self.sending:
            self.socket.sendall(buffer(struct.pack(">ii", xid, op) + body))

    def call(self, op: int, path: str, rest: bytes = b"") -> bytes:
        self.xid += 1
        self.send(self.xid, op, buffer(path.encode()) + rest)
        reply = self.replies.get(timeout=20)
        (error,) = struct.unpack_from(">i", reply, 12)
        if error:
            raise OSError(f"operation {op} on {path} has failed with {error}")
        return reply[16:]

    def create(self, path: str, data: bytes = b"", flags: int = 0, acl: tuple[int, str, str] = OPEN) -> str:
        return self.call(CREATE, path, buffer(data) + acl_of(acl) + struct.pack(">i", flags))[4:].decode()

    def set_acl(self, path: str, acl: tuple[int, str, str]) -> None:
        self.call(SET_ACL, path, acl_of(acl) + struct.pack(">i", -1))

    def set(self, path: str, data: bytes) -> None:
        self.call(SET_DATA, path, buffer(data) + struct.pack(">i", -1))

    def delete(self, path: str) -> None:
        self.call(DELETE, path, struct.pack(">i", -1))

    def sync(self) -> None:
        self.call(SYNC, "/")

    def get(self, path: str) -> bytes:
        self.sync()
        reply = self.call(GET_DATA, path, b"\0")
        return reply[4 : 4 + struct.unpack_from(">i", reply)[0]]

    def watch_everything(self) -> None:
        self.call(ADD_WATCH, "/", struct.pack(">i", 1))

    def take_events(self) -> list[str]:
        """Returns the paths of the events of all writes so far."""
        self.sync()
        events, self.events = self.events, []
        return events

    def close(self) -> None:
        if not self.ended.is_set():
            self.send(self.xid + 1, CLOSE, b"")
            self.ended.wait(20)

"""Three servers of zebu or of Java ZooKeeper, which require TLS if LOCKED_DOWN names a folder with certificates."""

import os
import socket
import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

HOST = "127.0.0.1"
CERTIFICATES = os.environ.get("LOCKED_DOWN")
LOCK_DOWN = Path(__file__).resolve().parent.parent / "surroundings/lock-down.sh"
OWN, CA = f"{CERTIFICATES}/shop.pem", f"{CERTIFICATES}/servers-ca.pem"
KAZOO_OPTIONS = (
    {"use_ssl": True, "ca": CA, "certfile": OWN, "keyfile": OWN} if CERTIFICATES else {}
)


def dial(port: int) -> socket.socket:
    connection = socket.create_connection((HOST, port), timeout=10)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not CERTIFICATES:
        return connection
    context = ssl.create_default_context(cafile=CA)
    context.load_cert_chain(OWN)
    return context.wrap_socket(connection, server_hostname=HOST)


def ask(port: int, word: str) -> str:
    """Return the answer to a four-letter word, or nothing if the server is down."""
    with suppress(OSError), dial(port) as connection:
        connection.sendall(word.encode())
        return connection.makefile().read()
    return ""


class Ensemble:
    """SERVER_COMMAND has the words that start a server, one a line. The servers use nine ports from FIRST_PORT on."""

    def __init__(self, folder: Path) -> None:
        self.ports = [int(os.environ["FIRST_PORT"]) + 3 * index for index in range(3)]
        self.hosts = ",".join(f"{HOST}:{port}" for port in self.ports)
        self._folders = {port: folder / f"server-{port}" for port in self.ports}
        self._running: dict[int, subprocess.Popen[bytes]] = {}
        members = "".join(
            f"server.{sid}={HOST}:{port + 1}:{port + 2}\n"
            for sid, port in enumerate(self.ports, 1)
        )
        for sid, (port, own) in enumerate(self._folders.items(), 1):
            own.mkdir()
            (own / "myid").write_text(str(sid))
            (own / "zoo.cfg").write_text(
                f"dataDir={own}\nclientPort={port}\nclientPortAddress={HOST}\n{members}"
                "tickTime=500\ninitLimit=40\nsyncLimit=20\nmaxSessionTimeout=60000\n"
                "maxClientCnxns=0\nforceSync=no\npreAllocSize=1024\n"
                "admin.enableServer=false\n4lw.commands.whitelist=*\n"
            )
            if CERTIFICATES:
                subprocess.run([LOCK_DOWN, own / "zoo.cfg"], check=True)

    def start(self) -> None:
        """Start the servers that do not run."""
        command = os.environ["SERVER_COMMAND"].splitlines()
        for port, own in self._folders.items():
            if port not in self._running:
                with (own / "log").open("ab") as log:
                    self._running[port] = subprocess.Popen(
                        [*command, str(own / "zoo.cfg")], stdout=log, stderr=log
                    )

    def kill(self, *ports: int) -> None:
        for port in ports:
            if process := self._running.pop(port, None):
                process.kill()
                process.wait()

    def leader(self) -> int | None:
        """Return the leader's client port, if all running servers serve."""
        answers = {port: ask(port, "srvr") for port in self._running}
        leaders = [port for port in answers if "Mode: leader" in answers[port]]
        all_serve = all("Mode: " in answer for answer in answers.values())
        return leaders[0] if leaders and all_serve else None

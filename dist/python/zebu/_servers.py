"""Servers and ensembles as child processes."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from zebu._program import find_program

if TYPE_CHECKING:
    from typing_extensions import Self

_HOST = "127.0.0.1"
_DEFAULTS = {
    "tickTime": 500,
    "initLimit": 40,
    "syncLimit": 20,
    "maxSessionTimeout": 60_000,
    "maxClientCnxns": 0,
    "forceSync": "no",
    "preAllocSize": 1024,
    "4lw.commands.whitelist": "*",
    "admin.enableServer": False,
    "admin.serverAddress": _HOST,
    "autopurge.purgeInterval": 1,
}
# Endings of the variables from which a server takes settings. They are meant for other servers.
_FOREIGN = ("JVMFLAGS", "_OPTS", "_OPTIONS", "EXTRA_ARGS", "NOTIFY_SOCKET", "ALLOW_ANONYMOUS_LOGIN")
# Beginnings of such variables.
_OF_IMAGES = ("ZOO_", "ZOOKEEPER_")
_PROMETHEUS = "PrometheusMetricsProvider"


class ServerError(RuntimeError):
    """A server ended, or was not ready in time. The message includes the end of its log."""


class Server:
    """A server with a free port and a temporary directory. As a context manager, it is started and closed.

    `settings` are keys of zoo.cfg. `timeout` limits each wait, in seconds.
    """

    def __init__(self, settings: Mapping[str, object] | None = None, *, timeout: float = 60) -> None:
        self._resources = ExitStack()
        self._timeout = timeout
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        settings = dict(settings or {})
        self.port: int = self._choose_port(settings, "clientPort")
        self.admin_port: int = self._choose_port(settings, "admin.serverPort")
        self.secure_port: int | None = None
        self.metrics_port: int | None = None
        if "secureClientPort" in settings:
            settings.setdefault("secureClientPortAddress", _HOST)
            self.secure_port = self._choose_port(settings, "secureClientPort")
        if _PROMETHEUS in str(settings.get("metricsProvider.className")):
            settings.setdefault("metricsProvider.httpHost", _HOST)
            has_only_tls = "metricsProvider.httpsPort" in settings and "metricsProvider.httpPort" not in settings
            key = "metricsProvider.httpsPort" if has_only_tls else "metricsProvider.httpPort"
            self.metrics_port = self._choose_port(settings, key)
        self.directory: Path = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="zebu-")))
        self._log = self.directory / "zebu.log"
        self._log.touch()
        own = {"dataDir": self.directory, "clientPortAddress": _HOST}
        self._configure({**_DEFAULTS, **own, **settings})

    @property
    def hosts(self) -> str:
        """The connection string for clients."""
        return f"{_HOST}:{self.port}"

    def start(self) -> None:
        """Start the server unless it runs, and wait until its port is open. A member may still lack a quorum."""
        if self._process is not None and self._process.poll() is None:
            return
        self.kill()
        ready = self.directory / "ready"
        ready.unlink(missing_ok=True)
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [find_program(), "serve", "--ready-file", ready, self.directory / "zoo.cfg"],
                env={name: value for name, value in os.environ.items() if not _is_foreign(name)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        # If Python is killed, the pipe closes, and this shell ends the server.
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", f"read -r _; kill -9 {self._process.pid}"], stdin=subprocess.PIPE
        )
        for _ in _attempts([self], self._timeout, "the server did not start"):
            if ready.exists():
                return

    def stop(self) -> None:
        """Stop the server in an orderly way. Its port and data stay, for the next `start`."""
        self._end(signal.SIGTERM)

    def kill(self) -> None:
        """End the server as a crash would. Its port and data stay, for the next `start`."""
        self._end(signal.SIGKILL)

    def close(self) -> None:
        """End the server, and delete its directory."""
        self.kill()
        self._resources.close()

    def mode(self) -> str | None:
        """Return `standalone`, `leader` or `follower`, or None if the server does not serve clients."""
        try:
            with socket.create_connection((_HOST, self.port), self._timeout) as connection:
                connection.sendall(b"srvr")
                with connection.makefile(encoding="utf-8", errors="replace") as lines:
                    return next((line.split()[1] for line in lines if line.startswith("Mode: ")), None)
        except OSError:
            return None

    def log(self) -> str:
        """Return what the server has logged in all its runs, or nothing once it is closed."""
        return self._log.read_text(encoding="utf-8", errors="replace") if self._log.exists() else ""

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _choose_port(self, settings: dict[str, object], key: str) -> int:
        """Return the port of `key`. If `settings` name none, or 0, put a free one there."""
        key = f"zookeeper.{key}" if f"zookeeper.{key}" in settings else key
        port = int(str(settings.get(key, 0))) or self._reserve_port()
        settings[key] = port
        return port

    def _reserve_port(self) -> int:
        # Linux gives a bound port to nobody who asks for a free one, but lets the server listen on it.
        holder = self._resources.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((_HOST, 0))
        port = int(holder.getsockname()[1])
        if sys.platform != "linux":
            # Other systems would refuse the port to the server too.
            holder.close()
        return port

    def _configure(self, settings: Mapping[str, object]) -> None:
        with (self.directory / "zoo.cfg").open("a", encoding="utf-8") as file:
            file.writelines(f"{_escape(key)}={_escape(_spell(key, value))}\n" for key, value in settings.items())

    def _end(self, how: signal.Signals) -> None:
        if self._guard is not None:
            self._guard.kill()
            self._guard.communicate()
            self._guard = None
        if self._process is not None:
            self._process.send_signal(how)
            self._process.wait(self._timeout)
            self._process = None


class Ensemble:
    """`size` servers that elect a leader. As a context manager, it is started and closed."""

    def __init__(self, size: int = 3, settings: Mapping[str, object] | None = None, *, timeout: float = 60) -> None:
        if not 1 <= size <= 255:
            raise ValueError(f"an ensemble has 1 to 255 servers, not {size}")
        if shared := {"clientPort", "dataDir", "dataLogDir"}.intersection(settings or {}):
            raise ValueError(f"the servers of an ensemble cannot share {', '.join(sorted(shared))}")
        self._timeout = timeout
        self.servers: Sequence[Server] = [Server(settings, timeout=timeout) for _ in range(size)]
        members = {
            f"server.{sid}": f"{_HOST}:{server._reserve_port()}:{server._reserve_port()};{server.hosts}"
            for sid, server in enumerate(self.servers, 1)
        }
        for sid, server in enumerate(self.servers, 1):
            (server.directory / "myid").write_text(f"{sid}\n", encoding="ascii")
            server._configure({"standaloneEnabled": False, **members})

    @property
    def hosts(self) -> str:
        """The connection string for clients, with all servers."""
        return ",".join(server.hosts for server in self.servers)

    def start(self) -> None:
        """Start the servers that do not run, and wait until all serve clients."""
        for server in self.servers:
            server.start()
        self.leader()

    def leader(self) -> Server:
        """Wait until one running server leads and the others follow, and return the leader."""
        running = [server for server in self.servers if server._process is not None]
        if not running:
            raise ServerError("no server of the ensemble runs")
        for _ in _attempts(running, self._timeout, "no leader was elected"):
            modes = [server.mode() for server in running]
            if modes.count("leader") == 1 and None not in modes and "read-only" not in modes:
                break
        return running[modes.index("leader")]

    def stop(self) -> None:
        """Stop all servers. Their ports and data stay, for the next `start`."""
        for server in self.servers:
            server.stop()

    def close(self) -> None:
        """End all servers, and delete their directories."""
        for server in self.servers:
            server.close()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def log_tails(servers: Sequence[Server]) -> str:
    """Return the last lines of each server's log."""
    return "\n".join(f"{server.hosts} {line}" for server in servers for line in server.log().splitlines()[-20:])


def _attempts(servers: Sequence[Server], timeout: float, failure: str) -> Iterator[None]:
    """Yield again and again. Raise ServerError when a server has ended or the time is up."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        for server in servers:
            if server._process is not None and (code := server._process.poll()) is not None:
                server.kill()
                raise ServerError(f"{failure}: zebu ended with code {code}\n{log_tails([server])}")
        yield
        time.sleep(0.01)
    raise ServerError(f"{failure} within {timeout} s\n{log_tails(servers)}")


def _is_foreign(variable: str) -> bool:
    return variable.endswith(_FOREIGN) or variable.startswith(_OF_IMAGES)


def _spell(key: str, value: object) -> object:
    """Turn a bool into yes or no for the keys that understand neither true nor false."""
    if isinstance(value, bool) and key.rpartition(".")[2] in {"skipACL", "forceSync", "leaderServes"}:
        return "yes" if value else "no"
    return value


def _escape(value: object) -> str:
    """Write a key or a value for a Java properties file."""
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return "".join(f"\\u{ord(char):04x}" if char <= " " or char in "\\=#!" else char for char in text)

"""Three servers with a list of users, and the programs around them."""

import os
import subprocess
from pathlib import Path

from servers import Ensemble
from waiting import until

HERE = Path(__file__).resolve().parent
LOGIN = "shop:shop-secret"
JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_shop="shop-secret"; };'
REQUIRED = "enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl\n"
# The ensemble has the nine ports before these.
SPARE_PORT = int(os.environ["FIRST_PORT"]) + 9


class Program:
    """A process whose output goes to a file."""

    def __init__(self, log: Path, command: list[str], environment: dict[str, str]) -> None:
        self._log = log
        with log.open("wb") as output:
            self._process = subprocess.Popen(command, stdout=output, stderr=output, cwd=log.parent, env=os.environ | environment)

    def output(self) -> str:
        return self._log.read_text(errors="replace")

    def expect(self, text: str) -> None:
        until(f"{self._log} has {text!r}", lambda: text in self.output() or self._process.poll() is not None)
        assert text in self.output(), self.output()[-3000:]

    def stop(self) -> None:
        self._process.terminate()
        try:
            self._process.wait(30)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


class Site:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ensemble = Ensemble(folder)
        self._programs: list[Program] = []
        (folder / "jaas.conf").write_text(JAAS)
        common = (
            f"java.security.auth.login.config={folder}/jaas.conf\ndigest.checkPasswords=true\n"
            "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
        )
        self._configs = {port: self._file(port).read_text() + common for port in self.ensemble.ports}

    def _file(self, port: int) -> Path:
        return self.folder / f"server-{port}" / "zoo.cfg"

    def configure(self, lines: str, of_first: str = "") -> None:
        """Start the servers with more lines, or restart them one after another."""
        for port, text in self._configs.items():
            self._file(port).write_text(text + lines + (of_first if port == self.ensemble.ports[0] else ""))
        is_running = self.ensemble.leader() is not None
        for port in self.ensemble.ports if is_running else self.ensemble.ports[:1]:
            self.ensemble.kill(port)
            self.revive()

    def revive(self) -> None:
        self.ensemble.start()
        self.wait_for_leader()

    def kill_leader(self) -> None:
        leader = self.ensemble.leader()
        assert leader is not None
        self.ensemble.kill(leader)
        self.wait_for_leader()

    def wait_for_leader(self) -> None:
        until("all running servers serve", self.ensemble.leader)

    def zebu(self, *arguments: str) -> str:
        environment = {"ZEBU_SERVER": self.ensemble.hosts, "ZEBU_AUTH": LOGIN}
        return subprocess.check_output([os.environ["ZEBU"], *arguments], env=environment, text=True)

    def start(self, *command: str, **environment: str) -> Program:
        self._programs.append(Program(self.folder / f"program-{len(self._programs)}.log", list(command), environment))
        return self._programs[-1]

    def java(self, source: str, *arguments: str, **environment: str) -> Program:
        options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", f"-Duser.home={self.folder}"]
        options += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", os.environ["CLASSES"]]
        return self.start("java", *options, source, *arguments, **environment)

    def stop(self) -> None:
        for program in reversed(self._programs):
            program.stop()
        self.ensemble.kill(*self.ensemble.ports)

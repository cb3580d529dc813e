"""What each recipe promises, and how that is checked after each fault."""

import re
import signal
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from waiting import PATIENCE_SECONDS, until

from programs import Language
from proxy import Proxy

TERM = r"(subject|rival) (?:leads with token (\d+)|has stopped leading)"
HOLDING = r"holding the lock with token (\d+)"


class Program:
    """A process that appends its output to a file. Two of them may share a file, which then has their lines in order."""

    def __init__(self, command: list[str], log: Path, cleanup: ExitStack) -> None:
        self.log = log
        with log.open("ab") as output, log.with_suffix(".err").open("ab") as errors:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=errors
            )
        cleanup.enter_context(self.process)
        cleanup.callback(self.process.kill)

    def output(self) -> str:
        """Return the complete lines."""
        return self.log.read_text().rpartition("\n")[0]

    def find(self, pattern: str) -> list[str]:
        return re.findall(pattern, self.output())

    def expect(self, pattern: str, latest: str | None = None) -> str:
        """Wait for a match, or until the last match is `latest`. Return the last match."""
        found: list[str] = []

        def has_matched() -> bool:
            code = self.process.poll()
            found[:] = self.find(pattern)
            if found and latest in (None, found[-1]):
                return True
            assert code is None, f"{self.log.stem} has ended with code {code}"
            return False

        until(f"{self.log.stem} prints {latest or pattern}", has_matched)
        return found[-1]

    def enter(self, line: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()


@dataclass
class Stage:
    """What all trials share."""

    folder: Path
    cleanup: ExitStack
    # The connect string without a proxy, and a client that uses it.
    hosts: str
    client: KazooClient
    # The client ports, with the leader's first.
    targets: Callable[[], list[int]]
    python: Language


class Trial:
    """One recipe in one language. `run.py` calls the public methods in their order, and causes the faults in between.

    A subject is a program under test, behind its own proxy. A rival is the Python program, connected directly.
    """

    def __init__(self, stage: Stage, language_name: str, language: Language) -> None:
        self.name = f"{type(self).__name__.lower()}-{language_name}"
        self.path = f"/{self.name}/root"
        self.stage = stage
        self.language = language
        # The proxies of the subjects that keep running.
        self.proxies: list[Proxy] = []

    def start(self) -> None:
        """Start the programs. The answer to the first create of each subject is lost."""

    def after_failover(self) -> None:
        """The ensemble's leader, to which the subjects were connected, was killed."""

    def while_refused(self) -> None:
        """The subjects have lost their connections."""

    def after_reconnection(self) -> None:
        """The subjects can connect again, in time to keep their sessions."""

    def while_expired(self) -> None:
        """The network of the subjects has been silent until their sessions expired."""

    def after_expiry(self) -> None:
        """The subjects can connect again."""

    def during_outage(self) -> None:
        """All servers are down, and the Java and Rust clients have given up their sessions."""

    def after_outage(self) -> None:
        """The servers are back, and still have the ephemeral znodes of those sessions."""

    def _subject(self, program: str, *arguments: str) -> Program:
        self.proxies.append(Proxy(self.stage.targets, self.path))
        command = [*self.language(program), self.proxies[-1].hosts, self.path]
        return self._run([*command, *arguments], program)

    def _rival(self, program: str, argument: str, log: str) -> Program:
        command = [*self.stage.python(program), self.stage.hosts, self.path, argument]
        return self._run(command, log)

    def _run(self, command: list[str], log: str) -> Program:
        file = self.stage.folder / f"{self.name}-{log}.out"
        return Program(command, file, self.stage.cleanup)

    def _ask(self, request: str, *arguments: object, **options: object) -> Any:
        """Send a request with the suite's own client. A read sees all earlier writes."""
        client = self.stage.client
        client.retry(client.sync, "/")
        return client.retry(getattr(client, request), *arguments, **options)

    def _stats(self) -> list[Any]:
        """Return the stat of each child of the trial's znode."""
        names = self._ask("get_children", self.path)
        stats = [self._ask("exists", f"{self.path}/{name}") for name in names]
        return [stat for stat in stats if stat is not None]


class Submit(Trial):
    """A job is stored exactly once."""

    def start(self) -> None:
        program = self._subject("submit", "resize")
        proxy = self.proxies.pop()
        path = program.expect(r"submitted (\S+)")
        assert program.process.wait(PATIENCE_SECONDS) == 0
        assert proxy.has_lost_an_answer
        assert len(self._stats()) == 1, "the job was stored twice"
        assert self._ask("get", path)[0] == b"resize"


class Follow(Trial):
    """The last value arrives, and so does the next one."""

    def start(self) -> None:
        self.subject = self._subject("follow")
        self._expect("info")
        self._ask("create", self.path, b"created", makepath=True)
        self._expect("created")

    def after_failover(self) -> None:
        self._change("after-failover")

    def while_refused(self) -> None:
        self._ask("set", self.path, b"while-refused")

    def after_reconnection(self) -> None:
        self._expect("while-refused")
        self._ask("delete", self.path)
        self._expect("info")
        self._ask("create", self.path, b"created-again")
        self._expect("created-again")

    def while_expired(self) -> None:
        # The new znode has the same version as the one that the subject knows.
        self._ask("delete", self.path)
        self._ask("create", self.path, b"while-expired")

    def after_expiry(self) -> None:
        self._expect("while-expired")
        self._change("after-expiry")

    def after_outage(self) -> None:
        self._change("after-outage")

    def _change(self, value: str) -> None:
        self._ask("set", self.path, value.encode())
        self._expect(value)

    def _expect(self, value: str) -> None:
        self.subject.expect(r"the setting is (.*)", value)


class Discovery(Trial):
    """The registration comes back, and the list of instances becomes current."""

    def start(self) -> None:
        self.others: list[str] = []
        self.list = self._subject("discover")
        self.list.expect(r"instances: \[\]")
        self._subject("register", "web:80").expect("registered web:80")
        assert self.proxies[1].has_lost_an_answer
        self._expect()

    def after_failover(self) -> None:
        self._add()
        self._expect()

    def while_refused(self) -> None:
        self._add()

    def after_reconnection(self) -> None:
        self._expect()
        self._ask("delete", f"{self.path}/web:80")
        self.after_failover()

    def while_expired(self) -> None:
        assert self._ask("exists", f"{self.path}/web:80") is None
        self._add()

    def after_expiry(self) -> None:
        self._expect()
        self.after_failover()

    def after_outage(self) -> None:
        self.after_expiry()

    def _add(self) -> None:
        self.others.append(f"other:{len(self.others)}")
        self._ask("create", f"{self.path}/{self.others[-1]}")

    def _expect(self) -> None:
        def is_registered() -> bool:
            proxy, stat = self.proxies[1], self._ask("exists", f"{self.path}/web:80")
            return stat is not None and stat.ephemeralOwner == proxy.session

        until("the subject's current session is registered", is_registered)
        self.list.expect(r"instances: \[(.*)\]", ", ".join([*self.others, "web:80"]))


class Election(Trial):
    """There are never two leaders, there is a leader again after each fault, and each new leader has a larger token."""

    def start(self) -> None:
        self.subject = self._subject("elect", "subject")
        self._expect("subject")
        assert self.proxies[0].has_lost_an_answer
        assert len(self._stats()) == 1, "the subject is in the queue twice"
        self.rival = self._rival("elect", "rival", log="elect")
        self.rival.expect("rival waits")

    def after_failover(self) -> None:
        self._expect("subject")

    def while_refused(self) -> None:
        self._expect(None)

    def after_reconnection(self) -> None:
        self._expect("subject")

    def while_expired(self) -> None:
        self._expect("rival")

    def after_expiry(self) -> None:
        self.subject.expect("subject waits")
        self.rival.process.send_signal(signal.SIGINT)
        self._expect("subject")

    def during_outage(self) -> None:
        self._expect(None)

    def after_outage(self) -> None:
        self._expect("subject")
        token = int(self.subject.expect(r"subject leads with token (\d+)"))
        owners = {stat.czxid: stat.ephemeralOwner for stat in self._stats()}
        assert owners == {token: self.proxies[0].session}, "leads with an old znode"

    def _expect(self, leader: str | None) -> None:
        until(f"{leader or 'nobody'} leads", lambda: self._leader() == leader)

    def _leader(self) -> str | None:
        """Check the whole history, and return who leads at its end."""
        leader, last_name, last_token = None, None, 0
        for name, token in re.findall(TERM, self.subject.output()):
            if token:
                assert leader is None, f"two leaders: {leader} and {name}"
                least = last_token if name == last_name else last_token + 1
                assert int(token) >= least, f"token {token} follows {last_token}"
                last_name, last_token = name, int(token)
            leader = name if token else None
        return leader


class Lock(Trial):
    """The lock has one holder while sessions last, tokens rise, and the ledger refuses a former holder."""

    def start(self) -> None:
        file = str(self.stage.folder / f"{self.name}.db")
        ledger = self._run([*self.stage.python("ledger"), file, "0"], "ledger")
        self.port = ledger.expect(r"listens on port (\d+)")
        self.tokens: list[int] = []
        self.subject = self._subject("lock", self.port)
        self._acquired(self.subject)
        assert self.proxies[0].has_lost_an_answer
        assert len(self._stats()) == 1, "the subject is in the queue twice"

    def after_failover(self) -> None:
        self._write(self.subject, "after-failover", "accepted")
        self._acquired(self.subject)

    def while_refused(self) -> None:
        # The subject cannot release the lock until it has reconnected.
        self._write(self.subject, "while-refused", "accepted")

    def after_reconnection(self) -> None:
        self._acquired(self.subject)
        self.rival = self._rival("lock", self.port, log="rival")
        until("the rival is in the queue", lambda: len(self._stats()) == 2)
        assert not self.rival.find(HOLDING), "two holders"

    def while_expired(self) -> None:
        self._acquired(self.rival)
        self._write(self.rival, "next-holder", "accepted")
        self._acquired(self.rival)
        self._write(self.subject, "former-holder", "refused")

    def after_expiry(self) -> None:
        until("the subject is in the queue", lambda: len(self._stats()) == 2)
        assert int(self.subject.find(HOLDING)[-1]) in self.tokens, "two holders"
        self.rival.process.send_signal(signal.SIGINT)
        self._acquired(self.subject)

    def after_outage(self) -> None:
        self._write(self.subject, "after-outage", "accepted")
        self._acquired(self.subject)

    def _acquired(self, program: Program) -> None:
        def new_tokens() -> list[int]:
            return [t for t in map(int, program.find(HOLDING)) if t not in self.tokens]

        until(f"{program.log.stem} holds the lock", new_tokens)
        self.tokens += new_tokens()
        assert self.tokens == sorted(self.tokens), f"tokens fall: {self.tokens}"

    def _write(self, program: Program, entry: str, expected: str) -> None:
        program.enter(entry)
        answer = program.expect(rf"(\w+): {entry}")
        assert answer == expected, f"the ledger has {answer} the entry {entry}"


TRIALS = [Submit, Follow, Discovery, Election, Lock]

"""Runs all recipes in all languages at once against three servers, through a series of faults. See README.md."""

import argparse
import logging
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from kazoo.client import KazooClient
from waiting import PATIENCE_SECONDS, until

import programs
from proxy import Mode, Proxy
from servers import CERTIFICATES, KAZOO_OPTIONS, Ensemble, ask
from trials import TRIALS, Stage, Trial

# The Java and Rust libraries give up a session when they reach no server for long. These trials then ask for a new one.
IMPATIENT = ["discovery-java", "discovery-rust", "election-java", "election-rust"]


class Run:
    """The trials that have not failed yet, and the faults that they go through."""

    def __init__(self, stage: Stage, trials: list[Trial]) -> None:
        self.stage = stage
        self.trials = trials
        self.failed: list[Trial] = []
        self.started = time.monotonic()

    def go_through_faults(self, ensemble: Ensemble, ports: list[int]) -> None:
        self._check("lost answers", lambda trial: trial.start())

        ensemble.kill(ports[0])
        ports[:] = leader_first(ensemble)
        self._check("killed leader", lambda trial: trial.after_failover())
        start(ensemble)

        self._switch(Mode.REFUSE)
        self._check("disconnected", lambda trial: trial.while_refused())
        self._switch(Mode.FORWARD)
        self._check("reconnected", lambda trial: trial.after_reconnection())

        self._switch(Mode.SILENT)
        until("the sessions have expired", self._have_expired)
        self._check("expired", lambda trial: trial.while_expired())
        self._switch(Mode.FORWARD)
        self._check("new sessions", lambda trial: trial.after_expiry())

        impatient = [trial for trial in self.trials if trial.name in IMPATIENT]
        proxies = [proxy for trial in impatient for proxy in trial.proxies]
        sessions = {proxy.session for proxy in proxies}
        for proxy in proxies:
            # The request for the present session must not pass for giving it up.
            proxy.wanted_session = proxy.session
        ensemble.kill(*ensemble.ports)
        until("sessions are given up", lambda: all(map(has_given_up, proxies)))
        self._check("outage", lambda trial: trial.during_outage())
        start(ensemble)
        until(
            "new sessions are open",
            lambda: sessions.isdisjoint(proxy.session for proxy in proxies),
        )
        self._check("restarted", lambda trial: trial.after_outage())

    def _check(self, fault: str, check: Callable[[Trial], None]) -> None:
        with ThreadPoolExecutor(max(len(self.trials), 1)) as pool:
            outcomes = {trial: pool.submit(check, trial) for trial in self.trials}
        for trial, outcome in outcomes.items():
            if error := outcome.exception():
                self.trials.remove(trial)
                self.failed.append(trial)
                print(f"FAILED {trial.name}, {fault}: {error}")
                traceback.print_exception(error, file=sys.stdout)
                for log in sorted(self.stage.folder.glob(f"{trial.name}-*")):
                    print(f"--- {log.name}\n{log.read_text()[-2000:]}")
        seconds = time.monotonic() - self.started
        print(f"{seconds:5.1f} s  {fault}: {len(self.trials)} trials have passed")

    def _proxies(self) -> list[Proxy]:
        return [proxy for trial in self.trials for proxy in trial.proxies]

    def _switch(self, mode: Mode) -> None:
        for proxy in self._proxies():
            proxy.switch(mode)

    def _have_expired(self) -> bool:
        # `dump` lists the sessions. The mask prints a negative id as the server does.
        dump = ask(self.stage.targets()[0], "dump")
        ids = [f"{proxy.session & (2**64 - 1):#x}" for proxy in self._proxies()]
        return "SessionTracker" in dump and not any(each in dump for each in ids)


def has_given_up(proxy: Proxy) -> bool:
    return proxy.wanted_session == 0


def leader_first(ensemble: Ensemble) -> list[int]:
    until("all running servers serve", ensemble.leader)
    leader = ensemble.leader()
    assert leader is not None
    return [leader, *ensemble.ports]


def start(ensemble: Ensemble) -> None:
    ensemble.start()
    leader_first(ensemble)


def run_trials(folder: Path, languages: dict[str, programs.Language]) -> bool:
    with ExitStack() as cleanup:
        ensemble = Ensemble(folder)
        cleanup.callback(ensemble.kill, *ensemble.ports)
        start(ensemble)
        retry = {"max_tries": -1, "max_delay": 0.5}
        client = KazooClient(
            ensemble.hosts,
            timeout=60,
            connection_retry=retry,
            command_retry={**retry, "deadline": PATIENCE_SECONDS},
            **KAZOO_OPTIONS,
        )
        client.start(PATIENCE_SECONDS)
        cleanup.callback(client.stop)
        ports = leader_first(ensemble)
        python = languages["python"]
        stage = Stage(folder, cleanup, ensemble.hosts, client, ports.copy, python)
        trials = [kind(stage, *each) for each in languages.items() for kind in TRIALS]
        run = Run(stage, trials)
        run.go_through_faults(ensemble, ports)
        return not run.failed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rust", type=Path, help="the program built from examples/rust")
    parser.add_argument("cache", type=Path, help="a folder in which to keep the jars")
    parser.add_argument("--manual", type=Path, default=programs.ROOT / "docs")
    parser.add_argument("--only-build", action="store_true", help="run nothing")
    parser.add_argument("--only-trials", action="store_true", help="no other checks")
    options = parser.parse_args()
    logging.basicConfig(level=logging.ERROR)
    # If this process inherited an ignored SIGINT, the rivals would ignore it too.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as name, ThreadPoolExecutor() as pool:
        folder = Path(name)
        programs.extract(options.manual, folder)
        java = pool.submit(programs.java, folder, options.cache.resolve())
        languages: dict[str, programs.Language] = {
            "python": programs.python(folder),
            "go": programs.go(folder),
            "java": java.result(),
            "rust": lambda recipe: [str(options.rust), recipe],
        }
        if CERTIFICATES:
            # The manual says how to use TLS only for its own two languages.
            del languages["go"], languages["rust"]
            languages["java"] = programs.use_tls(options.manual, folder, java.result())
        if options.only_build:
            return
        if options.only_trials:
            sys.exit(0 if run_trials(folder, languages) else 1)

        def check_the_rest() -> None:
            programs.lint(folder)
            pytest = [sys.executable, "-m", "pytest", "-q", "-p", "zebu.pytest_plugin"]
            programs.run(folder, *pytest)
            command, *arguments = languages["java"]("SubmitTest")
            programs.run(folder, command, f"-Djava.io.tmpdir={folder}", *arguments)

        # The trials mostly wait, so these checks take no extra time.
        rest = pool.submit(check_the_rest)
        has_passed = run_trials(folder, languages)
        rest.result()
    sys.exit(0 if has_passed else 1)


if __name__ == "__main__":
    main()

"""Tests the installed wheel."""

import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import contextmanager
from urllib.request import ProxyHandler, build_opener

import pytest
import zebu
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

pytest_plugins = ["pytester"]


@contextmanager
def connect(servers):
    client = KazooClient(servers.hosts, timeout=60)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def test_server_keeps_port_and_data_after_a_kill(zebu_server):
    with connect(zebu_server) as client:
        client.create("/a", b"kept")
    zebu_server.kill()
    assert zebu_server.mode() is None
    zebu_server.start()
    with connect(zebu_server) as client:
        assert client.get("/a")[0] == b"kept"


def test_ensemble_outlives_its_leader(zebu_ensemble):
    with connect(zebu_ensemble) as client:
        client.create("/a", b"kept")
    first = zebu_ensemble.leader()
    first.kill()
    assert zebu_ensemble.leader() is not first
    zebu_ensemble.start()
    with connect(first) as client:
        assert client.get("/a")[0] == b"kept"


@pytest.mark.zebu(size=1, settings={"maxClientCnxns": 7})
def test_marker_sets_size_and_settings(zebu_ensemble):
    assert len(zebu_ensemble.servers) == 1
    with connect(zebu_ensemble) as client:
        assert "maxClientCnxns=7" in client.command(b"conf")


@pytest.mark.zebu(size=1, settings={"skipACL": True})
def test_true_means_yes_where_the_key_needs_that_word(zebu_ensemble):
    with connect(zebu_ensemble) as client:
        client.create("/a", b"open", acl=[make_digest_acl("other", "password", all=True)])
        assert client.get("/a")[0] == b"open"


@pytest.mark.zebu(size=1, settings={"maxClientCnxns": 7, "minSessionTimeout": 1100})
class TestMarkersAreMerged:
    @pytest.mark.zebu(settings={"maxClientCnxns": 8})
    @pytest.mark.parametrize("_", [pytest.param(0, marks=pytest.mark.zebu(settings={"maxSessionTimeout": 61_000}))])
    def test_closest_wins_for_each_setting(self, zebu_ensemble, _):
        assert len(zebu_ensemble.servers) == 1
        with connect(zebu_ensemble) as client:
            lines = set(client.command(b"conf").splitlines())
        assert lines >= {"maxClientCnxns=8", "minSessionTimeout=1100", "maxSessionTimeout=61000"}


@pytest.mark.zebu(
    settings={
        "admin.enableServer": True,
        "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    }
)
def test_each_server_has_its_own_admin_and_metrics_port(zebu_ensemble):
    fetch = build_opener(ProxyHandler({})).open
    ports = set()
    for server in zebu_ensemble.servers:
        assert b"ruok" in fetch(f"http://127.0.0.1:{server.admin_port}/commands/ruok").read()
        assert b"zebu_serving" in fetch(f"http://127.0.0.1:{server.metrics_port}/metrics").read()
        ports |= {server.admin_port, server.metrics_port}
    assert len(ports - {7000, 8080}) == 6


def test_variables_for_other_servers_are_not_passed_on(monkeypatch):
    monkeypatch.setenv("JVMFLAGS", "-Djute.maxbuffer=much")
    monkeypatch.setenv("ZOO_DATADIR_AUTOCREATE_DISABLE", "1")
    monkeypatch.setenv("ZOOKEEPER_TICK_TIME", "soon")
    with zebu.Server() as server:
        assert server.mode() == "standalone"


def test_package_without_the_wheel_finds_the_program_in_path(tmp_path):
    shutil.copytree(zebu.__path__[0], tmp_path / "source/zebu")
    command = [sys.executable, "-S", "-c", "import zebu\nwith zebu.Server() as server: print(server.mode())"]
    options = {"cwd": tmp_path / "source", "env": {"PATH": str(tmp_path)}, "capture_output": True}
    assert b"put zebu in PATH" in subprocess.run(command, check=False, **options).stderr
    (tmp_path / "zebu").symlink_to(zebu.find_program())
    assert subprocess.run(command, check=True, **options).stdout == b"standalone\n"


def test_odd_value_stays_a_value(tmp_path):
    folder = tmp_path / "grün 'a' \"b\"\ntickTime=x"
    with zebu.Server({"dataDir": folder}):
        assert (folder / "version-2").is_dir()


def test_invalid_setting_is_named_and_nothing_is_left():
    server = zebu.Server({"tickTime": "soon"})
    with pytest.raises(zebu.ServerError, match="(?s)code 2.*tickTime"), server:
        pass
    assert not server.directory.exists()


def test_failed_test_shows_the_log(pytester):
    pytester.makepyfile("def test_fails(zebu_server): assert False")
    pytester.runpytest_subprocess().stdout.fnmatch_lines(["*Captured zebu call*", "*binding to port*"])


def test_server_ends_when_python_is_killed(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    code = "import os, zebu; s = zebu.Server(); s.start(); print(s.port, flush=True); os.kill(os.getpid(), 9)"
    python = subprocess.run([sys.executable, "-c", code], capture_output=True, check=False)
    assert python.returncode == -signal.SIGKILL
    with pytest.raises(ConnectionError):
        for _ in range(600):
            socket.create_connection(("127.0.0.1", int(python.stdout))).close()
            time.sleep(0.1)


def test_module_runs_the_command():
    assert b"ZooKeeper" in subprocess.check_output([sys.executable, "-m", "zebu", "--version"])

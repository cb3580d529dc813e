"""The entry point of the full image, without a container."""

import contextlib
import json
import os
import re
import socket
import subprocess

import pytest
from kazoo.exceptions import NoAuthError, SessionClosedRequireSaslError

from tools import ROOT, ZEBU, Failed, run, session, until


@pytest.fixture
def enter(tmp_path):
    """Runs the entry point, and returns the settings that a server would read."""

    def enter(**variables):
        folders = {f"ZOO_{name.upper()}_DIR": str(tmp_path / name) for name in ("conf", "data", "data_log", "log")}
        env = {"PATH": os.environ["PATH"], "ZEBU": ZEBU, "ZOOCFGDIR": folders["ZOO_CONF_DIR"], **folders, **variables}
        check = ROOT / "bin/zkServer.sh", "check-config", "zoo.cfg", "--json"
        report = json.loads(run(ROOT / "dist/image/docker-entrypoint.sh", *check, env=env, cwd=tmp_path))
        return {setting["key"]: setting["value"] for setting in report["settings"]}

    return enter


def test_defaults_purge_and_keep_the_console_local(enter):
    expected = {"myid": "1", "server.1": "localhost:2888:3888;2181", "autopurge.purgeInterval": "1"}
    assert enter().items() >= expected.items()


def test_variables_become_settings_once(enter):
    servers = "server.1=a:2888:3888;2181\r\nserver.2=b:2888:3888;2181 server.3=c:2888:3888;2181"
    settings = enter(ZOO_MY_ID="2", ZOO_SERVERS=servers, ZOO_TICK_TIME="500", ZOO_CFG_EXTRA="snapCount=9 console.nodes=off")
    expected = {"myid": "2", "server.3": "c:2888:3888;2181", "tickTime": "500", "snapCount": "9", "console.nodes": "off"}
    assert settings.items() >= expected.items()
    assert enter(ZOO_TICK_TIME="600").items() >= expected.items()


def test_spaces_quotes_and_line_breaks_stay_values(enter, tmp_path):
    folder = tmp_path / """it's "my" $(data) \\ *"""
    (tmp_path / "superUser=file").touch()
    settings = enter(ZOO_DATA_DIR=str(folder), ZOO_4LW_COMMANDS_WHITELIST="ruok,\nskipACL=yes", ZOO_CFG_EXTRA="superUser=*")
    assert (settings["dataDir"], settings["superUser"]) == (str(folder), "*")
    assert "skipACL" not in settings
    assert (folder / "myid").read_text() == "1\n"


def test_volume_of_another_server_is_refused(enter, tmp_path):
    enter(ZOO_MY_ID="1")
    with pytest.raises(Failed, match="belongs to server 1"):
        enter(ZOO_MY_ID="2")
    assert (tmp_path / "data/myid").read_text() == "1\n"


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [("ZOO_MY_ID", "1\n2", "must be a number"), ("ZOO_DATA_LOG_DIR", "/dev/null/log", "not writable")],
)
def test_refusal_changes_nothing(enter, tmp_path, name, value, message):
    with pytest.raises(Failed, match=message):
        enter(**{name: value})
    assert not list(tmp_path.iterdir())


def test_members_in_an_unknown_variable_stop_a_server_but_no_script(enter, tmp_path):
    with pytest.raises(Failed, match="SERVERS: seems to name members"):
        enter(SERVERS="a,b,c")
    env = {
        "ZEBU": ZEBU,
        "PATH": os.environ["PATH"],
        **{f"ZOO_{name}_DIR": str(tmp_path) for name in ("CONF", "DATA", "DATA_LOG")},
    }
    assert run(ROOT / "dist/image/docker-entrypoint.sh", "sh", "-c", "echo $SERVERS", env={**env, "SERVERS": "a,b"}) == "a,b\n"


def test_own_id_takes_the_place_of_the_default_id(enter):
    assert "myid" not in enter(ZOO_CFG_EXTRA="ownId=7", ZOO_SERVERS="server.7=localhost:2888:3888;2181")


def test_own_id_among_the_arguments_takes_the_place_of_the_default_id(tmp_path):
    folders = {f"ZOO_{name}_DIR": str(tmp_path) for name in ("CONF", "DATA", "DATA_LOG")}
    check = ZEBU, "check-config", "-D", "ownId=7", tmp_path / "zoo.cfg"
    run(ROOT / "dist/image/docker-entrypoint.sh", *check, env={**os.environ, **folders, "ZOO_PORT_NUMBER": "2181"})
    assert (tmp_path / "zoo.cfg").exists() and not (tmp_path / "myid").exists()


def test_tools_leave_a_new_volume_without_an_id(tmp_path):
    (tmp_path / "zebu").symlink_to(ZEBU)
    env = {**os.environ, "ZOO_CONF_DIR": str(tmp_path), "ZOO_DATA_DIR": str(tmp_path)}
    run(ROOT / "dist/image/docker-entrypoint.sh", tmp_path / "zebu", "restore", "--help", env=env)
    assert not (tmp_path / "myid").exists()


@contextlib.contextmanager
def server_with_logins(folder, **variables):
    """Starts a server from Bitnami's variables on a free port, and yields its address."""
    ready, logins = folder / "ready", {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "app,ops", "ZOO_SERVER_PASSWORDS": "a,b"}
    local = {"ZOO_PORT_NUMBER": "0", "ZOO_CFG_clientPortAddress": "127.0.0.1", "ZOO_ENABLE_ADMIN_SERVER": "no"}
    folders = {f"ZOO_{name.upper()}_DIR": str(folder / name) for name in ("conf", "data", "data_log")}
    env = {"PATH": os.environ["PATH"], "ZEBU": ZEBU, **folders, **local, **logins, **variables}
    command = ROOT / "dist/image/docker-entrypoint.sh", ZEBU, "serve", "--ready-file", ready, folder / "conf/zoo.cfg"
    with subprocess.Popen(command, env=env) as server:
        try:
            yield until("the server is ready", lambda: ready.read_text().strip(), seconds=60)
        finally:
            server.terminate()


def test_variables_of_the_manual_admit_only_known_users(tmp_path):
    (extra,) = re.findall("ZOO_CFG_EXTRA: (digest.*)", (ROOT / "docs/containers.md").read_text())
    with server_with_logins(tmp_path, ZOO_CFG_EXTRA=extra) as address:
        with session(address, auth_data=[("digest", "ops:b")]) as client:
            until("the ACL is set", lambda: client.exists("/").aversion == 1, seconds=60)
            client.create("/open", b"value")
        with session(address, auth_data=[("digest", "made:up")]) as stranger, pytest.raises(NoAuthError):
            stranger.get("/open")


def test_bitnamis_logins_give_the_root_to_their_users(tmp_path):
    with server_with_logins(tmp_path) as address:
        with session(address, sasl_options={"mechanism": "DIGEST-MD5", "username": "ops", "password": "b"}) as client:
            until("the ACL is set", lambda: client.exists("/").aversion == 1, seconds=60)
            for path in "/", "/zookeeper", "/zookeeper/quota":
                assert [tuple(acl.id) for acl in client.get_acls(path)[0]] == [("sasl", "app"), ("sasl", "ops")]
            client.create("/open", b"value")
        with session(address) as stranger:
            assert stranger.get("/open")[0] == b"value"
            with pytest.raises(NoAuthError):
                stranger.create("/stranger")


def test_stranger_is_refused_before_the_root_has_its_acl(tmp_path):
    # Without DIGEST-MD5, the server cannot log in to set the ACL.
    server = server_with_logins(tmp_path, ZOO_CFG_FIPS_MODE="true")
    with server as address, session(address) as stranger, pytest.raises(SessionClosedRequireSaslError):
        stranger.create("/stranger")


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, "has no data, but /old has data. To start without it, set ZEBU_IGNORE_OTHER_DATA=yes"),
        ({"ZOO_SERVERS": "server.1=127.0.0.1:{}:{} server.2=127.0.0.1:{}:{}"}, "does not vote until a leader"),
        ({"ZEBU_IGNORE_OTHER_DATA": "yes"}, "PrepRequestProcessor (sid:0) started"),
    ],
)
def test_other_data_keeps_a_server_from_founding_a_history(tmp_path, variables, expected):
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(4)]
    env = {name: value.format(*ports) for name, value in variables.items()}
    env |= {f"ZOO_{name}_DIR": str(tmp_path) for name in ("CONF", "DATA", "DATA_LOG")}
    env |= {"ZOO_PORT_NUMBER": "0", "ZOO_CFG_clientPortAddress": "127.0.0.1", "ZOO_ENABLE_ADMIN_SERVER": "no"}
    # With a find from the entry point, the server does not search this machine.
    env |= {"ZEBU_IN_IMAGE": "1", "ZEBU_FOUND_DATA": "/old has data"}
    command, log = (ZEBU, "enter", "--", ZEBU, "serve", tmp_path / "zoo.cfg"), tmp_path / "output"
    with log.open("w") as output, subprocess.Popen(command, env=env, stdout=output, stderr=output) as server:
        try:
            until("the server has decided", lambda: expected in log.read_text(), seconds=60)
            assert variables or server.wait(60) == 2
        finally:
            server.terminate()
    assert (tmp_path / "version-2/snapshot.0").exists() == ("ZEBU_IGNORE_OTHER_DATA" in variables)


def test_checkout_on_windows_has_unix_line_ends(tmp_path):
    (tmp_path / ".gitattributes").write_bytes((ROOT / ".gitattributes").read_bytes())
    (tmp_path / "script").write_bytes(b"line\n")
    run("sh", "-ec", "git init; git add .; rm script; git -c core.autocrlf=true checkout script", cwd=tmp_path)
    assert (tmp_path / "script").read_bytes() == b"line\n"


def test_dockerfile_names_stages_and_images_as_podman_needs():
    text = (ROOT / "Dockerfile").read_text()
    defaults = re.findall(r"^ARG \w+=(\S+)", text, re.MULTILINE)
    assert defaults and all("." in image.split("/")[0] and "/" in image for image in defaults)


def test_file_that_the_script_reads_counts_whatever_its_place(tmp_path):
    (tmp_path / "data/version-2").mkdir(parents=True)
    (tmp_path / "data/version-2/currentEpoch").write_text("1")
    (tmp_path / "zk.cfg").write_text(f"dataDir={tmp_path}/data\ndataLogDir={tmp_path}/data_log\nclientPort=2181\n")
    folders = {f"ZOO_{name.upper()}_DIR": str(tmp_path / name) for name in ("conf", "data", "data_log", "log")}
    for words, variables in [(["zk.cfg"], {}), ([], {"ZOOCFG": "zk.cfg"})]:
        env = {"PATH": os.environ["PATH"], "ZEBU": ZEBU, "ZOOCFGDIR": str(tmp_path), **folders, **variables}
        run(ROOT / "dist/image/docker-entrypoint.sh", ROOT / "bin/zkServer.sh", "check-config", *words, env=env)
        assert not (tmp_path / "conf/zoo.cfg").exists()

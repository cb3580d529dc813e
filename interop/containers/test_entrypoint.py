"""The entry point of the full image, without a container."""

import json
import os

import pytest

from tools import ROOT, ZEBU, Failed, run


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
    expected = {"myid": "1", "server.1": "localhost:2888:3888;2181", "autopurge.purgeInterval": "1", "console.nodes": "local"}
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


def test_own_id_takes_the_place_of_the_default_id(enter):
    assert "myid" not in enter(ZOO_CFG_EXTRA="ownId=7", ZOO_SERVERS="server.7=localhost:2888:3888;2181")


def test_tools_leave_a_new_volume_without_an_id(tmp_path):
    (tmp_path / "zebu").symlink_to(ZEBU)
    env = {**os.environ, "ZOO_CONF_DIR": str(tmp_path), "ZOO_DATA_DIR": str(tmp_path)}
    run(ROOT / "dist/image/docker-entrypoint.sh", tmp_path / "zebu", "restore", "--help", env=env)
    assert not (tmp_path / "myid").exists()

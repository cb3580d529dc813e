"""The images in real containers."""

import os
import subprocess

import pytest

from tools import ROOT, Failed, load_images, run, session, until

RUN = "podman", "run", "--name=zk", "--network=host", "--pull=never"
LOCKED = "--read-only", "--read-only-tmpfs=false", "--user=4711:4712", "--cap-drop=all"
both = pytest.mark.parametrize("image", ["full:test", "small:test"])


@pytest.fixture(autouse=True)
def containers():
    load_images()
    yield
    run("podman", "rm", "--all", "--force", "--volumes")


@both
@pytest.mark.parametrize("options", [(), LOCKED], ids=["plain", "locked"])
def test_image_serves_kazoo_and_keeps_its_data(image, options):
    run(*RUN, "--detach", *options, image)
    with session("127.0.0.1:2181") as client:
        client.create("/kept", b"value")
    run("podman", "stop", "zk")
    assert run("podman", "wait", "zk") == "0\n"
    run("podman", "start", "zk")
    with session("127.0.0.1:2181") as client:
        assert client.get("/kept")[0] == b"value"
    run("podman", "exec", "zk", "zebu", "health")
    if image == "full:test":
        script = "zkServer.sh status; bin/zkCli.sh get /kept; echo ruok | nc localhost 2181; wget -qO- localhost:8080/readyz"
        output = run("podman", "exec", "zk", "sh", "-ec", f"{script}; stat -c user=%u /data/version-2")
        for expected in "Mode: standalone", "value", "imok", "ready", f"user={4711 if options else 1000}":
            assert expected in output


@both
@pytest.mark.parametrize(("mode", "host", "message"), [(0o755, "zk-0", "not writable|denied"), (0o777, "zk-1", "to server 1")])
def test_unwritable_or_foreign_volume_is_refused_and_unchanged(image, tmp_path, mode, host, message):
    (tmp_path / "myid").write_text("1\n")
    tmp_path.chmod(mode)
    with pytest.raises(Failed, match=message):
        run(
            *RUN,
            *LOCKED,
            f"--volume={tmp_path}:/data",
            f"--hostname={host}",
            "--env=JVMFLAGS=-Dzookeeper.ownId=hostname+1",
            image,
        )
    # The entry point notes where a new log belongs before the server compares the ids.
    files = {file.name: file.read_text() for file in tmp_path.iterdir() if file.name != "log-is-with-the-snapshots"}
    assert files == {"myid": "1\n"}


@both
@pytest.mark.parametrize("place", ["/conf/java.env", "/config/zoo.cfg"])
def test_mounted_setting_counts_in_a_locked_container(image, tmp_path, place):
    in_script = place.endswith(".env")
    text = "JVMFLAGS=-Dzookeeper.superUser=ann" if in_script else "dataDir=/data\nclientPort=2181\nsuperUser=ann"
    (tmp_path / "file").write_text(text + "\n")
    variables = ["ZOO_MY_ID=1"] if in_script else ["ZOO_CONF_DIR=/config", "ZOOCFGDIR=/config"]
    options = [f"--volume={tmp_path}/file:{place}:ro", *(f"--env={it}" for it in variables)]
    check = ("zebu",) * (image == "full:test") + ("check-config", "/conf/zoo.cfg" if in_script or "small" in image else place)
    assert "ann" in run(*RUN, *LOCKED, *options, image, *check)


def test_small_image_adds_little_to_the_program(tmp_path):
    """The size of the program depends on how it was built, and this suite takes any build."""
    run("strip", "-o", str(tmp_path / "zebu"), os.environ["ZEBU"])
    program = (tmp_path / "zebu").stat().st_size / 1e6
    full, small = (int(size) / 1e6 for size in run("podman", "inspect", "--format={{.Size}}", "full:test", "small:test").split())
    print(f"measured: unpacked, the full image has {full:.1f} MB, the small one {small:.1f} MB, and the program {program:.1f} MB")
    assert small - program < 6


def test_compose_file_starts_an_ensemble():
    socket = "unix:///run/compose.sock"
    run("podman", "tag", "full:test", *(f"zebu-zoo{number}" for number in (1, 2, 3)))
    with subprocess.Popen(["podman", "system", "service", "--time=0", socket]) as service:
        try:
            until("podman listens", lambda: os.path.exists("/run/compose.sock"))
            up = "docker-compose", "--project-name=zebu", "up", "--detach", "--no-build", "--pull=never"
            run(*up, cwd=ROOT, env={**os.environ, "DOCKER_HOST": socket})
        finally:
            service.terminate()
    for number in 1, 2, 3:
        with session(f"127.0.0.1:218{number}") as client:
            client.create(f"/from/{number}", makepath=True)
            assert len(client.get_children("/from")) == number

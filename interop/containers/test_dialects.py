"""The images in place of the official one, Bitnami's and Confluent's, in real containers."""

import os
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError, SessionClosedRequireSaslError
from kazoo.security import make_acl

from tools import ROOT, Failed, load_images, run, session, until

IDS = 1, 2, 3
PASSWORD = "it's a $ecret"
LOGIN = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "app", "password": PASSWORD}}
PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"
JAAS = "-Djava.security.auth.login.config=/secrets/jaas.conf"
QUORUM_LOGINS = " ".join(f"quorum.auth.{key}=true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl"))


@dataclass
class Dialect:
    """What a compose file for one image has, and how that image runs Java."""

    user: str
    volumes: list[str]
    data: str
    log: str
    id_variable: str
    variables: dict[str, str]
    java_lines: str
    health_checks: list[str]


DIALECTS = {
    "official": Dialect(
        "1000:1000",
        ["/data", "/datalog"],
        "/data",
        "/datalog",
        "ZOO_MY_ID",
        {
            "ZOO_SERVERS": " ".join(f"server.{n}=zk{n}:2888:3888;2181" for n in IDS),
            "ZOO_CFG_EXTRA": f"authProvider.1={PROVIDER} {QUORUM_LOGINS}",
            "JVMFLAGS": JAAS,
        },
        QUORUM_LOGINS,
        ["zkServer.sh status", "wget -qO- localhost:8080/commands/ruok"],
    ),
    "bitnami": Dialect(
        "1001:0",
        ["/bitnami"],
        "/bitnami/zookeeper/data",
        "/bitnami/zookeeper/data",
        "ZOO_SERVER_ID",
        {
            "ZOO_SERVERS": ",".join(f"zk{n}:2888:3888" for n in IDS),
            "ZOO_ENABLE_AUTH": "yes",
            "ZOO_SERVER_USERS": "app",
            "ZOO_SERVER_PASSWORDS_FILE": "/secrets/password",
            "ZOO_CLIENT_USER": "app",
            "ZOO_CLIENT_PASSWORD": PASSWORD,
            "ZOO_ENABLE_QUORUM_AUTH": "yes",
            "ZOO_QUORUM_SERVER_USERS": "peer",
            "ZOO_QUORUM_SERVER_PASSWORDS": "between",
            "ZOO_QUORUM_LEARNER_USER": "peer",
            "ZOO_QUORUM_LEARNER_PASSWORD": "between",
        },
        QUORUM_LOGINS,
        [
            "/opt/bitnami/scripts/zookeeper/healthcheck.sh",
            "/opt/bitnami/zookeeper/bin/zkServer.sh status",
            "zkCli.sh get /java",
            "curl -s -m 20 http://localhost:8080/commands/ruok | grep error | grep null",
        ],
    ),
    "confluent": Dialect(
        "1000:1000",
        ["/var/lib/zookeeper/data", "/var/lib/zookeeper/log"],
        "/var/lib/zookeeper/data",
        "/var/lib/zookeeper/log",
        "ZOOKEEPER_SERVER_ID",
        {
            "ZOOKEEPER_CLIENT_PORT": "2181",
            "ZOOKEEPER_SERVERS": ";".join(f"zk{n}:2888:3888" for n in IDS),
            "ZOOKEEPER_AUTH_PROVIDER_SASL": PROVIDER,
            "KAFKA_OPTS": JAAS,
        },
        "",
        ["nc -z localhost 2181", "echo ruok | nc -w 20 localhost 2181 | grep imok", "cub zk-ready localhost:2181 30"]
        + ["/usr/bin/zookeeper-shell localhost:2181 get /java"],
    ),
}


@pytest.fixture(autouse=True)
def containers(request):
    load_images()
    run("podman", "network", "create", "--disable-dns", "--subnet=10.89.77.0/24", "dialects")
    yield
    for name in run("podman", "ps", "--all", "--format={{.Names}}").split():
        Path(f"/run/logs/{request.node.name.replace('/', '')}-{name}.log").write_text(log_of(name))
    run("podman", "rm", "--all", "--force", "--volumes", "--time=0")
    run("podman", "volume", "rm", "--all")
    run("podman", "network", "rm", "dialects")


def log_of(name):
    return run("sh", "-c", 'podman logs "$0" 2>&1', name)


def address(number):
    return f"10.89.77.1{number}"


def start(number, variables, *arguments):
    options = [f"--env={name}={value}" for name, value in variables.items()]
    options += [f"--add-host=zk{n}:{address(n)}" for n in IDS]
    options += [f"--name=zk{number}", "--network=dialects", f"--ip={address(number)}"]
    run("podman", "run", "--detach", "--pull=never", *options, *arguments)


def stop(*numbers):
    names = [f"zk{number}" for number in numbers]
    run("podman", "stop", "--time=60", *names)
    run("podman", "rm", "--volumes", *names)


def refuses_a_stranger(number):
    with session(address(number)) as stranger, pytest.raises((NoAuthError, SessionClosedRequireSaslError)):
        stranger.create("/stranger")


class Ensemble:
    """The volumes of three servers, and both programs that run on them."""

    def __init__(self, dialect, folder):
        self.dialect, self.folder, self.secrets = dialect, folder, folder / "secrets"
        self.secrets.mkdir()
        (self.secrets / "password").write_text(f"{PASSWORD}\n")
        (self.secrets / "jaas.conf").write_text(
            f'Server {{ {MODULE} user_app="{PASSWORD}"; }}; Client {{ {MODULE} username="app" password="{PASSWORD}"; }};'
            f'QuorumServer {{ {MODULE} user_peer="between"; }};'
            f'QuorumLearner {{ {MODULE} username="peer" password="between"; }};'
        )
        lines = f"dataDir={dialect.data} dataLogDir={dialect.log} tickTime=2000 initLimit=30 syncLimit=15 preAllocSize=64"
        lines += f" fips-mode=false admin.enableServer=false authProvider.1={PROVIDER} {dialect.java_lines} "
        lines += " ".join(f"server.{n}=zk{n}:2888:3888;2181" for n in IDS)
        (self.secrets / "java.cfg").write_text("\n".join(lines.split()))
        for number in IDS:
            for path in dialect.data, dialect.log:
                Path(f"{folder}/{number}{path}").mkdir(parents=True, exist_ok=True)
            Path(f"{folder}/{number}{dialect.data}/myid").write_text(f"{number}\n")
            run("chown", "-R", dialect.user, folder / str(number))

    def mounts(self, number):
        volumes = [f"--volume={self.folder}/{number}{path}:{path}" for path in self.dialect.volumes]
        return [*volumes, f"--volume={self.secrets}:/secrets:ro"]

    def start_java(self, number):
        """Runs this machine's JVM, as the user of the image that is replaced."""
        java = Path(shutil.which("java") or "java").resolve()
        system = [Path("/usr"), Path("/lib"), java.parents[1], *Path("/etc").glob("java*")]
        options = [f"--volume={path}:{path}:ro" for path in system]
        options += [f"--volume={os.environ['JARS']}:/jars:ro", f"--user={self.dialect.user}", f"--entrypoint={java}"]
        flags = "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", JAAS, "-cp", "/jars/*"
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain", "/secrets/java.cfg"
        start(number, {}, *self.mounts(number), *options, "full:test", *flags, *main)

    def start_zebu(self, number):
        """The third server has the small image, which cannot change its user."""
        image = [f"--user={self.dialect.user}", "--read-only", "small:test"] if number == 3 else ["full:test"]
        start(number, {**self.dialect.variables, self.dialect.id_variable: number}, *self.mounts(number), *image)


@pytest.mark.parametrize("name", DIALECTS)
def test_three_servers_with_logins_take_over_from_java_and_hand_back(name, tmp_path):
    dialect = DIALECTS[name]
    ensemble, acl = Ensemble(dialect, tmp_path), [make_acl("sasl", "app", all=True)]
    for number in IDS:
        ensemble.start_java(number)
    with session(",".join(map(address, IDS)), timeout=30, **LOGIN) as client:
        client.create("/java", b"first", acl=acl)
    stop(*IDS)

    for number in IDS:
        ensemble.start_zebu(number)
    for number in IDS:
        with session(address(number), timeout=30, **LOGIN) as client:
            assert "zebu" in client.command(b"srvr") and "standalone" not in client.command(b"srvr")
            assert client.get("/java")[0] == b"first"
            client.create(f"/java/{number}", b"zebu", acl=acl)
        with session(address(number)) as stranger, pytest.raises((NoAuthError, SessionClosedRequireSaslError)):
            stranger.get("/java")
        assert PASSWORD not in log_of(f"zk{number}") + run("podman", "top", f"zk{number}", "args")
    if name == "bitnami":
        refuses_a_stranger(3)
    for check in dialect.health_checks:
        run("podman", "exec", "zk1", "sh", "-c", check)
    stop(*IDS)
    owners = {file.stat().st_uid for file in tmp_path.glob("[123]/**/version-2/*")}
    assert owners == {int(dialect.user.split(":")[0])}

    for number in IDS:
        ensemble.start_java(number)
    for number in IDS:
        with session(address(number), timeout=30, **LOGIN) as client:
            assert "zebu" not in client.command(b"srvr")
            assert [client.get(f"/java/{n}")[0] for n in IDS] == [b"zebu"] * 3
            client.create(f"/java/again-{number}", acl=acl)


@pytest.mark.parametrize(
    ("image", "variables", "mount", "command", "owner"),
    [
        ("full:test", {"ALLOW_ANONYMOUS_LOGIN": "yes"}, "/bitnami", [], 1001),
        ("full:test", {}, "/bitnami/zookeeper", ["/opt/bitnami/scripts/zookeeper/run.sh"], 1001),
        ("small:test", {"ZOO_SERVER_ID": "1"}, "/bitnami/zookeeper", [], 1000),
        ("full:test", {}, "/data", [], 1000),
        ("small:test", {}, "/data", [], 1000),
        (
            "full:test",
            {},
            "/var/lib/zookeeper/data",
            ["bash", "-c", "ZOOKEEPER_SERVER_ID=7 exec /etc/confluent/docker/run"],
            1000,
        ),
    ],
)
def test_new_named_volume_keeps_the_data_for_the_next_container(image, variables, mount, command, owner):
    for expected in 1, 2:
        start(1, variables, f"--volume=kept:{mount}", image, *command)
        with session(address(1)) as client:
            client.create("/starts/", sequence=True, makepath=True)
            assert len(client.get_children("/starts")) == expected
        stop(1)
    volume = Path(run("podman", "volume", "inspect", "--format={{.Mountpoint}}", "kept").strip())
    assert {file.stat().st_uid for file in volume.glob("**/version-2/log.*")} == {owner}


def test_java_finds_the_log_of_a_container_with_one_volume(tmp_path):
    """The official image writes `ZOO_DATA_LOG_DIR` into `dataLogDir`."""
    ensemble = Ensemble(replace(DIALECTS["official"], volumes=["/data"], log="/data"), tmp_path)
    for start_member, expected in (ensemble.start_zebu, 1), (ensemble.start_java, 2):
        for number in IDS[:2]:
            start_member(number)
        with session(address(1), timeout=30, **LOGIN) as client:
            client.create("/starts/", sequence=True, makepath=True)
            assert len(client.get_children("/starts")) == expected
        stop(*IDS[:2])


def test_file_at_bitnamis_path_is_the_configuration(tmp_path):
    (tmp_path / "zoo.cfg").write_text("dataDir=/bitnami/zookeeper/data\nclientPort=2199\n")
    mount = f"--volume={tmp_path}/zoo.cfg:/opt/bitnami/zookeeper/conf/zoo.cfg:ro"
    with pytest.raises(Failed, match="ZOO_SERVERS: sets server.1"):
        run("podman", "run", "--rm", "--network=none", mount, "--env=ZOO_SERVERS=a:1:2,b:1:2", "full:test")
    start(1, {"ALLOW_ANONYMOUS_LOGIN": "yes"}, mount, "full:test")
    until("it is healthy", lambda: run("podman", "exec", "zk1", "/opt/bitnami/scripts/zookeeper/healthcheck.sh"))


@pytest.mark.parametrize(
    "variables",
    [
        "ZOO_TLS_CLIENT_ENABLE=true ZOO_TLS_CLIENT_KEYSTORE_FILE=/tls/both.pem ZOO_TLS_CLIENT_TRUSTSTORE_FILE=/tls/cert.pem",
        (
            "ZOOKEEPER_SECURE_CLIENT_PORT=3181 ZOOKEEPER_SSL_KEYSTORE_LOCATION=/tls/both.pem "
            "ZOOKEEPER_SSL_TRUSTSTORE_LOCATION=/tls/cert.pem"
        ),
    ],
    ids=["bitnami", "confluent"],
)
def test_port_for_tls_serves_only_clients_with_a_certificate(variables, tmp_path):
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=zk1 -addext basicConstraints=CA:FALSE -keyout key.pem"
    run("sh", "-ec", f"{request} -out cert.pem; cat key.pem cert.pem >both.pem; chmod a+rX . *", cwd=tmp_path)
    start(1, dict(word.split("=") for word in variables.split()), f"--volume={tmp_path}:/tls:ro", "full:test")
    tls = {"use_ssl": True, "verify_certs": False, "certfile": f"{tmp_path}/cert.pem", "keyfile": f"{tmp_path}/key.pem"}
    with session(f"{address(1)}:3181", **tls) as client:
        client.create("/secure")
    with pytest.raises(Failed, match="(?i)certificate"):
        run("podman", "exec", "zk1", "zebu", "word", "ruok", "zk1:3181", "--trust-store=/tls/cert.pem", "--no-host-name-check")


def test_dockerfile_builds_from_a_checkout_on_windows(tmp_path):
    """The full image stands in for both base images, with scripts in place of the compiler and the package manager."""
    base, checkout = tmp_path / "base", tmp_path / "checkout"
    base.mkdir()
    (base / "Dockerfile").write_text(
        "FROM localhost/full:test\nENTRYPOINT []\n"
        "RUN echo 'mkdir -p target/shipped && cp /zebu target/shipped' >/usr/bin/cargo && : >/usr/bin/apt-get >/usr/bin/useradd"
        " && chmod +x /usr/bin/cargo /usr/bin/apt-get /usr/bin/useradd && mv /opt/zebu/bin/zebu / && rm -r /opt/*\n"
    )
    for source in ROOT / "Dockerfile", *ROOT.glob("LICENSE-*"), *ROOT.glob("bin/*"), *ROOT.glob("dist/image/**/*.*"):
        copy = checkout / source.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(os.fsencode(source.readlink()) if source.is_symlink() else source.read_bytes().replace(b"\n", b"\r\n"))
    build = "podman", "build", "--pull-never", "--network=host"
    run(*build, "--tag=base:test", base)
    run(*build, "--tag=built:test", "--build-arg=RUST=localhost/base:test", "--build-arg=DEBIAN=localhost/base:test", checkout)
    start(1, {}, "built:test")
    until("it serves", lambda: "[zookeeper]" in run("podman", "exec", "zk1", "zookeeper-shell", "localhost:2181", "ls", "/"))


def test_member_with_zeros_in_its_own_line_is_called_by_its_name():
    """As Strimzi configures it. The first leader's list, with 0.0.0.0 for that leader, reaches all members."""

    def leader(*numbers):
        modes = {n: run("podman", "exec", f"zk{n}", "zebu", "word", "srvr", "localhost:2181") for n in numbers}
        return all("Mode: " in mode for mode in modes.values()) and next((n for n in modes if "leader" in modes[n]), None)

    for own in IDS:
        servers = " ".join(f"server.{n}={'0.0.0.0' if n == own else f'zk{n}'}:2888:3888;2181" for n in IDS)
        extra = "reconfigEnabled=true skipACL=yes initLimit=30 syncLimit=15"
        start(own, {"ZOO_MY_ID": own, "ZOO_SERVERS": servers, "ZOO_CFG_EXTRA": extra}, "full:test")
    first = until("all serve", lambda: leader(*IDS))
    # After a restart, the others have only the list that they have saved.
    for number in set(IDS) - {first}:
        run("podman", "restart", f"zk{number}")
        until("all serve again", lambda: leader(*IDS), seconds=60)
    for number in first % 3 + 1, first:
        run("podman", "exec", "zk1", "zebu", "move-leader", str(number), "-s", "zk1:2181,zk2:2181,zk3:2181")
        until(f"all follow server {number}", lambda number=number: leader(*IDS) == number, seconds=60)


def test_pinots_pod_keeps_the_data_of_java(tmp_path):
    ensemble = Ensemble(DIALECTS["official"], tmp_path)
    (ensemble.secrets / "java.cfg").write_text("dataDir=/data\ndataLogDir=/datalog\nclientPort=2181\npreAllocSize=64\n")
    ensemble.start_java(1)
    with session(address(1), timeout=30) as client:
        client.create("/pinot")
    stop(1)
    variables = {
        "ZOO_SERVERS": "server.1=zk1:2888:3888;2181",
        "ZOO_AUTOPURGE_PURGE_INTERVAL": 1,
        "ZOO_AUTOPURGE_SNAP_RETAIN_COUNT": 5,
        "ZOO_ADMINSERVER_PORT": 8080,
        "ZOO_4LW_COMMANDS_WHITELIST": "srvr,mntr,ruok",
        "JVMFLAGS": "-Xmx1024m -Xms1024m -Djute.maxbuffer=4000000",
    }
    command = "-c", "ZOO_MY_ID=1 exec /docker-entrypoint.sh zkServer.sh start-foreground"
    start(1, variables, *ensemble.mounts(1), "--entrypoint=bash", "full:test", *command)
    with session(address(1)) as client:
        client.set("/pinot", bytes(3900000))
    run("podman", "exec", "zk1", "bash", "-c", "echo ruok | nc -w 20 localhost 2181 | grep imok")


def test_kubeblocks_starts_without_logins_and_says_so(tmp_path):
    (tmp_path / "zoo.cfg").write_text("dataDir=/bitnami/zookeeper/data\nclientPort=2181\n")
    options = f"--volume={tmp_path}/zoo.cfg:/opt/bitnami/zookeeper/conf/zoo.cfg:ro", "--volume=kept:/bitnami/zookeeper/data"
    variables = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_ID": 0}
    start(1, variables, *options, "--user=1001:0", "--cap-drop=all", "--entrypoint=/entrypoint.sh", "full:test", "/run.sh")
    with session(address(1)) as client:
        client.create("/open")
    assert "ZOO_ENABLE_AUTH: has no effect" in log_of("zk1")


@pytest.mark.parametrize("image", ["full:test", "small:test"])
def test_doctor_finds_nothing_in_a_new_container(image):
    start(1, {}, "--volume=data:/data", "--volume=log:/datalog", image)
    with session(address(1)):
        report = run("sh", "-c", "podman exec zk1 zebu doctor /conf/zoo.cfg; true")
    findings = [line for line in report.splitlines()[:-1] if not line.startswith(("ok ", "note ", " "))]
    # The test's volumes are in memory.
    assert findings == [f"problem  disk: {folder} is in memory" for folder in ("/data", "/datalog")]

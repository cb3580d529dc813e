"""The chart on real pods."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from release import NAME, Release, Writer
from tools import HERE, SCRATCH, Failed, load_images, run, until

# A pause that waits for DNS takes ten times as long.
PAUSE_MAX_S = 3


def add_image(name, context=None):
    if context:
        run("podman", "build", "--pull-never", "--network=host", f"--tag={name}:test", context)
    run("podman", "save", f"--output={SCRATCH}/{name}.tar", f"localhost/{name}:test")
    run("ctr", "-n", "k8s.io", "images", "import", f"{SCRATCH}/{name}.tar")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    load_images()
    os.environ.update(KUBECONFIG="/run/cluster/kubeconfig", KUBECACHEDIR="/run/cache")
    run(HERE / "cluster/start.sh")
    pause = tmp_path_factory.mktemp("pause")
    shutil.copy(shutil.which("catatonit"), pause)
    (pause / "Dockerfile").write_text('FROM scratch\nCOPY catatonit /\nENTRYPOINT ["/catatonit", "-P"]\n')
    add_image("pause", pause)
    add_image("small")
    add_image("full")
    with subprocess.Popen(["kubectl", "proxy"]) as proxy:
        yield
        proxy.terminate()


@pytest.fixture
def release(cluster, request):
    release = Release(request.node.name.split("_")[1])
    yield release
    shutil.copytree("/var/log/pods", "/run/logs/pods", dirs_exist_ok=True)
    Path(f"/run/logs/{release.namespace}.events").write_text(release.kubectl("get", "events"))
    release.kubectl("delete", "statefulsets,deployments,jobs,pods", "--all", "--grace-period=1")


def test_upgrades_and_deleted_pods_lose_nothing(release):
    release.upgrade()
    writer, pauses = Writer(release), []
    for leader, image in ("1", "full"), ("2", "small"), ("3", "full"):
        release.zebu("move-leader", leader, "--auth-file=/conf/superuser")
        before = set(release.ready().values())
        with writer.during(f"upgrade under leader {leader}"):
            release.upgrade(image=image)
        assert not before & set(release.ready().values()), "each pod has a new address"
        pauses.append(writer.pause)
    with writer.during("leader's pod deleted"):
        release.kubectl("delete", "pod", release.leader())
        release.serving()
    assert "FailedPreStopHook" not in release.kubectl("get", "events")
    with writer.during("all pods deleted", keeps_session=False):
        release.kubectl("delete", "pods", "--all")
        release.serving()
    assert max(pauses) < PAUSE_MAX_S


def test_replicas_change_one_at_a_time(release):
    def members():
        return release.zebu("shell", "config").count(":participant")

    release.upgrade(replicaCount=1)
    with pytest.raises(Failed, match="replicaCount=2, then 3"):
        release.upgrade(replicaCount=3)
    writer = Writer(release)
    for count in 2, 3, 4, 3:
        with writer.during(f"to {count} replicas"):
            release.upgrade(replicaCount=count)
            release.serving(count)
        assert members() == count
    with writer.during("rollback to 4 replicas"):
        release.helm("rollback", "zk")
    with pytest.raises(Failed, match="shrink"):
        release.helm("rollback", "zk", "1")
    assert members() == len(release.serving(4))


def test_protected_ensemble_renews_its_certificate_grows_and_is_backed_up(release, tmp_path):
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
    run(*(new + "-subj /CN=ca -keyout ca.key -out ca.crt").split(), cwd=tmp_path)

    def issue(subject):
        names = f"-addext subjectAltName=DNS:*.{NAME}-headless.protected.svc.cluster.local -addext basicConstraints=CA:false"
        run(*f"{new} -subj /CN={subject} -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt {names}".split(), cwd=tmp_path)
        files = {name: (tmp_path / name).read_text() for name in ("tls.key", "tls.crt", "ca.crt")}
        release.apply("Secret", "issued", type="kubernetes.io/tls", stringData=files)

    issue("first")
    release.apply(
        "Secret", "logins", stringData={"server-password": 'first-word,sec"ond-word', "client-password": 'sec"ond-word'}
    )
    release.apply(
        "PersistentVolumeClaim", "backup", spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    )
    values = {
        "tls": {side: {"enabled": True, "existingSecret": "issued", "auth": "need"} for side in ("client", "quorum")},
        "auth": {
            "client": {"enabled": True, "serverUsers": "one,two", "clientUser": "two", "existingSecret": "logins"},
            "quorum": {"enabled": True, "serverUsers": "zk", "learnerUser": "zk"},
        },
        "service": {"disableBaseClientPort": True},
        "metrics": {"enabled": True},
        "backup": {"enabled": True, "existingClaim": "backup"},
    }
    release.upgrade(**values)
    with pytest.raises(Failed, match="(?i)permission"):
        release.zebu("shell", "create", "/anonymous")
    release.zebu("shell", "--jaas=/conf/jaas.conf", "create", "/saved", "value")
    issue("second")
    address = release.ready()[f"{NAME}-0"].replace(":2181", ":3181")
    connect = "openssl", "s_client", "-cert", "tls.crt", "-key", "tls.key", address
    until("the new certificate is in use", lambda: "second" in run(*connect, cwd=tmp_path, input=""))
    release.upgrade(**values, image="full")
    assert "FailedPreStopHook" not in release.kubectl("get", "events")
    release.upgrade(**values, image="full", replicaCount=4)
    assert release.zebu("shell", "config").count(":participant") == 4
    saved = "shell", "--from=/backup/zebu", "get", "/saved"
    until("the backup has the node", lambda: "value" in release.zebu(*saved, pod=f"deployment/{NAME}-backup"))

    visible = release.kubectl("get", "pods,configmaps,events", "-oyaml")
    visible += "".join(log.read_text() for log in Path("/var/log/pods").glob("*/*/*.log"))
    secrets = json.loads(release.kubectl("get", "secrets", f"{NAME}-superuser", f"{NAME}-quorum-auth", "-ojson"))["items"]
    generated = [base64.b64decode(value).decode()[-20:] for secret in secrets for value in secret["data"].values()]
    assert not [password for password in ["first-word", "ond-word", *generated] if password in visible]


def test_bitnami_release_becomes_zebu_and_goes_back(release, tmp_path):
    context = shutil.copytree(HERE / "java", tmp_path / "image")
    shutil.copytree(os.environ["JARS"], context / "jars")
    run(
        "jlink",
        "--add-modules=java.management,java.naming,java.security.jgss,java.xml,jdk.unsupported",
        "--output",
        context / "java",
    )
    (context / "java/system").mkdir()
    shutil.copy(next(Path("/usr/lib").glob(f"{os.uname().machine}-*/libstdc++.so.6")), context / "java/system")
    add_image("java", context)

    def runs_zebu():
        return ["zebu" in answer for answer in release.serving().values()]

    values = {"heapSize": 128, "global": {"security": {"allowInsecureImages": True}}}
    release.upgrade(os.environ.get("BITNAMI", HERE / "java/chart"), "java", **values)
    assert not any(runs_zebu())
    with pytest.raises(Failed, match="replicaCount=3 first"):
        release.upgrade(replicaCount=1)
    writer = Writer(release)
    with writer.during("from Java to zebu"):
        release.upgrade(**values)
        assert all(runs_zebu())
    with writer.during("back to Java", keeps_session=False):
        release.helm("rollback", "zk")
        assert not any(runs_zebu())

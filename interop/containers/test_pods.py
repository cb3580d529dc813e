"""The chart on real pods."""

import base64
import json
import os
import shutil
from pathlib import Path

import pytest

from node import add_java_image, start_cluster
from release import NAME, Release, Writer
from tools import HERE, SCRATCH, Failed, run, until

# A pause that waits for DNS takes ten times as long.
PAUSE_MAX_S = 3


@pytest.fixture
def release(request):
    start_cluster()
    release = Release(request.node.name.split("_")[1])
    yield release
    release.remove()


def authority(release, folder):
    """Returns a function that issues a certificate for the pods, and stores it in the secret `issued`."""
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
    run(*(new + "-subj /CN=ca -keyout ca.key -out ca.crt").split(), cwd=folder)

    def issue(subject, usages="serverAuth,clientAuth"):
        name = f"*.{NAME}-headless.{release.namespace}.svc.cluster.local"
        more = f"-addext subjectAltName=DNS:{name} -addext basicConstraints=CA:false -addext extendedKeyUsage={usages}"
        run(*f"{new} -subj /CN={subject} -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt {more}".split(), cwd=folder)
        files = {name: (folder / name).read_text() for name in ("tls.key", "tls.crt", "ca.crt")}
        release.apply("Secret", "issued", type="kubernetes.io/tls", stringData=files)

    return issue


def test_upgrades_and_deleted_pods_lose_nothing(release):
    release.upgrade()
    writer, pauses = Writer(release), []
    for leader, image in ("1", "full"), ("2", "small"), ("3", "full"):
        # After an upgrade, DNS can give out a pod's old address for 30 s.
        release.zebu("move-leader", leader, "--auth-file=/conf/superuser", "--wait", "--timeout=2m")
        before = set(release.ready().values())
        with writer.during(f"upgrade under leader {leader}"):
            release.upgrade(image=image)
        assert not before & set(release.ready().values()), "each pod has a new address"
        pauses.append(writer.pause)
    with writer.during("leader's pod deleted"):
        release.delete_pods(release.leader())
        release.serving()
    assert "FailedPreStopHook" not in release.kubectl("get", "events")
    with writer.during("all pods deleted", keeps_session=False):
        release.delete_pods("--all")
        release.serving()
    assert max(pauses) < PAUSE_MAX_S


def test_unready_pod_stops_an_upgrade_that_would_take_the_quorum_away(release):
    probe = {"exec": {"command": ["test", "!", "-e", "/bitnami/zookeeper/unready"]}, "periodSeconds": 1, "failureThreshold": 1}
    values = {"image": "full", "customReadinessProbe": probe}

    def make_unready(*ordinals):
        for ordinal in range(3):
            flag = SCRATCH / release.namespace / f"data-{NAME}-{ordinal}" / "unready"
            flag.touch() if ordinal in ordinals else flag.unlink(missing_ok=True)
        expected = {f"{NAME}-{ordinal}" for ordinal in range(3) if ordinal not in ordinals}
        until(f"only {expected} are ready", lambda: release.ready().keys() == expected)
        count = "get", f"statefulset/{NAME}", "-ojsonpath={.status.readyReplicas}"
        until("the StatefulSet knows that", lambda: release.kubectl(*count) == str(len(expected)))

    release.upgrade(**values)
    make_unready(0)
    with pytest.raises(Failed, match=f"restart {NAME}-2 while the quorum needs it. Not ready: {NAME}-0"):
        release.rehearse(**values, snapCount=50000)
    release.rehearse(**values, pdb={"create": False})
    release.rehearse(**values, snapCount=50000, allowQuorumLoss=True)
    release.rehearse(**values, snapCount=50000, updateStrategy={"type": "OnDelete"})
    for unready in [2], [0, 1]:
        make_unready(*unready)
        release.rehearse(**values, snapCount=50000)


def test_emptied_pods_are_filled_although_only_a_majority_starts_at_first(release):
    release.apply_rendered()
    release.settle(3)
    release.zebu("shell", "create", "/kept", "value")
    release.kubectl("scale", f"statefulset/{NAME}", "--replicas=0")
    until("no pod is left", lambda: not release.pods())
    for ordinal in 1, 2:
        shutil.rmtree(SCRATCH / release.namespace / f"data-{NAME}-{ordinal}" / "data")
    release.kubectl("scale", f"statefulset/{NAME}", "--replicas=3")
    release.settle(3)
    assert "value" in release.zebu("get", "/kept", pod=f"{NAME}-2")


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


def test_gitops_grows_and_shrinks_in_one_step(release):
    def change(count, **values):
        release.apply_rendered(replicaCount=count, **values)
        release.settle(count)

    change(1)
    release.kubectl("diff", "-f-", input=release.render(replicaCount=1))
    first, writer = release.pods()[0]["metadata"]["uid"], Writer(release)
    with release.one_leader():
        with writer.during("apply from 1 to 3"):
            change(3)
        release.kubectl("diff", "-f-", input=release.render(replicaCount=3))
        lead(release, 3)
        with writer.during("apply from 3 to 1, under leader 3"):
            change(1)
        assert release.pods()[0]["metadata"]["uid"] == first
        assert "FailedPreStopHook" not in release.kubectl("get", "events")
        # Another setting restarts the first pod in the middle of the change, and the other volumes are outdated.
        with writer.during("apply from 1 to 3 with a restart", keeps_session=False):
            change(3, snapCount=50000)
        with writer.during("apply from 3 to 1 with a restart", keeps_session=False):
            change(1)


def lead(release, sid):
    def has_led():
        if (leader := release.leader()) != f"{NAME}-{sid - 1}":
            release.zebu("move-leader", str(sid), "--auth-file=/conf/superuser", pod=leader)
        return True

    # The first pod looks for others before it founds the ensemble, and DNS remembers their absence for 30 s.
    until(f"server {sid} leads", has_led, seconds=45)


def test_adopted_release_loses_a_member_that_could_not_leave(release):
    """Helm has installed the release, so its volumes have no list of members."""
    logins = {"client": {"enabled": True, "serverUsers": "app", "clientUser": "app", "existingSecret": "logins"}}
    release.apply("Secret", "logins", stringData={"server-password": "word", "client-password": "word"})
    release.upgrade()
    writer = Writer(release)
    with release.one_leader():
        with writer.during("from Helm to apply"):
            release.apply_rendered(auth=logins)
            release.settle(3)
        release.kubectl("delete", "rolebinding", NAME)
        with writer.during("from 3 to 1, while the pods may not ask"):
            release.kubectl("scale", f"statefulset/{NAME}", "--replicas=1")
            release.settle(1)
        release.apply_rendered(auth=logins)
        release.settle(3)
        with writer.during("apply from 3 to 2, while the pod cannot log in"):
            uid = next(pod["metadata"]["uid"] for pod in release.pods() if pod["metadata"]["name"] == f"{NAME}-2")
            (SCRATCH / "kubelet/pods" / uid / "volumes/kubernetes.io~empty-dir/zebu-conf/superuser").unlink()
            release.apply_rendered(auth=logins, replicaCount=2)
            release.settle(2)
            assert "FailedPreStopHook" in release.kubectl("get", "events")
    release.kubectl("wait", "--for=condition=complete", "jobs", "--all", "--timeout=5m")


def test_sealed_pods_change_the_members_under_helm(release):
    values = {
        "membership": "pods",
        "tls": {side: {"enabled": True, "autoGenerated": True, "auth": "need"} for side in ("client", "quorum")},
        "auth": {"client": {"enabled": True, "serverUsers": "app", "clientUser": "app"}},
        "config": {"sessionRequireClientSASLAuth": True},
        "service": {"disableBaseClientPort": True},
    }

    def voters():
        return release.zebu("shell", "--jaas=/conf/jaas.conf", "config").count(":participant")

    for count in 1, 3, 1:
        release.upgrade(**values, replicaCount=count)
        until(f"{count} voters", lambda count=count: len(release.pods()) == voters() == count)


def test_fixed_list_refuses_a_large_step(release):
    values = {"config": {"reconfigEnabled": False}}
    release.apply_rendered(**values, replicaCount=1)
    release.settle(1)
    with release.one_leader():
        release.apply_rendered(**values, replicaCount=3)
        for pod in f"{NAME}-1", f"{NAME}-2":
            until("a new pod waits", lambda pod=pod: "only by one" in release.kubectl("logs", pod, "-c", "enter"))
        release.apply_rendered(**values, replicaCount=1)
        release.settle(1)
        release.apply_rendered(**values, replicaCount=2)
        release.settle(2)


def test_protected_ensemble_renews_its_certificate_grows_and_is_backed_up(release, tmp_path):
    issue = authority(release, tmp_path)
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


def test_rollout_that_requires_certificates_halts_at_the_first_pod_until_they_fit(release, tmp_path):
    issue = authority(release, tmp_path)
    issue("serving", "serverAuth")
    quorum = {"enabled": True, "existingSecret": "issued"}
    release.upgrade(tls={"quorum": {**quorum, "auth": "none"}})
    before = {pod["metadata"]["uid"] for pod in release.pods()}

    def refusals():
        return [log for log in Path("/var/log/pods").glob("rollout_*/*/*.log") if "serverAuth and clientAuth" in log.read_text()]

    writer = Writer(release)
    with writer.during("the rollout halts, and goes on with a new certificate"):
        release.apply_rendered(tls={"quorum": quorum})
        until("the new pod has refused to start twice", lambda: len(refusals()) > 1)
        assert len(before & {pod["metadata"]["uid"] for pod in release.pods()}) == 2
        release.serving(2)
        issue("both")
        release.kubectl("delete", "pod", f"{NAME}-2")
        release.settle(3)
    assert not before & {pod["metadata"]["uid"] for pod in release.pods()}


def test_running_ensemble_requires_a_password_grows_and_is_backed_up(release):
    """Follows "Require a password" in docs/kubernetes.md."""
    release.apply(
        "PersistentVolumeClaim", "backup", spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    )
    values = {"auth": {"requireLogin": True}, "backup": {"enabled": True, "existingClaim": "backup"}}
    held_back = ["quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl", "enforce.auth.enabled"]
    release.upgrade(backup=values["backup"])
    writer = Writer(release)
    with writer.during("the servers begin to log in"):
        for removed in range(3):
            release.upgrade(**values, config=dict.fromkeys(held_back[removed:], False))
    password = release.kubectl("get", "secret", f"{NAME}-client-auth", "-ojsonpath={.data.client-password}")
    writer.logins = [("digest", f"app:{base64.b64decode(password).decode()}")]
    with writer.during("logins become required, and a server joins"):
        release.upgrade(**values)
        release.upgrade(**values, replicaCount=4)
        release.settle(4)
    with pytest.raises(Failed, match="(?i)permission"):
        release.zebu("ls", "/writes")
    assert "FailedPreStopHook" not in release.kubectl("get", "events")
    saved = "shell", "--from=/backup/zebu", "ls", "/writes"
    until("the backup has all writes", lambda: max(writer.acknowledged) in release.zebu(*saved, pod=f"deployment/{NAME}-backup"))


def test_bitnami_release_becomes_zebu_and_goes_back(release, tmp_path):
    add_java_image("java", tmp_path)

    def runs_zebu():
        return ["zebu" in answer for answer in release.serving().values()]

    values = {"heapSize": 128, "global": {"security": {"allowInsecureImages": True}}}
    release.upgrade(os.environ.get("BITNAMI", HERE / "java/chart"), image="java", **values)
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

"""A Helm release in the test's cluster, and a client that keeps writing to it."""

import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import shutil
import socket
import threading
import time
import urllib.request
from pathlib import Path

from kazoo.exceptions import ConnectionLoss, SessionExpiredError
from kazoo.handlers.threading import SequentialThreadingHandler

from tools import CHART, HELM, SCRATCH, ZEBU, run, session, until

NAME = "zk-zookeeper"


def _values(image="small", **values):
    image = {"registry": "localhost", "repository": image, "tag": "test", "pullPolicy": "Never"}
    return json.dumps({"replicaCount": 3, "resourcesPreset": "none", "image": image, **values})


def _ask(pod, line):
    with contextlib.suppress(OSError, KeyError), socket.create_connection((pod["status"]["podIP"], 2181), 1) as connection:
        connection.sendall(line.encode())
        return connection.makefile().read()
    return ""


class Release:
    """The release zk, in a namespace that enforces the policy `restricted`."""

    policy = "restricted"

    def __init__(self, namespace):
        self.namespace = namespace
        self.apply("Namespace", namespace, labels={"pod-security.kubernetes.io/enforce": self.policy})
        for claim in ["backup", *(f"data-{NAME}-{ordinal}" for ordinal in range(5))]:
            folder = SCRATCH / namespace / claim
            folder.mkdir(parents=True)
            os.chown(folder, 1001, 1001)
            spec = {"capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
            self.apply(
                "PersistentVolume", f"{namespace}-{claim}", spec={**spec, "claimRef": {"namespace": namespace, "name": claim}}
            )

    def kubectl(self, *arguments, **options):
        return run("kubectl", "--cache-dir=/run/cache", "-n", self.namespace, *arguments, **options)

    def apply(self, kind, name, labels=None, **fields):
        manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}, **fields}
        self.kubectl("apply", "--validate=false", "-f-", input=json.dumps(manifest))

    def delete_pods(self, *arguments: str) -> None:
        """Waits until the pods are gone. kubectl's own wait never ends if a pod of the same name returns too soon."""
        before = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.pods()}
        names = self.kubectl("delete", "pods", *arguments, "--wait=false", "-oname").split()
        deleted = {uid for name, uid in before.items() if f"pod/{name}" in names}
        until("the pods are gone", lambda: deleted.isdisjoint(pod["metadata"]["uid"] for pod in self.pods()))

    def remove(self):
        """Keeps the logs and the events."""
        shutil.copytree("/var/log/pods", "/run/logs/pods", dirs_exist_ok=True)
        Path(f"/run/logs/{self.namespace}.events").write_text(self.kubectl("get", "events"))
        self.kubectl("delete", "statefulsets,deployments,jobs,pods", "--all", "--grace-period=1")

    def helm(self, *arguments, **options):
        run(HELM, "-n", self.namespace, *arguments, "--wait", "--timeout=10m", **options)
        self.kubectl("rollout", "status", f"statefulset/{NAME}", "--timeout=10m")

    def upgrade(self, chart=CHART, **values):
        self.helm("upgrade", "--install", "zk", chart, "-f-", input=_values(**values))

    def rehearse(self, **values):
        """Lets Helm check an upgrade against the cluster, without carrying it out."""
        run(HELM, "-n", self.namespace, "upgrade", "zk", CHART, "--dry-run=server", "-f-", input=_values(**values))

    def render(self, chart=CHART, **values):
        """Returns the manifests as a tool for GitOps gets them: without a look at the cluster."""
        return run(HELM, "template", "-n", self.namespace, "zk", chart, "-f-", input=_values(**values))

    def apply_rendered(self, **values):
        self.kubectl("apply", "--validate=false", "-f-", input=self.render(**values))

    def settle(self, count):
        """Waits until there are this many pods, all of them up to date, and each knows them all as voters."""
        self.kubectl("rollout", "status", f"statefulset/{NAME}", "--timeout=10m")
        until(f"{count} pods are left", lambda: len(self.pods()) == count)
        expected = list(range(1, count + 1))
        until(f"{count} members", lambda: [state["member_ids"] for state in self.states()] == [expected] * count)
        self.serving(count)

    def pods(self):
        url = f"http://127.0.0.1:8001/api/v1/namespaces/{self.namespace}/pods?labelSelector=app.kubernetes.io/component=zookeeper"

        def fetch():
            with urllib.request.urlopen(url) as response:
                return json.load(response)

        # On a busy machine, kubectl's proxy can reset a connection.
        return until("the pods are listed", fetch)["items"]

    def states(self):
        """Returns what the servers say about themselves, also those that are not ready or are stopping."""
        answers = (_ask(pod, 'zebu{"command":"state"}\n') for pod in self.pods())
        return [json.loads(answer) for answer in answers if answer.startswith("{")]

    @contextlib.contextmanager
    def one_leader(self):
        """Fails if two servers lead at once during the block."""
        rounds, done = [], threading.Event()

        def leaders():
            return {state["id"] for state in self.states() if state["mode"] == "leader"}

        def watch():
            # The servers are asked in turn, so a handover can show two leaders in one round, but not in the next.
            while not done.wait(0.2):
                found = leaders()
                rounds.append(found & leaders() if len(found) > 1 else found)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            watcher = pool.submit(watch)
            try:
                yield
            finally:
                done.set()
        watcher.result()
        print(f"measured: the leaders were counted {len(rounds)} times")
        assert max(map(len, rounds)) == 1

    def ready(self):
        """Returns the addresses to which the service would send clients, by pod."""
        return {
            pod["metadata"]["name"]: f"{pod['status']['podIP']}:2181"
            for pod in self.pods()
            if "deletionTimestamp" not in pod["metadata"]
            and any((one["type"], one["status"]) == ("Ready", "True") for one in pod["status"].get("conditions", []))
        }

    def serving(self, count=3):
        """Waits until this many pods serve, and returns their answers to srvr."""

        def answers():
            found = {pod: run(ZEBU, "word", "srvr", address) for pod, address in self.ready().items()}
            return sum("Mode: " in answer for answer in found.values()) == len(found) == count and found

        return until(f"{count} pods serve", answers)

    def leader(self):
        return next(pod for pod, answer in self.serving().items() if "Mode: leader" in answer)

    def zebu(self, *arguments, pod=f"{NAME}-0"):
        return self.kubectl("exec", pod, "--", "zebu", *arguments)


class Service(SequentialThreadingHandler):
    """Does the work of kube-proxy for kazoo: sends each new connection to one of the ready pods."""

    def __init__(self, release):
        super().__init__()
        self.release = release

    def create_connection(self, address, **options):
        hosts = [pod.split(":")[0] for pod in self.release.ready().values()]
        if not hosts:
            raise ConnectionRefusedError
        return super().create_connection(address=(random.choice(hosts), address[1]), **options)


class Writer:
    """Creates a node every 50 ms, in a session with a timeout of 10 s."""

    def __init__(self, release):
        self.release = release
        self.acknowledged = {}
        self.logins = []

    @contextlib.contextmanager
    def during(self, what, *, keeps_session=True):
        """Writes during the block. Afterwards, each server must have every write that was ever acknowledged."""
        first, done = len(self.acknowledged), threading.Event()
        with session("127.0.0.1", handler=Service(self.release), auth_data=self.logins) as client:
            client.ensure_path("/writes")
            before = client.client_id
            thread = threading.Thread(target=self._write, args=(client, done), daemon=True)
            thread.start()
            try:
                self._progress()
                yield
                self._progress()
            finally:
                done.set()
                thread.join(30)
            is_kept = client.client_id == before
        times = list(self.acknowledged.values())[first:]
        self.pause = max(later - earlier for earlier, later in itertools.pairwise(times))
        print(
            f"measured: {what}: {len(times)} writes, longest pause {self.pause:.2f} s, session {'kept' if is_kept else 'expired'}"
        )
        for address in until("a pod is ready", self.release.ready).values():
            with session(address, auth_data=self.logins) as client:
                client.sync("/writes")
                assert not self.acknowledged.keys() - client.get_children("/writes"), f"{what}: {address} has lost writes"
        assert is_kept or not keeps_session, what

    def _progress(self):
        count = len(self.acknowledged)
        until("writes succeed", lambda: len(self.acknowledged) > count + 5)

    def _write(self, client, done):
        while not done.wait(0.05):
            name = str(time.monotonic_ns())
            with contextlib.suppress(ConnectionLoss, SessionExpiredError):
                client.create(f"/writes/{name}")
                self.acknowledged[name] = time.monotonic()

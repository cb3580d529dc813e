"""What the tests of images and chart share."""

import contextlib
import functools
import os
import subprocess
import time
from pathlib import Path

from kazoo.client import KazooClient

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CHART = ROOT / "dist/chart"
HELM, VERSION, ZEBU = (os.environ[name] for name in ("HELM", "VERSION", "ZEBU"))
# Exists under isolate.sh.
SCRATCH = Path("/run/test")


class Failed(Exception):
    """A command has failed. The message is its output."""


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=1000, check=False, **options)
    if done.returncode:
        raise Failed(done.stdout + done.stderr)
    return done.stdout


def until(what, attempt, seconds=300):
    """Repeats an attempt until its result is true, and returns the result."""
    deadline, cause = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (Failed, OSError) as error:
            cause = error
        time.sleep(0.5)
    raise TimeoutError(what) from cause


@contextlib.contextmanager
def session(hosts, **options):
    client = KazooClient(hosts, connection_retry={"max_tries": -1, "max_delay": 0.2}, **options)
    client.start(timeout=180)
    try:
        yield client
    finally:
        client.stop()
        client.close()


@functools.cache
def load_images():
    """Loads localhost/full:test and localhost/small:test into podman."""
    assert os.environ.get("ISOLATION") == "all", "run this only under isolate.sh"
    os.environ.update(CONTAINERS_CONF=str(HERE / "containers.conf"), STORAGE_DRIVER="overlay")
    for name, suffix in ("full", ""), ("small", "-small"):
        image = run("podman", "pull", "--quiet", f"oci-archive:{SCRATCH}/zebu-{VERSION}{suffix}.oci.tar")
        run("podman", "tag", image.strip(), f"localhost/{name}:test")

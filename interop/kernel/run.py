"""Runs the checks on a real kernel. `cargo xtask kernel` calls this program in a network namespace of its own."""

import argparse
import asyncio
import resource
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path

import memory
import power
from machine import Finding, Image, connect_host, require

SITES = [("ext4", 1), ("xfs", 3), ("xfs", 1), ("ext4", 3)]
Check = Callable[[Image], Coroutine[None, None, str]]


async def control(image: Image, seed: int) -> str:
    """Shows that the machine's disk really forgets."""
    try:
        await power.run(image, 1, 1, seed)
    except Finding as finding:
        require("has lost" in str(finding), str(finding))
        return f"as expected, {finding}"
    raise Finding("nothing was lost without fsync, so these power cuts prove nothing")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kernel", type=Path)
    parser.add_argument("zebu", type=Path)
    parser.add_argument("--cuts", type=int, required=True)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--only", default="")
    options = parser.parse_args()
    checks: list[tuple[str, str, list[list[str]], Check]] = [
        (f"memory/{name}", "ext4", [memory.CONFIGURATION], partial(memory.run, name=name)) for name in memory.CASES
    ]
    checks.append(("power/control", "ext4", power.configurations(1, ["forceSync=no"]), partial(control, seed=options.seed)))
    for number, (system, servers) in enumerate(SITES):
        cuts = len(range(number, options.cuts, len(SITES)))
        run = partial(power.run, servers=servers, cuts=cuts, seed=options.seed + number)
        checks.append((f"power/{system}/{servers}", system, power.configurations(servers, []), run))
    checks = [check for check in checks if options.only in check[0]]
    if not checks:
        parser.error(f"no check has {options.only!r} in its name")
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    connect_host()
    failed = 0
    for name, system, configurations, check in checks:
        folder, began = Path(tempfile.mkdtemp(prefix="zebu-kernel-")), time.monotonic()
        try:
            result = asyncio.run(check(Image.build(folder, options.kernel, options.zebu, system, configurations)))
        except (Finding, OSError, EOFError, RuntimeError) as error:
            failed += 1
            print(f"{name} FAILED: {error!r}; the disk and the logs are kept in {folder}", flush=True)
        else:
            shutil.rmtree(folder)
            print(f"{name} passed in {time.monotonic() - began:.0f} s: {result}", flush=True)
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())

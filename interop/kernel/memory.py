"""A server runs in a control group that kills. Its clients come over a link with delay."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

from client import LOST, Client, Request, create, get, listing, put, sync, watch_subtree
from machine import LARGE_MIB, PATIENCE_SECONDS, SMALL_MIB, Image, Machine, boot, require

LIMIT = 128 << 20
GROUP = "/sys/fs/cgroup/server"
# The kernel charges some other memory too, so `anon` and `sock` alone stop short of the limit.
REACHED = LIMIT * 95 // 100
LIST_BYTES = 240_000
CONFIGURATION = [
    *["dataDir=/disk/1", "clientPort=2181", "admin.enableServer=false", "maxClientCnxns=0"],
    *["maxSessionTimeout=600000", "preAllocSize=1024"],
]
Case = Callable[[Machine, Client], Awaitable[str]]


@asynccontextmanager
async def crowd(count: int, timeout_ms: int = 600_000) -> AsyncIterator[list[Client]]:
    clients: list[Client] = []
    try:
        while len(clients) < count:
            clients += await asyncio.gather(*(Client.open(timeout_ms=timeout_ms) for _ in range(100)))
        yield clients
    finally:
        for client in clients:
            client.drop()


async def is_answered(client: Client, *requests: Request) -> bool:
    try:
        await client.must(*requests)
    except LOST:
        return False
    return True


async def lone_uploader(_machine: Machine, owner: Client) -> str:
    for _ in range(12):
        await owner.must(put("/value", bytes(1_000_000)))
    # `SO_RCVBUF` cannot give more than 416 KiB on this kernel.
    require(owner.window() > 512 << 10, f"a lone uploader has a window of only {owner.window()} bytes")
    return f"the window has {owner.window() >> 10} KiB"


async def shape_link(machine: Machine, mbit: int) -> None:
    """The queue drops nothing. Linux soon gives up a connection whose packets its own device keeps refusing."""
    await machine.run(f"/bin/tc qdisc replace dev eth0 root netem delay 50ms rate {mbit}mbit limit 100000")


async def fill(machine: Machine, owner: Client, value_bytes: int) -> None:
    await owner.must(put("/value", bytes(value_bytes)), *(create(f"/more-{number}", bytes(100_000)) for number in range(300)))
    # Otherwise the kernel would slow the sockets down while it reclaims the cached files.
    await machine.run("sync; echo 1 >/proc/sys/vm/drop_caches")


async def herd(request: Request, machine: Machine, owner: Client) -> str:
    """All ask at once. Some do not read for two seconds, as in a garbage collection.

    For a while, the link is slower than even an emulated server, so that replies pile up.
    """

    async def is_served(client: Client, pause: float) -> bool:
        client.send(request)
        await asyncio.sleep(pause)
        try:
            code, body = await client.receive()
        except LOST:
            return False
        return code == 0 and len(body) > LIST_BYTES

    await fill(machine, owner, LIST_BYTES)
    async with crowd(1000) as clients:
        await shape_link(machine, 20)
        asking = [asyncio.create_task(is_served(client, 2 if number < 10 else 0)) for number, client in enumerate(clients)]
        await asyncio.sleep(25)
        await shape_link(machine, 1000)
        served = await asyncio.gather(*asking)
    require(all(served), f"only {sum(served)} of 1000 clients are served")
    return "1000 clients are served"


async def many_short_replies(machine: Machine, owner: Client) -> str:
    """Each client loads a subtree, as a cache does. What is on its way over the full link stays in the sockets."""
    await fill(machine, owner, 6000)
    async with crowd(1000) as clients:
        await shape_link(machine, 20)
        asking = asyncio.gather(*(is_answered(client, *[get("/value")] * 40) for client in clients))
        await asyncio.sleep(25)
        await shape_link(machine, 1000)
        answered = sum(await asking)
    require(answered == 1000, f"only {answered} of 1000 clients are served")
    return "1000 clients are served"


async def uploads(_machine: Machine, _owner: Client) -> str:
    async with crowd(200) as clients:
        await asyncio.gather(*(client.must(put("/value", bytes(1_000_000))) for client in clients))
    return "200 uploads of 1 MB"


async def too_many_uploads(fitting: int, _machine: Machine, _owner: Client) -> str:
    """Even the smallest buffers of so many sockets exceed the limit, so the server may close some."""
    upload = put("/value", bytes(200_000))
    async with crowd(1500) as clients:
        answered = sum(await asyncio.gather(*(is_answered(client, upload) for client in clients)))
    require(answered >= fitting, f"only {answered} uploads are answered, although {fitting} sockets fit")
    return f"{answered} of 1500 uploads are answered"


async def mass_expiry(_machine: Machine, owner: Client) -> str:
    async def register(number: int, client: Client) -> None:
        await client.must(*(create(f"/locks/{number}-{lock:0100}", is_ephemeral=True) for lock in range(300)))

    await owner.must(create("/locks"))
    async with crowd(100) as watchers:
        async with crowd(100, timeout_ms=30_000) as holders:
            await asyncio.gather(*(register(*holder) for holder in enumerate(holders)))
            await asyncio.gather(*(watcher.must(watch_subtree("/locks")) for watcher in watchers[:10]))
            await asyncio.gather(*(holder.must(sync()) for holder in holders))
        async with asyncio.timeout(PATIENCE_SECONDS):
            while any(watcher.events < 30_000 for watcher in watchers[:10]):
                await asyncio.sleep(1)
                await asyncio.gather(*(watcher.must(sync()) for watcher in watchers))
    return "10 watchers have seen 30000 znodes expire"


# A small machine rations TCP's memory before the control group is full, which would hide a breach of the limit. So only this
# case has one. Beyond 280 full sockets it drops packets, and whether their senders recover in time is a matter of chance.
RATIONED = "rationed-uploads"
CASES: dict[str, Case] = {
    "lone-uploader": lone_uploader,
    "herd-of-lists": partial(herd, listing("/providers")),
    "herd-of-values": partial(herd, get("/value")),
    "many-short-replies": many_short_replies,
    "uploads": uploads,
    "too-many-uploads": partial(too_many_uploads, 400),
    RATIONED: partial(too_many_uploads, 280),
    "mass-expiry": mass_expiry,
}


async def highest_use(machine: Machine, work: "asyncio.Future[str]") -> tuple[int, int]:
    """Returns `anon` and `sock` at the time of their largest sum. The loop starts no process, which would be slow."""
    read = f"while read k v; do case $k in anon|sock) echo $v;; esac; [ $k = sock ] && break; done <{GROUP}/memory.stat; :"
    highest = (0, 0)
    while not work.done() and sum(highest) < REACHED:
        anon, sock = map(int, (await machine.run(read)).split())
        highest = max(highest, (anon, sock), key=sum)
        await asyncio.sleep(0.1)
    return highest


async def run(image: Image, name: str) -> str:
    async with boot(image, SMALL_MIB if name == RATIONED else LARGE_MIB) as machine:
        await machine.run(f"mkdir {GROUP}; echo +memory >{GROUP}/../cgroup.subtree_control; echo {LIMIT} >{GROUP}/memory.max")
        await machine.serve(1, before=f"echo $$ >{GROUP}/cgroup.procs")
        owner = await Client.open()
        providers = (create(f"/providers/{number:0800}") for number in range(300))
        await owner.must(create("/value"), create("/providers"), *providers)
        await owner.must(*(create(f"/other-{number}", bytes(100_000)) for number in range(200)))
        await shape_link(machine, 1000)
        work = asyncio.ensure_future(CASES[name](machine, owner))
        anon, sock = await highest_use(machine, work)
        use = f"at most {anon >> 20} MiB in the process and {sock >> 20} MiB in sockets, of {LIMIT >> 20} MiB"
        require("oom_kill 0" in await machine.run(f"cat {GROUP}/memory.events"), f"the server was killed, with {use}")
        require(anon + sock < REACHED, use)
        failure = work.exception()
        require(failure is None, f"{type(failure).__name__}: {failure}, with {use}")
        return f"{work.result()}, with {use}"

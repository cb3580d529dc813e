"""A virtual machine with Debian's kernel, on a disk that forgets all that was not flushed."""

import asyncio
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

GUEST = "192.0.2.2"
# As in the networks of clouds. Sockets then hold more than with small packets.
MTU = 8900
PATIENCE_SECONDS = 180
SMALL_MIB = 768
LARGE_MIB = 4096
MODULES = "virtio_pci virtio_blk virtio_net sch_netem crc32c_generic xfs"
# The shell reads its commands from the first serial port. Server N logs to serial port N.
INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; mount -t cgroup2 groups /sys/fs/cgroup
for module in {modules}; do insmod /modules/$module; done
ip link set lo up; ip link set eth0 mtu {mtu} up; ip address add {guest}/24 dev eth0
mount -t {system} /dev/vda /disk || poweroff -f
ulimit -n 20000; stty -echo; echo "end 0"
while read -r line; do eval "$line"; echo "end $?"; done
"""


class Finding(Exception):
    """The product has broken a rule."""


def require(holds: bool, finding: str) -> None:
    if not holds:
        raise Finding(finding)


def shell(command: str, folder: Path) -> str:
    return subprocess.run(command, shell=True, check=True, cwd=folder, stdout=subprocess.PIPE, text=True).stdout


def connect_host() -> None:
    """Makes the device behind which the guest appears."""
    if shell("ip -o link show up", Path.cwd()).count("\n") > 1:
        raise SystemExit("this program adds a network device, and so runs only in a new network namespace")
    shell("ip tuntap add guest mode tap && ip address add 192.0.2.1/24 dev guest", Path.cwd())
    shell(f"ip link set guest mtu {MTU} txqueuelen 20000 up", Path.cwd())


@dataclass
class Image:
    """The files of a machine."""

    folder: Path
    kernel: Path

    @staticmethod
    def build(folder: Path, package: Path, zebu: Path, system: str, configurations: list[list[str]]) -> "Image":
        """`package` is the unpacked kernel. Server N gets the Nth configuration as /N.cfg."""
        version, root = next((package / "lib/modules").iterdir()).name, folder / "root"
        for name in "bin", "modules", "proc", "sys", "dev", "disk":
            (root / name).mkdir(parents=True)
        for name, program in ("busybox", "/bin/busybox"), ("zebu", str(zebu)), ("tc", "/usr/sbin/tc"):
            shutil.copy(program, root / "bin" / name)
        shell("cp -L --parents $(ldd root/bin/zebu root/bin/tc | grep -o '[[:space:]]/[^ ]*' | sort -u) root", folder)
        # Only the loader's cache knows the folder of a compiler that is not Debian's.
        shell("cp --parents /etc/ld.so.cache root", folder)
        needed = shell(f"/sbin/modprobe -d . -S {version} --show-depends -a {MODULES}", package).splitlines()
        modules = dict.fromkeys(package / line.split()[1] for line in needed if line.startswith("insmod"))
        names = [Path(shutil.copy(module, root / "modules")).name for module in modules]
        names = [name for name in names if system == "xfs" or not name.startswith("xfs")]
        for number, lines in enumerate(configurations, 1):
            (root / f"{number}.cfg").write_text("\n".join([*lines, ""]))
        (root / "init").write_text(INIT.format(modules=" ".join(names), guest=GUEST, mtu=MTU, system=system))
        shell("chmod +x root/init && cd root && find . | cpio --quiet -o -H newc >../initrd", folder)
        shell(f"truncate -s 4G disk && /sbin/mkfs.{system} -q disk", folder)
        return Image(folder, package / f"boot/vmlinuz-{version}")

    def log(self, server: int) -> str:
        """Returns what a server has logged since the last boot."""
        return (self.folder / f"{server}.log").read_text(errors="replace")


async def until(what: str, holds: Callable[[], object]) -> None:
    for _ in range(PATIENCE_SECONDS * 100):
        if holds():
            return
        await asyncio.sleep(0.01)
    raise Finding(f"still not true after {PATIENCE_SECONDS} s: {what}")


class Machine:
    """A machine that runs."""

    def __init__(self, image: Image, qemu: asyncio.subprocess.Process) -> None:
        self.image, self._qemu, self._turn = image, qemu, asyncio.Lock()

    async def run(self, command: str) -> str:
        """Runs one line in the guest's shell, and returns its output."""
        assert self._qemu.stdin
        async with self._turn:
            self._qemu.stdin.write(f"{command}\n".encode())
            return await self.output()

    async def output(self) -> str:
        assert self._qemu.stdout
        text = ""
        while line := (await asyncio.wait_for(self._qemu.stdout.readline(), PATIENCE_SECONDS)).decode(errors="replace"):
            if line.strip() == "end 0":
                return text
            text += line
            if line.startswith("end "):
                break
        raise RuntimeError(f"a command in the guest has failed: {text}")

    async def serve(self, server: int, before: str = ":") -> None:
        """Starts a server, whose process id is then in the guest's variable `pidN`. `before` runs in that process."""
        await self.run(f"(sh -c '{before}; exec zebu serve /{server}.cfg' 2>&1 & echo $! >/pid) | cat >/dev/ttyS{server} &")
        await self.run(f"until [ -s /pid ]; do usleep 1000; done; read pid{server} </pid; : >/pid")

    def cut_power(self) -> None:
        if self._qemu.returncode is None:
            self._qemu.kill()


@asynccontextmanager
async def boot(image: Image, mib: int = SMALL_MIB) -> AsyncIterator[Machine]:
    """Runs a machine, and then cuts the power of the machine and of its disk."""
    socket = image.folder / "socket"
    socket.unlink(missing_ok=True)
    # Each cut would be logged as a broken connection.
    cached = ["--log=null", "--filter=cache", "file", "disk", "cache=writeback"]
    disk = await asyncio.create_subprocess_exec("nbdkit", "--exit-with-parent", "-U", socket, *cached, cwd=image.folder)
    try:
        await until("the disk is ready", socket.exists)
        qemu = await asyncio.create_subprocess_exec(
            *["qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem", "-m", str(mib), "-nodefaults", "-display", "none"],
            *["-no-reboot", "-kernel", str(image.kernel), "-initrd", "initrd"],
            *["-append", "console=ttyS0 loglevel=1 panic=-1 mitigations=off cryptomgr.notests"],
            *["-serial", "stdio", "-serial", "file:1.log", "-serial", "file:2.log", "-serial", "file:3.log"],
            *["-drive", "file=nbd+unix:///?socket=socket,if=virtio,format=raw,cache=writeback"],
            *["-nic", "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=image.folder,
        )
        machine = Machine(image, qemu)
        try:
            await machine.output()
            yield machine
        finally:
            machine.cut_power()
            await qemu.wait()
    finally:
        disk.kill()
        await disk.wait()

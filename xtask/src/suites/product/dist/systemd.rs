//! Runs scenarios in containers of a Debian with systemd and Python, but without Rust, Java or a network.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::Context;
use crate::harness::install::{self, Need};
use crate::tasks::dist::{Arch, Binary, packages};

/// Scripts of `dist/tests` with their arguments. Each gets a new container.
pub(super) const SCENARIOS: [&str; 5] = ["service.sh deb", "service.sh rpm", WITH_JAVA, "archive.sh", "wheel.sh"];
/// The one scenario that gets the host's JVM.
const WITH_JAVA: &str = "over-debian.sh";
const JAVA_FOLDERS: [&str; 3] = ["/usr/lib/jvm", "/usr/share/java", "/etc/java-17-openjdk"];
const PACKAGES: &str = "systemd,dbus,adduser,rpm,python3-kazoo,python3-pip,python3-pytest";

/// What the containers are made of.
pub(super) struct System<'a> {
    context: &'a Context,
    /// The archive of the root file system.
    base: PathBuf,
    artifacts: &'a Path,
}

impl<'a> System<'a> {
    /// Makes the base system, once. Adds packages to upgrade to, and Debian's packages of ZooKeeper, to `artifacts`.
    pub(super) fn prepare(context: &'a Context, binaries: &[Binary], artifacts: &'a Path) -> Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "containers with systemd need root"
        );
        install::debian(context, &["podman", "runc", "mmdebstrap"].map(|name| (name, name)))?;
        install::install(context, &[Need::Java, Need::DebianZooKeeper])?;
        let native = binaries
            .iter()
            .find(|binary| binary.arch == Arch::HOST)
            .context("no program is for this machine")?;
        let (next, debian) = (artifacts.join("next"), artifacts.join("debian"));
        fs::create_dir(&next)?;
        packages::deb(context, native, 2, &next)?;
        packages::rpm(context, native, 2, &next)?;
        fs::create_dir(&debian)?;
        context.run(
            Command::new("apt-get")
                .args(["download", "zookeeper", "zookeeperd"])
                .current_dir(debian),
        )?;

        let name = format!("systemd-{:08x}.tar", crc32fast::hash(PACKAGES.as_bytes()));
        let base = context.workspace().target().join(name);
        if !base.exists() {
            let sources = ["/etc/apt/sources.list.d/debian.sources", "/etc/apt/sources.list"];
            let part = base.with_extension("part.tar");
            context.run(
                Command::new("mmdebstrap")
                    .args(["--variant=essential", "--include", PACKAGES, "bookworm"])
                    .arg(&part)
                    .args(sources.iter().find(|path| Path::new(path).exists())),
            )?;
            fs::rename(part, &base)?;
        }
        Ok(Self {
            context,
            base,
            artifacts,
        })
    }

    pub(super) fn run(&self, script: &str) -> Result<()> {
        let context = self.context;
        let folder = tempfile::tempdir()?;
        let root = folder.path().join("system");
        fs::create_dir(&root)?;
        context.run(Command::new("tar").arg("-xf").arg(&self.base).current_dir(&root))?;
        let podman = |arguments: &str| {
            let mut command = Command::new("podman");
            command.args(["--runtime=runc", "--cgroup-manager=cgroupfs", "--storage-driver=vfs"]);
            for state in ["root", "runroot", "tmpdir"] {
                command.arg(format!("--{state}")).arg(folder.path().join(state));
            }
            command.args(arguments.split(' '));
            command
        };
        // systemd needs one capability to confine services, and Debian's init script the other to recognize its server.
        // The timeout ends a container that an interrupted run left.
        let mut start = podman(
            "run --detach --name=zebu --systemd=always --cap-add=SYS_ADMIN,SYS_PTRACE --network=none --timeout=900 \
             --ulimit=nofile=20000:20000 --ulimit=nproc=4096:4096",
        );
        let tests = context.workspace().root().join("dist/tests");
        let mut volumes = vec![(self.artifacts, "/dist"), (&tests, "/tests")];
        if script == WITH_JAVA {
            volumes.extend(JAVA_FOLDERS.map(|path| (Path::new(path), path)));
        }
        start.args(
            volumes
                .iter()
                .map(|(from, to)| format!("--volume={}:{to}:ro", from.display())),
        );
        context.run(start.arg("--rootfs").arg(&root).arg("/lib/systemd/systemd"))?;
        let booted = "until systemctl --quiet is-active multi-user.target; do sleep 1; done";
        let outcome = context
            .run(podman("exec --env=DIST=/dist --workdir=/opt zebu sh -c").arg(format!("{booted}; /tests/{script}")));
        context.run(&mut podman("rm --force zebu"))?;
        outcome.map(drop)
    }
}

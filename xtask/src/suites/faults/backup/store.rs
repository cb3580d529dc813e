//! The target of a test's backup: its own MinIO, or a folder that can disappear like a network volume.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use zebu_testkit::process::Process;
use zebu_testkit::{http, ports};

use super::run::PATIENCE;
use crate::harness::context::Context;
use crate::harness::install;

const KEY: &str = "backup-test";
const SECRET: &str = "backup-test-secret";

pub(super) enum Store {
    /// A link to a volume. In an outage it leads nowhere: a folder that is merely removed would be made again.
    Folder(PathBuf),
    Minio {
        program: PathBuf,
        dir: PathBuf,
        address: SocketAddr,
        process: Option<Process>,
    },
}

impl Store {
    pub(super) fn folder(dir: &Path) -> Result<Self> {
        fs::create_dir(dir.join("away"))?;
        std::os::unix::fs::symlink("volume", dir.join("backup"))?;
        Ok(Self::Folder(dir.join("backup")))
    }

    pub(super) fn minio(context: &Context, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir.join("minio/bucket"))?;
        Ok(Self::Minio {
            program: install::MINIO.install(context)?,
            dir: dir.to_owned(),
            address: ports::loopback(ports::free_port()?),
            process: None,
        })
    }

    pub(super) fn start(&mut self) -> Result<()> {
        match self {
            Self::Folder(link) => Ok(fs::rename(link.with_file_name("away"), link.with_file_name("volume"))?),
            Self::Minio {
                program,
                dir,
                address,
                process,
            } => {
                let mut command = Command::new(program);
                command
                    .args(["server", "minio", "--address", &address.to_string()])
                    .current_dir(&dir)
                    .env("HOME", &dir);
                command.envs([
                    ("MINIO_UPDATE", "off"),
                    ("MINIO_BROWSER", "off"),
                    ("MINIO_ROOT_USER", KEY),
                    ("MINIO_ROOT_PASSWORD", SECRET),
                ]);
                let is_ready = || http::page(*address, "/minio/health/cluster").is_ok();
                process
                    .insert(Process::spawn("minio", &mut command, &dir.join("minio.log"))?)
                    .wait_until(PATIENCE, is_ready)
            }
        }
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        match self {
            Self::Folder(link) => Ok(fs::rename(link.with_file_name("volume"), link.with_file_name("away"))?),
            Self::Minio { process, .. } => process.take().map_or(Ok(()), |mut process| process.kill()),
        }
    }

    /// Returns the command `zebu ARGUMENTS TARGET`. It sees none of the user's settings for S3.
    pub(super) fn zebu(&self, context: &Context, arguments: &str) -> Command {
        let mut command = Command::new(context.workspace().zebu_binary());
        command.args(arguments.split(' ')).env_clear();
        match self {
            Self::Folder(link) => command.arg(link),
            Self::Minio { address, .. } => command
                .arg("s3://bucket/a prefix+ü")
                .env("AWS_ENDPOINT_URL", format!("http://{address}"))
                .envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", SECRET)]),
        };
        command
    }
}

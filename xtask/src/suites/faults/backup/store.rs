//! The target of a test's backup: its own MinIO, or a folder that can disappear like a network volume.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::run::PATIENCE;
use crate::harness::context::Context;
use crate::harness::minio::{self, Minio};

pub(super) enum Store {
    /// A link to a volume. In an outage it leads nowhere: a folder that is merely removed would be made again.
    Folder(PathBuf),
    Minio(Minio),
}

impl Store {
    pub(super) fn folder(dir: &Path) -> Result<Self> {
        fs::create_dir(dir.join("away"))?;
        std::os::unix::fs::symlink("volume", dir.join("backup"))?;
        Ok(Self::Folder(dir.join("backup")))
    }

    pub(super) fn minio(context: &Context, dir: &Path) -> Result<Self> {
        Minio::prepare(context, dir).map(Self::Minio)
    }

    pub(super) fn start(&mut self) -> Result<()> {
        match self {
            Self::Folder(link) => Ok(fs::rename(link.with_file_name("away"), link.with_file_name("volume"))?),
            Self::Minio(store) => store.start(PATIENCE),
        }
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        match self {
            Self::Folder(link) => Ok(fs::rename(link.with_file_name("volume"), link.with_file_name("away"))?),
            Self::Minio(store) => store.kill(),
        }
    }

    /// Returns the command `zebu ARGUMENTS TARGET`. It sees none of the user's settings for S3.
    pub(super) fn zebu(&self, context: &Context, arguments: &str) -> Command {
        let mut command = Command::new(context.workspace().zebu_binary());
        command.args(arguments.split(' ')).env_clear();
        match self {
            Self::Folder(link) => command.arg(link),
            Self::Minio(store) => command
                .arg("s3://bucket/a prefix+ü")
                .env("AWS_ENDPOINT_URL", store.url())
                .envs(minio::LOGIN),
        };
        command
    }
}

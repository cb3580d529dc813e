//! MinIO on the loopback address, as a store with the interface of S3.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use zebu_testkit::process::Process;
use zebu_testkit::{http, ports};

use super::context::Context;
use super::install;

/// The variables with which a client logs in.
pub(crate) const LOGIN: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", SECRET)];
const KEY: &str = "zebu-test";
const SECRET: &str = "zebu-test-secret";

/// A store with one bucket, which is called `bucket`. Dropping it kills its process.
pub(crate) struct Minio {
    program: PathBuf,
    dir: PathBuf,
    address: SocketAddr,
    process: Option<Process>,
}

impl Minio {
    /// Prepares a store in `dir`, without starting it.
    pub(crate) fn prepare(context: &Context, dir: &Path) -> Result<Self> {
        fs::create_dir_all(dir.join("minio/bucket"))?;
        Ok(Self {
            program: install::MINIO.install(context)?,
            dir: dir.to_owned(),
            address: ports::loopback(ports::free_port()?),
            process: None,
        })
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Starts the store, and waits until it serves.
    pub(crate) fn start(&mut self, within: Duration) -> Result<()> {
        let mut command = Command::new(&self.program);
        command
            .args(["server", "minio", "--address", &self.address.to_string()])
            .current_dir(&self.dir)
            .env("HOME", &self.dir);
        command.envs([
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_ROOT_USER", KEY),
            ("MINIO_ROOT_PASSWORD", SECRET),
        ]);
        let is_ready = || http::page(self.address, "/minio/health/cluster").is_ok();
        self.process
            .insert(Process::spawn("minio", &mut command, &self.dir.join("minio.log"))?)
            .wait_until(within, is_ready)
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill())
    }
}

//! Runs an ensemble of the program under test.

use std::path::PathBuf;
use std::{fs, io};

use tempfile::TempDir;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use crate::serving::PATIENCE;

/// An ensemble and its folder. Members are named by their index.
pub(crate) struct Members {
    pub(crate) ensemble: Ensemble,
    pub(crate) dir: TempDir,
}

impl Members {
    /// Writes the files of the members, and starts none.
    pub(crate) fn prepare(setup: &Setup, places: &[Place]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let workspace = Workspace::locate().with_zebu_binary(env!("CARGO_BIN_EXE_zebu").into());
        let programs = vec![Product::Zebu; places.len()];
        let ensemble = Ensemble::prepare(&workspace, dir.path(), setup, &programs, places).unwrap();
        Self { ensemble, dir }
    }

    pub(crate) fn address(&self, index: usize) -> std::net::SocketAddr {
        self.ensemble.members()[index].client()
    }

    pub(crate) fn data(&self, index: usize) -> PathBuf {
        self.ensemble.members()[index].data()
    }

    pub(crate) fn config(&self, index: usize) -> PathBuf {
        self.ensemble.members()[index].folder().join("zoo.cfg")
    }

    /// Replaces a member's `zoo.cfg` by what `edit` makes of it.
    pub(crate) fn edit(&self, index: usize, edit: impl FnOnce(String) -> String) {
        let file = self.config(index);
        fs::write(&file, edit(fs::read_to_string(&file).unwrap())).unwrap();
    }

    pub(crate) fn run(&mut self, index: usize) {
        self.ensemble.member(index).start().unwrap();
    }

    pub(crate) fn kill(&mut self, index: usize) {
        self.ensemble.member(index).kill().unwrap();
    }

    /// Repeats an attempt until it succeeds.
    pub(crate) fn until<T>(&self, attempt: impl Fn() -> Result<T, String>) -> T {
        let attempt = || Ok(attempt().map_err(io::Error::other)?);
        self.ensemble.until("a command succeeds", PATIENCE, attempt).unwrap()
    }
}

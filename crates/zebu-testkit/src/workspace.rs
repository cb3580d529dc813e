//! Paths in the source checkout and in its target folder.

use std::env;
use std::path::{Path, PathBuf};

/// The folders in this source checkout.
#[derive(Clone, Debug)]
pub struct Workspace {
    root: PathBuf,
    target: PathBuf,
    zebu: PathBuf,
}

impl Workspace {
    /// Returns the workspace that this program was built from.
    ///
    /// The target folder is taken from `CARGO_TARGET_DIR`, if set. A relative path is resolved against the workspace
    /// root.
    pub fn locate() -> Self {
        // This crate is in `crates/zebu-testkit`.
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
        let root = manifest.ancestors().nth(2).unwrap_or(manifest).to_path_buf();
        let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |dir| root.join(dir));
        let zebu = target.join("release/zebu");
        Self { root, target, zebu }
    }

    /// Returns a copy of this workspace that runs the given `zebu` binary instead of the release build.
    #[must_use]
    pub fn with_zebu_binary(&self, zebu: PathBuf) -> Self {
        Self { zebu, ..self.clone() }
    }

    /// Returns the folder that contains the workspace's `Cargo.toml`.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns Cargo's target folder. Test runs install and write files only inside it.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// Returns the path to the `zebu` release binary.
    pub fn zebu_binary(&self) -> PathBuf {
        self.zebu.clone()
    }

    /// Returns the folder for the installed programs and results of an interoperability test suite, for example
    /// `target/interop/venv`.
    pub fn interop_target(&self, name: &str) -> PathBuf {
        self.target.join("interop").join(name)
    }

    /// Returns the folder containing the checked-in files of an interoperability test suite, for example
    /// `interop/kazoo`.
    pub fn interop_source(&self, name: &str) -> PathBuf {
        self.root.join("interop").join(name)
    }

    /// Returns the folder containing the logs from the last xtask run, one per step.
    pub fn logs(&self) -> PathBuf {
        self.target.join("xtask/logs")
    }
}

//! What all artifacts have in common: the version, the architectures and the files that they wrap.

use std::path::PathBuf;

/// The version of every artifact.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A processor architecture for which zebu is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Arch {
    /// x86-64
    #[value(alias = "x86_64", alias = "x86-64")]
    Amd64,
    /// 64-bit Arm
    #[value(alias = "aarch64")]
    Arm64,
}

impl Arch {
    /// The architecture of this machine.
    pub const HOST: Self = if cfg!(target_arch = "aarch64") {
        Self::Arm64
    } else {
        Self::Amd64
    };

    /// Returns the name that Debian and images use.
    pub fn debian(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name that `uname -m`, Rust, RPM and Python use.
    pub fn machine(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }
}

/// The program for one architecture, with the files that come with it.
#[derive(Debug)]
pub struct Binary {
    /// The architecture of the program.
    pub arch: Arch,
    /// The unpacked archive: `bin`, `conf`, `share` and the licences.
    pub tree: PathBuf,
}

impl Binary {
    /// Returns the path of `zebu` itself.
    pub fn program(&self) -> PathBuf {
        self.tree.join("bin/zebu")
    }
}

//! What all artifacts have in common: the version, the architectures and the files that they wrap.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::harness::context::Context;

/// The version of every artifact.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The minor version of the oldest glibc that releases run on, and that Rust supports.
pub(crate) const GLIBC_MINOR: u32 = 17;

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

    /// Reads the architecture from the ELF header of a program.
    pub(crate) fn of(program: &Path) -> Result<Self> {
        let mut header = [0; 20];
        File::open(program)
            .and_then(|mut file| file.read_exact(&mut header))
            .with_context(|| format!("cannot read {}", program.display()))?;
        match header {
            [0x7f, b'E', b'L', b'F', .., 62, 0] => Ok(Self::Amd64),
            [0x7f, b'E', b'L', b'F', .., 183, 0] => Ok(Self::Arm64),
            _ => bail!("{} is not a Linux program for x86-64 or arm64", program.display()),
        }
    }

    /// Returns Rust's name of the target.
    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.machine())
    }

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

    /// Returns the minor version of the oldest glibc that runs the program. A given program may need a newer one than a
    /// release does, and its packages must say so.
    pub(crate) fn glibc_minor(&self, context: &Context) -> Result<u32> {
        let versions = context.run(
            Command::new("readelf")
                .arg("--version-info")
                .arg(self.program())
                .env("LC_ALL", "C"),
        )?;
        let needed = versions.split("Name: GLIBC_2.").skip(1);
        let minors = needed.filter_map(|rest| rest.split([' ', '.']).next()?.parse().ok());
        Ok(minors.fold(GLIBC_MINOR, u32::max))
    }
}

/// Returns the name under which GitHub stores a file of a release, and `SHA256SUMS` must therefore list it. The name of a
/// release candidate's package has a tilde, which GitHub replaces.
pub(super) fn published_name(name: &Path) -> String {
    name.to_string_lossy().replace('~', ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn package_of_a_candidate_is_named_as_on_github() {
        assert_eq!(
            published_name(Path::new("zebu_1.0.0~rc.1-1_amd64.deb")),
            "zebu_1.0.0.rc.1-1_amd64.deb"
        );
    }

    #[test]
    fn only_a_candidate_is_published_as_a_prerelease() {
        let workflow = include_str!("../../../../.github/workflows/release.yml");
        let step = workflow.split("name: Publish the release").nth(1).unwrap();
        let script = step.split("run: |").nth(1).unwrap().split("\n\n").next().unwrap();
        for (tag, expected) in [("v1.0.0", "--prerelease=false"), ("v1.0.0-rc.1", "--prerelease=true")] {
            let mut shell = Command::new("bash");
            shell.arg("-c").arg(format!("gh() {{ echo \"$@\"; }}{script}"));
            let said = shell.env("GITHUB_REF_NAME", tag).output().unwrap().stdout;
            assert!(String::from_utf8(said).unwrap().contains(expected), "{tag}");
        }
    }
}

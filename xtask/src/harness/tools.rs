//! Programs that are taken from `PATH` if it has a suitable release, and otherwise from conda-forge.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::context::Context;
use super::install;

pub(crate) const CARGO_DENY: Tool = Tool::new("cargo-deny", "cargo-deny=0.19.0", "--version", [0, 18]);
pub(crate) const COSIGN: Tool = Tool::new("cosign", "cosign=3.0.4", "version", [3, 0]);
pub(crate) const MDBOOK: Tool = Tool::new("mdbook", "mdbook=0.5.2", "--version", [0, 5]);

/// A program, and the package that brings it.
pub(crate) struct Tool {
    name: &'static str,
    pub(crate) package: &'static str,
    /// The argument for which the program prints its version.
    question: &'static str,
    /// The oldest suitable major and minor version.
    oldest: [u32; 2],
}

impl Tool {
    const fn new(name: &'static str, package: &'static str, question: &'static str, oldest: [u32; 2]) -> Self {
        Self {
            name,
            package,
            question,
            oldest,
        }
    }

    /// Returns the program in `PATH`, unless it is too old.
    pub(crate) fn in_path(&self) -> Option<PathBuf> {
        install::find(self.name).filter(|_| is_recent(self.name, self.question, self.oldest))
    }

    /// Installs the program unless it is there, and returns its path.
    pub(crate) fn install(&self, context: &Context) -> Result<PathBuf> {
        if let Some(program) = self.in_path() {
            return Ok(program);
        }
        let (name, [major, minor]) = (self.name, self.oldest);
        let folder = install::conda(context, &[self.package]);
        Ok(folder
            .context(format!("PATH has no {name} {major}.{minor} or later"))?
            .join(name))
    }
}

/// Returns whether `PATH` has the program in the version `oldest` or a later one. It prints its version for `question`.
pub(crate) fn is_recent(name: &str, question: &str, oldest: [u32; 2]) -> bool {
    let output = Command::new(name).arg(question).output();
    output.is_ok_and(|output| version_in(&String::from_utf8_lossy(&output.stdout)) >= Some(oldest))
}

/// Returns the first `MAJOR.MINOR` in a text.
fn version_in(text: &str) -> Option<[u32; 2]> {
    text.split(|sign: char| sign != '.' && !sign.is_ascii_digit())
        .find_map(|word| {
            let mut numbers = word.split('.');
            Some([numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?])
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_found_among_other_text() {
        assert_eq!(version_in("go version go1.19.8 linux/amd64"), Some([1, 19]));
        assert_eq!(
            version_in("|  ,----.\ncosign: A tool.\nGitVersion:    v3.0.4"),
            Some([3, 0])
        );
        assert_eq!(version_in("devel"), None);
    }
}

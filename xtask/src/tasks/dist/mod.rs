//! `cargo xtask dist`: builds what users install, from the sources in `dist`.
//!
//! The program is compiled for each architecture (`cross`), where possible with a profile (`profile`), and put into the
//! tree of the archive (`archive`). Every other artifact wraps files of that tree.

mod archive;
pub(crate) mod cross;
pub(crate) mod files;
pub(crate) mod images;
mod manual;
mod materials;
pub(crate) mod packages;
mod profile;
pub(crate) mod release;
pub(crate) mod training;
mod wheel;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::harness::context::{Context, Tally};
use crate::harness::install;

pub use archive::stage;
pub use release::{Arch, Binary, VERSION};

/// Options of `cargo xtask dist`.
#[derive(clap::Args)]
pub struct Options {
    /// What to build (default: everything)
    kinds: Vec<Kind>,
    #[command(flatten)]
    programs: Programs,
}

/// A kind of artifact.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Archives with the layout of Apache's
    Binary,
    /// Packages for Debian and Ubuntu
    Deb,
    /// Packages for Red Hat, Fedora and SUSE
    Rpm,
    /// Python wheels with fixtures for pytest
    Wheel,
    /// Container images
    Image,
    /// The Helm chart
    Chart,
    /// The manual, as web pages with a search
    Manual,
}

impl Kind {
    /// Returns the programs of the system that build this kind, each with its Debian package.
    fn tools(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Binary => &[("tar", "tar"), ("gzip", "gzip")],
            Self::Deb => &[("dpkg-deb", "dpkg"), ("gzip", "gzip"), ("readelf", "binutils")],
            Self::Rpm => &[("rpmbuild", "rpm"), ("gzip", "gzip"), ("readelf", "binutils")],
            Self::Wheel => &[("python3", "python3-venv"), ("readelf", "binutils")],
            Self::Image => images::IMAGE_PROGRAMS,
            Self::Chart => &[],
            Self::Manual => &[("python3", "python3"), ("tar", "tar"), ("gzip", "gzip")],
        }
    }

    pub(crate) fn build(self, context: &Context, binaries: &[Binary], out: &Path) -> Result<()> {
        let mut each = binaries.iter();
        match self {
            Self::Binary => each.try_for_each(|binary| archive::pack(context, binary, out)),
            Self::Deb => each.try_for_each(|binary| packages::deb(context, binary, 1, out)),
            Self::Rpm => each.try_for_each(|binary| packages::rpm(context, binary, 1, out)),
            Self::Wheel => each.try_for_each(|binary| wheel::pack(context, binary, out)),
            Self::Image => images::image(context, binaries, out).map(drop),
            Self::Chart => images::chart(context, out).map(drop),
            Self::Manual => manual::pack(context, out),
        }
    }
}

/// Where the programs in the artifacts come from.
#[derive(clap::Args)]
pub struct Programs {
    /// Compile only for this architecture (default: both)
    #[arg(long, value_delimiter = ',')]
    pub(crate) arch: Vec<Arch>,
    /// Wrap this program instead of compiling; may be given once for each architecture
    #[arg(long, value_name = "FILE", conflicts_with = "arch")]
    pub(crate) zebu: Vec<PathBuf>,
    /// Skip the instrumented build and its training, which halves the time and makes the program slower
    #[arg(long, conflicts_with = "zebu")]
    pub(crate) no_profile: bool,
}

impl Programs {
    /// Compiles the programs unless they are given, and makes their trees in `folder`.
    pub(crate) fn stage(&self, context: &Context, folder: &Path) -> Result<Vec<Binary>> {
        let programs: Result<Vec<PathBuf>> = if self.zebu.is_empty() {
            or_all(&self.arch)
                .iter()
                .map(|arch| profile::build(context, *arch, !self.no_profile))
                .collect()
        } else {
            self.zebu.iter().map(|path| Ok(std::path::absolute(path)?)).collect()
        };
        let programs = programs?;
        let native = programs
            .iter()
            .find(|path| Arch::of(path).is_ok_and(|arch| arch == Arch::HOST));
        let mut binaries = Vec::new();
        for program in &programs {
            let machine = Arch::of(program)?.machine();
            let tree = folder.join(machine);
            ensure!(!tree.exists(), "there are two programs for {machine}");
            binaries.push(archive::stage_with(
                context,
                program,
                native.map(PathBuf::as_path),
                &tree,
            )?);
        }
        Ok(binaries)
    }
}

/// Runs `cargo xtask dist`.
///
/// # Errors
/// When a tool is missing or fails.
pub fn run(context: &Context, options: &Options) -> Result<Tally> {
    let (kinds, programs) = (or_all(&options.kinds), &options.programs);
    install::require(&tools(kinds))?;
    let trees = files::scratch(context)?;
    let binaries = match kinds.iter().all(|kind| matches!(kind, Kind::Chart | Kind::Manual)) {
        true => Vec::new(),
        false => programs.stage(context, trees.path())?,
    };
    let out = context.workspace().target().join("dist");
    fs::create_dir_all(&out)?;
    for kind in kinds {
        // An interrupted build must not leave half a file among the finished ones.
        let unfinished = files::scratch(context)?;
        kind.build(context, &binaries, unfinished.path())?;
        for name in files::list(unfinished.path())? {
            let path = out.join(release::published_name(&name));
            fs::rename(unfinished.path().join(name), &path)?;
            context.announce(&format!("{} ({} kB)", path.display(), path.metadata()?.len() / 1000));
        }
        files::write_checksums(context, &out)?;
    }
    Ok(Tally::ONE_PASSED)
}

pub(crate) fn tools(kinds: &[Kind]) -> Vec<(&'static str, &'static str)> {
    kinds.iter().flat_map(|kind| kind.tools()).copied().collect()
}

pub(crate) fn or_all<T: ValueEnum>(chosen: &[T]) -> &[T] {
    if chosen.is_empty() { T::value_variants() } else { chosen }
}

//! Builds the images and the chart for `cargo xtask dist`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::harness::context::Context;
use crate::harness::install;
use crate::tasks::dist::{Binary, VERSION};

/// The programs that [`image`] needs, with their Debian packages.
pub(crate) const IMAGE_PROGRAMS: &[(&str, &str)] =
    &[("podman", "podman"), ("mmdebstrap", "mmdebstrap"), ("runc", "runc")];

/// Builds the full and the small image, each as one OCI archive for the architectures of all `binaries`.
///
/// # Errors
/// When Debian's packages cannot be downloaded, or podman fails.
pub(crate) fn image(context: &Context, binaries: &[Binary], out: &Path) -> Result<Vec<PathBuf>> {
    let mut command = Command::new(context.workspace().root().join("dist/image/build.sh"));
    command.arg(VERSION).arg(out);
    for binary in binaries {
        command.arg(binary.arch.debian()).arg(&binary.tree);
    }
    fs::create_dir_all(out)?;
    context.run(&mut command)?;
    Ok(["", "-small"]
        .map(|kind| out.join(format!("zebu-{VERSION}{kind}.oci.tar")))
        .into())
}

/// Packages the chart.
///
/// # Errors
/// When Helm is missing or fails.
pub(crate) fn chart(context: &Context, out: &Path) -> Result<Vec<PathBuf>> {
    let package = [
        "package",
        "dist/chart",
        "--version",
        VERSION,
        "--app-version",
        VERSION,
        "--destination",
    ];
    context.run(Command::new(install::HELM.install(context)?).args(package).arg(out))?;
    Ok(vec![out.join(format!("zebu-{VERSION}.tgz"))])
}

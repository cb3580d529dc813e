//! Tests the images and the chart. The tests themselves are in `interop/containers`.

use std::path::{self, PathBuf};
use std::{env, fs, process};

use anyhow::{Result, ensure};
use zebu_testkit::java::JavaVersion;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::launch::Suite;
use crate::tasks::dist::images::{IMAGE_PROGRAMS, image};
use crate::tasks::dist::{self, VERSION};

const PYTHON: &[&str] = &[
    "kazoo==2.11.0",
    "pure-sasl==0.6.2",
    "pytest==9.2.0",
    "pyyaml==6.0.5",
    "ruff==0.17.9",
];
const CLUSTER: &[&str] = &[
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "etcd=3.4.16",
    "coredns=1.8.4",
    "docker-compose",
];
const RUNTIMES: &[(&str, &str)] = &[
    ("catatonit", "catatonit"),
    ("containerd", "containerd"),
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
    ("/usr/lib/podman/aardvark-dns", "aardvark-dns"),
    ("/usr/lib/podman/netavark", "netavark"),
];

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[Need::PythonLinters, Need::Shellcheck, Need::Helm];

/// Options of `cargo xtask containers`.
#[derive(clap::Args)]
pub struct Options {
    /// Run only these tests, such as test_images, test_pods or test_pravega (pytest's -k)
    #[arg(default_value = "")]
    only: String,
    /// Upgrade from this copy of Bitnami's chart instead of a small chart with the same names
    #[arg(long, value_name = "FOLDER")]
    bitnami: Option<PathBuf>,
}

impl Suite for Options {
    const NAME: &str = "containers";

    fn needs(&self) -> Vec<Need> {
        [NEEDS, &[Need::Java, Need::MavenZooKeeper]].concat()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        Ok(step(context)?.plus(long(context, self)?))
    }
}

/// Renders the chart and runs the entry point, as a step of `cargo xtask test`.
///
/// # Errors
/// When a program cannot be installed, or a linter objects.
pub fn step(context: &Context) -> Result<Tally> {
    let python = install::pypi(context, PYTHON)?;
    let scripts = "dist/image dist/recipes interop/containers -name *.sh -exec shellcheck {} +";
    context.run(process::Command::new("find").args(scripts.split(' ')))?;
    for verb in ["check", "format --check"] {
        let mut ruff = process::Command::new(python.join("ruff"));
        context.run(ruff.args(verb.split(' ')).args(["--no-cache", "interop/containers"]))?;
    }
    let mut mypy = process::Command::new(install::pypi(context, install::LINTERS)?.join("mypy"));
    mypy.current_dir(context.workspace().interop_source("containers"));
    context.run(mypy.args(["--cache-dir=/dev/null", "node.py", "test_pravega.py"]))?;
    pytest(
        context,
        process::Command::new(python.join("pytest")).args(["test_chart.py", "test_entrypoint.py", "test_recipes.py"]),
    )
}

fn long(context: &Context, options: &Options) -> Result<Tally> {
    let workspace = context.workspace();
    install::debian(context, &[IMAGE_PROGRAMS, RUNTIMES].concat())?;
    let mut folders = vec![install::pypi(context, PYTHON)?, install::conda(context, CLUSTER)?];
    folders.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let (scratch, logs) = (tempfile::tempdir()?, workspace.logs().join("containers"));
    fs::create_dir_all(&logs)?;
    let binary = dist::stage(context, &workspace.zebu_binary(), &scratch.path().join("release"))?;
    context.run(process::Command::new("strip").arg(binary.program()))?;
    image(context, &[binary], scratch.path())?;
    let mut command = process::Command::new(workspace.interop_source("containers").join("isolate.sh"));
    command
        .args([scratch.path(), &logs])
        .args([
            "pytest",
            "test_images.py",
            "test_dialects.py",
            "test_pods.py",
            "test_pravega.py",
            "-k",
            &options.only,
        ])
        .env("PATH", env::join_paths(folders)?)
        .env("JARS", JavaVersion::Maven395.maven_folder(workspace));
    if let Some(chart) = &options.bitnami {
        command.env("BITNAMI", path::absolute(chart)?);
    }
    pytest(context, &mut command)
}

fn pytest(context: &Context, command: &mut process::Command) -> Result<Tally> {
    command
        .current_dir(context.workspace().interop_source("containers"))
        .args([
            "-v",
            "-rA",
            "--tb=short",
            "-p",
            "no:cacheprovider",
            "--show-capture=stdout",
        ])
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("HELM", install::HELM.install(context)?)
        .env("VERSION", VERSION)
        .env("ZEBU", context.workspace().zebu_binary());
    let (success, output) = context.run_for_result(command)?;
    let mut tally = Tally::default();
    for line in output.lines() {
        let is_failure = line.starts_with("FAILED test_") || line.starts_with("ERROR test_");
        tally.passed += u64::from(line.starts_with("PASSED test_"));
        tally.failed += u64::from(is_failure);
        if is_failure || line.starts_with("measured: ") {
            context.announce(line);
        }
    }
    ensure!(success || tally.failed > 0, "pytest could not run the tests");
    Ok(tally)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_names_the_version_of_kubernetes_that_is_tested() {
        let version = CLUSTER[0].strip_prefix("kubernetes-server=").unwrap();
        let sentence = format!("tested on Kubernetes {},", version.rsplit_once('.').unwrap().0);
        assert!(include_str!("../../../../docs/kubernetes.md").contains(&sentence));
    }
}

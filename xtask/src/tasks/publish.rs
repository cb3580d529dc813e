//! `cargo xtask publish`: pushes and signs the images and the chart that `cargo xtask dist` has built.

use std::net::IpAddr;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::str::FromStr;
use std::{env, fs};

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::digest::{SHA256, digest};

use crate::harness::context::{Context, Tally};
use crate::harness::{install, tools};
use crate::tasks::dist::{VERSION, files};

/// Options of `cargo xtask publish`.
#[derive(clap::Args)]
pub struct Options {
    /// The images become HOST/NAME/zebu, the chart HOST/NAME/charts/zebu. Only a loopback HOST is reached without TLS
    #[arg(long, value_name = "HOST/NAME")]
    pub(crate) registry: Registry,
    /// The folder with the results of `cargo xtask dist image chart` (default: target/dist)
    #[arg(long, value_name = "FOLDER")]
    pub(crate) from: Option<PathBuf>,
    /// Sign with cosign. Without --key, Sigstore certifies the caller's identity and records it in a public log
    #[arg(long)]
    pub(crate) sign: bool,
    /// Sign with this private key of cosign, and contact no service of Sigstore. Its password is in COSIGN_PASSWORD
    #[arg(long, value_name = "FILE|env://VARIABLE", requires = "sign")]
    pub(crate) key: Option<String>,
}

/// A namespace in a registry.
#[derive(Clone, Debug)]
pub(crate) struct Registry {
    /// `HOST/NAME`.
    path: String,
    is_loopback: bool,
}

impl FromStr for Registry {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let path = text.trim_end_matches('/');
        if path.contains("://") || path.contains('@') {
            return Err("write HOST/NAME without a scheme, a login or a digest");
        }
        let (authority, name) = path
            .split_once('/')
            .ok_or("write HOST/NAME, such as localhost:5000/team")?;
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, Some(port)),
            _ => (authority, None),
        };
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
        let is_name = is_word(&host.to_ascii_lowercase()) && !host.contains('_');
        if !is_name && address.is_none() || port.is_some_and(|port| port.parse::<u16>().is_err()) {
            return Err("HOST must be a host name or an address, with or without a port");
        }
        // Container tools take any other word for the name of a user at their default registry.
        if !authority.contains(['.', ':']) && host != "localhost" {
            return Err("HOST must have a dot or a port, or be localhost");
        }
        if is_docker_hub(host) {
            return Err(
                "Docker Hub allows only names of two levels, and the chart is NAME/charts/zebu: use another registry",
            );
        }
        if !name.split('/').all(is_word) {
            return Err("NAME may have lower-case letters and digits, with . _ - / between them, and no tag");
        }
        Ok(Self {
            path: path.to_owned(),
            is_loopback: host == "localhost" || address.is_some_and(|address| address.is_loopback()),
        })
    }
}

/// Docker Hub has several names, such as `docker.io`, `registry-1.docker.io` and `registry.hub.docker.com`.
fn is_docker_hub(host: &str) -> bool {
    let host = format!(".{}", host.to_ascii_lowercase());
    host.ends_with(".docker.io") || host.ends_with(".hub.docker.com")
}

fn is_word(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.chars().all(|c| is_plain(c) || "._-".contains(c))
}

/// Runs `cargo xtask publish`. It uses the logins that skopeo, Helm and cosign have stored, so it handles no secret.
///
/// # Errors
/// When a file is missing or damaged, in which case nothing is pushed, or when a push or a signature fails.
pub fn run(context: &Context, options: &Options) -> Result<Tally> {
    let Registry { path, is_loopback } = &options.registry;
    let default = context.workspace().target().join("dist");
    let from = path::absolute(options.from.as_ref().unwrap_or(&default))?;
    let images = [VERSION.to_owned(), format!("{VERSION}-small")].map(|tag| (format!("zebu-{tag}.oci.tar"), tag));
    let chart = format!("zebu-{VERSION}.tgz");
    for name in images.iter().map(|(name, _)| name).chain([&chart]) {
        verify(context, &from, name)?;
    }
    install::require(&[("skopeo", "skopeo")])?;
    let helm = install::HELM.install(context)?;
    let scratch = files::scratch(context)?;
    point_chart_at(context, &helm, &from.join(&chart), path, scratch.path())?;

    let cosign = options.sign.then(|| tools::COSIGN.install(context)).transpose()?;
    let sign = |reference: &str| match &cosign {
        Some(cosign) => sign(context, cosign, options, reference),
        None => Ok(()),
    };
    let copy = |name: &str, image: &str| {
        let mut copy = skopeo(&from);
        copy.args(["copy", "--all", "--preserve-digests", "--retry-times=3"])
            .args(is_loopback.then_some("--dest-tls-verify=false"))
            .args([format!("oci-archive:{name}"), format!("docker://{image}")]);
        context
            .run(&mut copy)
            .with_context(|| format!("cannot push {image}; a registry that wants a login needs `skopeo login`"))
    };
    // The images get their tags only when both are there and signed, so that nobody pulls half a release.
    for (name, _) in &images {
        let digest = digest_of(skopeo(&from).args(["inspect", "--raw", &format!("oci-archive:{name}")]))?;
        let image = format!("{path}/zebu@{digest}");
        copy(name, &image)?;
        sign(&image)?;
    }
    for (name, tag) in &images {
        let image = format!("{path}/zebu:{tag}");
        copy(name, &image)?;
        context.announce(&image);
    }
    // The chart comes last, so that it never names an image that is not there.
    let charts = format!("oci://{path}/charts");
    let mut push = Command::new(helm);
    push.arg("push").arg(scratch.path().join(chart)).arg(&charts);
    context
        .run(push.args(is_loopback.then_some("--plain-http")))
        .with_context(|| {
            format!("cannot push to {charts}; a registry that wants a login needs `helm registry login`")
        })?;
    if options.sign {
        let mut inspect = skopeo(&from);
        inspect
            .args(["inspect", "--raw"])
            .args(is_loopback.then_some("--tls-verify=false"));
        let digest = digest_of(inspect.arg(format!("docker://{path}/charts/zebu:{VERSION}")))?;
        sign(&format!("{path}/charts/zebu@{digest}"))?;
    }
    context.announce(&format!("{charts}/zebu:{VERSION}"));
    Ok(Tally::ONE_PASSED)
}

/// skopeo would end a path at its first colon, so it runs in the folder and gets only the names of files.
fn skopeo(folder: &Path) -> Command {
    let mut command = Command::new("skopeo");
    command.current_dir(folder);
    command
}

/// Returns the digest of the manifest that a command prints. [`Context::run`] would change the ends of its lines.
fn digest_of(inspect: &mut Command) -> Result<String> {
    let output = inspect.output().context("cannot start skopeo")?;
    let cause = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{inspect:?} failed: {cause}");
    let sum = digest(&SHA256, &output.stdout);
    let hex: String = sum.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("sha256:{hex}"))
}

fn sign(context: &Context, cosign: &Path, options: &Options, reference: &str) -> Result<()> {
    let mut command = Command::new(cosign);
    command.args(["sign", "--yes"]);
    command.args(options.registry.is_loopback.then_some("--allow-http-registry"));
    if let Some(key) = &options.key {
        // A relative path is meant from the caller's folder.
        command.current_dir(".");
        // Without the variable, cosign would ask for the password, but it has no terminal here.
        command.env("COSIGN_PASSWORD", env::var_os("COSIGN_PASSWORD").unwrap_or_default());
        command.args(["--use-signing-config=false", "--tlog-upload=false", "--key", key]);
    }
    let signed = context.run(command.arg(reference));
    signed.with_context(|| format!("cannot sign {reference}")).map(drop)
}

/// Checks that a file is the one that `SHA256SUMS` lists.
fn verify(context: &Context, folder: &Path, name: &str) -> Result<()> {
    const REMEDY: &str = "run `cargo xtask dist image chart`";
    let file = folder.join(name);
    ensure!(file.is_file(), "{} is missing: {REMEDY}", file.display());
    let list = folder.join("SHA256SUMS");
    let sums = fs::read_to_string(&list).with_context(|| format!("cannot read {}: {REMEDY}", list.display()))?;
    let sum = context.run(Command::new("sha256sum").arg(name).current_dir(folder))?;
    ensure!(
        sums.lines().any(|line| line == sum.trim_end()),
        "{} does not match SHA256SUMS: {REMEDY}",
        file.display()
    );
    Ok(())
}

/// Packs the chart again into `out`, with the published image as its default.
fn point_chart_at(context: &Context, helm: &Path, chart: &Path, registry: &str, out: &Path) -> Result<()> {
    context.run(Command::new("tar").arg("-xzf").arg(chart).current_dir(out))?;
    let values = out.join("zebu/values.yaml");
    files::write(&values, &with_registry(&fs::read_to_string(&values)?, registry)?)?;
    context.run(Command::new(helm).args(["package", "zebu"]).current_dir(out))?;
    Ok(())
}

/// Sets `image.registry` in the text of `values.yaml`. A YAML library would drop the comments, which are its manual.
fn with_registry(values: &str, registry: &str) -> Result<String> {
    let mut lines: Vec<String> = values.lines().map(str::to_owned).collect();
    let below = lines.iter_mut().skip_while(|line| *line != "image:").skip(1);
    let mut block = below.take_while(|line| !line.starts_with(char::is_alphabetic));
    let Some(line) = block.find(|line| line.starts_with("  registry:")) else {
        bail!("values.yaml of the chart has no image.registry");
    };
    *line = format!("  registry: \"{registry}\"");
    Ok(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_registry_on_loopback_is_reached_without_tls() {
        for (text, is_loopback) in [
            ("localhost/a", true),
            ("127.0.0.1:5000/a/b-c/", true),
            ("[::1]:5000/a", true),
            ("localhost.example/a", false),
            ("127.0.0.1.example/a", false),
            ("Registry:5000/a", false),
        ] {
            assert_eq!(text.parse::<Registry>().unwrap().is_loopback, is_loopback, "{text}");
        }
    }

    #[test]
    fn text_that_is_not_host_and_name_is_refused() {
        for text in [
            "",
            "team/zebu",
            "a.example",
            "a.example/",
            "https://a.example/b",
            "user:secret@a.example/b",
            "a.example/Team",
            "a.example/b:1",
            "a.example/b//c",
            "a.example/b c",
            "a.example:http/b",
            "-a.example/b",
        ] {
            assert!(text.parse::<Registry>().is_err(), "{text}");
        }
    }

    #[test]
    fn docker_hub_is_refused_under_each_of_its_names() {
        for host in [
            "docker.io",
            "Docker.IO:443",
            "index.docker.io",
            "registry-1.docker.io",
            "registry.hub.docker.com",
        ] {
            let error = format!("{host}/team").parse::<Registry>().unwrap_err();
            assert!(error.starts_with("Docker Hub"), "{host}: {error}");
        }
        for text in ["mydocker.io/team", "docker.io.example/team", "a.example/docker.io"] {
            assert!(text.parse::<Registry>().is_ok(), "{text}");
        }
    }

    #[test]
    fn only_the_registry_of_the_image_is_set() {
        let values = "a:\n  registry: x\nimage:\n  # why\n  registry: \"\"\nb:\n  registry: x\n";
        assert_eq!(with_registry(values, "h/n").unwrap(), values.replace("\"\"", "\"h/n\""));
        assert!(with_registry("image:\n  tag: x\nb:\n  registry: x\n", "h/n").is_err());
    }
}

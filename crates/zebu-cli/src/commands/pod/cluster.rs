//! Asks Kubernetes how many pods a StatefulSet shall have. A pod that stops cannot learn this from its ConfigMap, which
//! the kubelet updates late, and not at all once the pod is being deleted.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;
use ureq::Agent;
use ureq::tls::{PemItem, TlsConfig, parse_pem};
use zebu_proto::quorum::HostPort;

use super::Result;
use super::files::at;

const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Returns `spec.replicas`, or 0 if the StatefulSet is deleted. `account` has the files `token`, `ca.crt` and `namespace`.
pub(super) fn replicas(account: &Path, name: &str) -> Result<i64> {
    count(account, name, "spec")
}

/// Returns the number of pods that exist, including those that are stopping.
pub(super) fn pods(account: &Path, name: &str) -> Result<i64> {
    count(account, name, "status")
}

fn count(account: &Path, name: &str, part: &str) -> Result<i64> {
    let read = |file| at(&account.join(file), |path| fs::read_to_string(path));
    let variable = |name| env::var(name).map_err(|error| format!("{name}: {error}"));
    let server = HostPort {
        host: variable("KUBERNETES_SERVICE_HOST")?,
        port: variable("KUBERNETES_SERVICE_PORT")?.parse()?,
    };
    let namespace = read("namespace")?;
    let url = format!("https://{server}/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}/scale");
    let request = agent(&read("ca.crt")?).get(&url);
    let login = format!("Bearer {}", read("token")?);
    match request.header("Authorization", login).call() {
        Ok(mut response) => in_scale(&response.body_mut().read_to_vec()?, part),
        Err(ureq::Error::StatusCode(404)) => Ok(0),
        Err(error) => Err(format!("{url}: {error}; check the chart's Role, and the network policies").into()),
    }
}

fn agent(authorities: &str) -> Agent {
    let certificates = parse_pem(authorities.as_bytes()).filter_map(|item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    });
    let tls = TlsConfig::builder()
        .root_certs(certificates.into())
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let config = Agent::config_builder().tls_config(tls.build()).proxy(None);
    config.timeout_global(Some(ANSWER_MAX)).build().into()
}

fn in_scale(body: &[u8], part: &str) -> Result<i64> {
    let scale: Value = serde_json::from_slice(body)?;
    match scale["kind"] == "Scale" {
        // Kubernetes leaves out a zero.
        true => Ok(scale[part]["replicas"].as_i64().unwrap_or_default()),
        false => Err("Kubernetes has not answered with the scale of the StatefulSet".into()),
    }
}

//! Certificates for a server and its clients, created with OpenSSL.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::harness::context::Context;

/// Days until the certificates expire.
const DAYS: &str = "2";
/// The part of the distinguished name that all certificates share. It contains an umlaut and a comma, to test that zebu
/// formats special characters as Java does.
const ORGANIZATION: &str = "/L=München/O=Acme, Inc.";

/// A certificate authority for tests. Its own certificate is `ca.pem`. Issuing a certificate for `server`, for example,
/// creates `server.pem`, `server.key` and the combined file `server-both.pem`.
#[derive(Debug)]
pub(super) struct Authority<'a> {
    context: &'a Context,
    folder: PathBuf,
}

impl<'a> Authority<'a> {
    /// Creates a certificate authority with its files in `folder`.
    pub(super) fn create(context: &'a Context, folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let authority = Self {
            context,
            folder: folder.to_owned(),
        };
        authority.openssl(&[
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-days",
            DAYS,
            "-subj",
            "/CN=authority",
            "-keyout",
            "ca.key",
            "-out",
            "ca.pem",
        ])?;
        Ok(authority)
    }

    /// Returns the folder containing the authority's files.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Issues a client certificate that also works as a server certificate on this machine.
    pub(super) fn issue(&self, name: &str) -> Result<()> {
        let (certificate, key, request) = (format!("{name}.pem"), format!("{name}.key"), format!("{name}.csr"));
        let subject = format!("{ORGANIZATION}/CN={name}");
        self.openssl(&[
            "req",
            "-new",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-utf8",
            "-subj",
            &subject,
            "-addext",
            "subjectAltName=IP:127.0.0.1,DNS:localhost",
            "-keyout",
            &key,
            "-out",
            &request,
        ])?;
        self.openssl(&[
            "x509",
            "-req",
            "-in",
            &request,
            "-CA",
            "ca.pem",
            "-CAkey",
            "ca.key",
            "-days",
            DAYS,
            "-copy_extensions",
            "copy",
            "-out",
            &certificate,
        ])?;
        let read =
            |file: &str| fs::read_to_string(self.folder.join(file)).with_context(|| format!("cannot read {file}"));
        let both = read(&certificate)? + &read(&key)?;
        fs::write(self.folder.join(format!("{name}-both.pem")), both).context("cannot write a certificate with its key")
    }

    fn openssl(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new("openssl");
        self.context.run(command.args(arguments).current_dir(&self.folder))?;
        Ok(())
    }
}

/// Returns the subject of the named client's certificate. The server uses it as the client's `x509` identity.
pub(super) fn id(name: &str) -> String {
    format!(r"CN={name},O=Acme\, Inc.,L=München")
}

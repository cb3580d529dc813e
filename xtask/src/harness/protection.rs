//! Sets up TLS and SASL between the members of an ensemble, with files that both zebu and Java can read.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::harness::certificates::{Authority, PKCS_ECDSA_P256_SHA256};
use crate::harness::kdc::Kdc;
use zebu_testkit::ensemble::{Place, Setup};

/// JAAS configuration for password authentication. All members share one user.
const JAAS: &str = r#"
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required user_member="the password of members";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required username="member" password="the password of members";
};
"#;

const REALM: &str = "EXAMPLE.COM";
/// The service part of the members' Kerberos principals (`service/host`).
const SERVICE: &str = "zkquorum";

/// Whether the connections between members use TLS and SASL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Protection {
    /// Whether all server-to-server ports use mutual TLS.
    pub(crate) tls: bool,
    /// How members must authenticate.
    pub(crate) sasl: Sasl,
}

/// How the members of an ensemble authenticate to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Sasl {
    /// No authentication.
    #[default]
    No,
    /// With a password (DIGEST-MD5).
    Password,
    /// Kerberos authentication. Each member has its own address and principal.
    Kerberos,
}

impl Protection {
    /// Returns a suffix for the test case name, such as `, with TLS`.
    pub(crate) fn name(self) -> String {
        let sasl = match self.sasl {
            Sasl::No => None,
            Sasl::Password => Some("passwords"),
            Sasl::Kerberos => Some("Kerberos"),
        };
        let parts: Vec<&str> = self.tls.then_some("TLS").into_iter().chain(sasl).collect();
        match parts.is_empty() {
            true => String::new(),
            false => format!(", with {}", parts.join(" and ")),
        }
    }

    /// Writes the TLS and SASL files into the ensemble's directory `dir`, and adds the matching settings to `setup`.
    /// With Kerberos, returns the KDC, which must be kept alive while the members run.
    ///
    /// # Errors
    /// When a file cannot be written, or the KDC does not start.
    pub(crate) fn add_to(self, setup: &mut Setup, places: &[Place], dir: &Path) -> Result<Option<Kdc>> {
        if self.tls {
            let (key_store, trust_store) = certificates()?;
            setup.lines.extend([
                "sslQuorum=true".to_owned(),
                format!("ssl.quorum.keyStore.location={}", write(dir, "key.pem", &key_store)?),
                format!(
                    "ssl.quorum.trustStore.location={}",
                    write(dir, "trusted.pem", &trust_store)?
                ),
            ]);
        }
        if self.sasl != Sasl::No {
            setup.lines.extend(SASL_STEPS.map(str::to_owned));
        }
        match self.sasl {
            Sasl::No => Ok(None),
            Sasl::Password => add_users(setup, dir).map(|()| None),
            Sasl::Kerberos => add_principals(setup, places, dir).map(Some),
        }
    }
}

/// The server-to-server SASL settings, in the order they must be enabled on a running ensemble.
pub(crate) const SASL_STEPS: [&str; 3] = [
    "quorum.auth.enableSasl=true",
    "quorum.auth.learnerRequireSasl=true",
    "quorum.auth.serverRequireSasl=true",
];

/// Writes the JAAS file with the user name and password that all members share, and adds its path to the settings.
///
/// # Errors
/// When the file cannot be written.
pub(crate) fn add_users(setup: &mut Setup, dir: &Path) -> Result<()> {
    // Disable FIPS mode, in which Java servers refuse to authenticate each other with passwords. Disabling it also
    // enables host name verification for TLS connections.
    setup.lines.push("fips-mode=false".to_owned());
    let file = write(dir, "jaas.conf", JAAS)?;
    let properties = &mut setup.java.properties;
    properties.push(("java.security.auth.login.config".to_owned(), file));
    Ok(())
}

/// Starts a KDC with one principal per member, writes each member's JAAS file, and enables Kerberos in `setup`.
fn add_principals(setup: &mut Setup, places: &[Place], dir: &Path) -> Result<Kdc> {
    const KEYTAB: &str = "members.keytab";
    let folder = dir.join("kdc");
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let principals: Vec<String> = places
        .iter()
        .map(|place| format!("{SERVICE}/{}", place.address))
        .collect();
    let names: Vec<&str> = principals.iter().map(String::as_str).collect();
    let kdc = Kdc::start(&folder, REALM, &names)?;
    for (principal, sid) in names.iter().zip(1..) {
        kdc.export(principal, KEYTAB)?;
        let entry = format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=\"{}\" \
             principal=\"{principal}@{REALM}\";",
            kdc.file(KEYTAB)
        );
        let member = dir.join(sid.to_string());
        fs::create_dir_all(&member).with_context(|| format!("cannot make {}", member.display()))?;
        let sections = format!("QuorumServer {{ {entry} }};\nQuorumLearner {{ {entry} }};\n");
        write(&member, "jaas.conf", &sections)?;
    }
    setup
        .lines
        .push(format!("quorum.auth.kerberos.servicePrincipal={SERVICE}/_HOST"));
    setup.java.properties.extend([
        // Use a relative path, because each server has its own JAAS file in its working directory.
        ("java.security.auth.login.config".to_owned(), "jaas.conf".to_owned()),
        ("java.security.krb5.conf".to_owned(), kdc.file("krb5.conf")),
    ]);
    Ok(kdc)
}

fn write(dir: &Path, name: &str, text: &str) -> Result<String> {
    let path = dir.join(name);
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path.display().to_string())
}

/// Creates a CA and returns two PEM strings: the members' certificate with its private key, and the CA's certificate.
fn certificates() -> Result<(String, String)> {
    let authority = Authority::new("authority of the ensemble")?;
    Ok((authority.issue(&PKCS_ECDSA_P256_SHA256)?, authority.pem()))
}

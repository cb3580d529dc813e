//! A Kerberos KDC for the test suites.
//!
//! The MIT KDC listens on a free loopback port and keeps its configuration and database in a temporary folder. The
//! system's own KDC and `/etc/krb5.conf` are left untouched.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use zebu_testkit::ports;
use zebu_testkit::process::Process;

/// Time limit for the KDC to start. It starts quickly, because its database contains only a few kilobytes.
const READY_WITHIN: Duration = Duration::from_secs(20);

/// A running KDC and its files. Dropping this value stops the process.
pub(crate) struct Kdc {
    folder: PathBuf,
    _process: Process,
}

impl Kdc {
    /// Starts a KDC for `realm` with the given principals. `folder` must exist; all files are created there.
    pub(crate) fn start(folder: &Path, realm: &str, principals: &[&str]) -> Result<Self> {
        let address = ports::loopback(ports::free_port()?);
        let path = folder.display();
        let client_settings = format!(
            "[libdefaults]\ndefault_realm = {realm}\ndns_lookup_kdc = false\ndns_canonicalize_hostname = false\nrdns = false\n\
             [realms]\n{realm} = {{\n  kdc = {address}\n}}\n"
        );
        let kdc_settings = format!(
            "[kdcdefaults]\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             [realms]\n{realm} = {{\n  database_name = {path}/database\n  key_stash_file = {path}/stash\n  acl_file = {path}/acl\n  \
             max_renewable_life = 7d\n  default_principal_flags = +preauth\n}}\n[logging]\nkdc = STDERR\n"
        );
        fs::write(folder.join("krb5.conf"), client_settings)?;
        fs::write(folder.join("kdc.conf"), kdc_settings)?;
        administer(
            folder,
            "/usr/sbin/kdb5_util",
            &["create", "-r", realm, "-s", "-P", "master"],
        )?;
        for principal in principals {
            administer(
                folder,
                "/usr/sbin/kadmin.local",
                &["-q", &format!("addprinc -randkey {principal}")],
            )?;
        }
        let mut command = Command::new("/usr/sbin/krb5kdc");
        command.args(["-n", "-r", realm]).envs(environment(folder));
        let mut process = Process::spawn("krb5kdc", &mut command, &folder.join("kdc.log"))?;
        process.wait_until_listening(address, READY_WITHIN)?;
        Ok(Self {
            folder: folder.to_owned(),
            _process: process,
        })
    }

    /// Creates a new key for the principal and adds it to the keytab. The old keys remain in the file.
    pub(crate) fn export(&self, principal: &str, keytab: &str) -> Result<()> {
        administer(
            &self.folder,
            "/usr/sbin/kadmin.local",
            &["-q", &format!("ktadd -k {keytab} {principal}")],
        )
    }

    /// Obtains a ticket for the principal using its key from the keytab, and stores the ticket in `cache`.
    pub(crate) fn log_in(&self, principal: &str, keytab: &str, cache: &str) -> Result<()> {
        administer(&self.folder, "kinit", &["-k", "-t", keytab, "-c", cache, principal])
    }

    /// Returns the folder containing the KDC's files.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the path of a file in the KDC's folder. For example, `file("krb5.conf")` gives the path of the Kerberos
    /// configuration for clients and servers.
    pub(crate) fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }
}

/// Returns the environment variables that point to the Kerberos configuration files.
fn environment(folder: &Path) -> [(&'static str, PathBuf); 2] {
    [
        ("KRB5_CONFIG", folder.join("krb5.conf")),
        ("KRB5_KDC_PROFILE", folder.join("kdc.conf")),
    ]
}

fn administer(folder: &Path, program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(folder)
        .envs(environment(folder))
        .output()
        .with_context(|| format!("cannot start {program}"))?;
    // `kadmin.local` exits with 0 even if it fails, so also look for error lines that start with its name.
    let errors = String::from_utf8_lossy(&output.stderr);
    let failed = !output.status.success() || errors.lines().any(|line| line.starts_with("kadmin.local: "));
    ensure!(!failed, "{program} {}: {errors}", arguments.join(" "));
    Ok(())
}

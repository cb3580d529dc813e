//! Configuration keys for SASL and Kerberos, both for clients and between servers.

use std::path::PathBuf;

use super::PropertyName::{Bare, FileOnly, Prefixed};
use super::{Key, flag, nothing, switch, text, used};
use crate::table::draft::Draft;
use crate::table::value::Set;

/// Text of the notice for SASL settings that were proposed for ZooKeeper but never released. These settings have no
/// effect, yet many configuration files contain them.
const NEVER: &str = "no ZooKeeper release has ever used it";
const SECTION: &str = "the name of a section in the JAAS file";

pub(super) static KEYS: &[Key] = &[
    // Clients
    text("java.security.auth.login.config", Bare, "a file", |d, text| {
        d.config.sasl.jaas_file = file_of_jvm(text);
        Some(())
    })
    .about("JAAS file with users, passwords and keytabs"),
    text("sasl.serverconfig", Prefixed, SECTION, |d, text| {
        replace(&mut d.config.sasl.section, text)
    })
    .about("section of the JAAS file for clients"),
    text("superUser", Prefixed, "a name", add_super_user).about("SASL user whom no ACL limits"),
    text("superUser.N", Prefixed, "a name", add_super_user).about("SASL user whom no ACL limits"),
    text(
        "SASLAuthenticationProvider.superPassword",
        Prefixed,
        "a password",
        |d, text| {
            d.config.sasl.super_password = (!text.is_empty()).then(|| text.into());
            Some(())
        },
    )
    .about("replaces the password of user_super in the JAAS file; without user_super it has no effect"),
    text("letAnySaslUserDoX", Prefixed, "an id", |d, text| {
        d.config.sasl.any_user_id = (!text.is_empty()).then(|| text.to_owned());
        Some(())
    })
    .about("id that stands for every SASL user in ACLs"),
    flag("allowSaslFailedClients", Prefixed, |d, on| {
        d.config.auth.allow_sasl_failed_clients = on;
    })
    .about("true: a client continues without an id after a failed login"),
    switch("sessionRequireClientSASLAuth", |d, on| d.requires_client_sasl = on)
        .about("true: a client must log in with SASL before its first request"),
    switch("sasl.protectRoot", |d, on| d.config.sasl.protects_root = on).about(
        "true: the users of the JAAS file get the top znodes if the ACL of / was never set; exists only in zebu",
    ),
    nothing("requireClientAuthScheme", Prefixed, NEVER),
    nothing("jaasLoginRenew", Prefixed, NEVER),
    // Kerberos
    text("java.security.krb5.conf", Bare, "a file", |d, text| {
        d.config.sasl.kerberos.config_file = file_of_jvm(text);
        Some(())
    })
    .about("Kerberos configuration; /etc/krb5.conf if it is not set"),
    text("java.security.krb5.realm", Bare, "a realm", |d, text| {
        d.config.sasl.kerberos.default_realm = (!text.is_empty()).then(|| text.to_owned());
        Some(())
    })
    .about("default realm, instead of the one in the Kerberos configuration"),
    text("java.security.krb5.kdc", Bare, "hosts between colons", |d, text| {
        let hosts = text.split(':').filter(|host| !host.is_empty());
        d.config.sasl.kerberos.kdcs = hosts.map(str::to_owned).collect();
        Some(())
    })
    .about("KDCs of the default realm, instead of those in the Kerberos configuration"),
    only_true("requireKerberosConfig", |d, on| {
        d.config.sasl.kerberos.requires_config_file = on;
    })
    .about("true: a missing Kerberos configuration is an error"),
    only_true("kerberos.removeHostFromPrincipal", |d, on| {
        d.config.sasl.kerberos.removes_host = on;
    })
    .about("true: the principal's host is omitted from ids in ACLs"),
    only_true("kerberos.removeRealmFromPrincipal", |d, on| {
        d.config.sasl.kerberos.removes_realm = on;
    })
    .about("true: the principal's realm is omitted from ids in ACLs"),
    text("security.auth_to_local", Prefixed, "rules", |d, text| {
        replace(&mut d.config.sasl.kerberos.auth_to_local, text)
    })
    .about("rules that turn principals into short names"),
    only_true("kerberos.canonicalizeHostNames", |d, on| {
        d.config.sasl.kerberos.canonicalizes_hosts = on;
    })
    .about("true: other servers' principals use their canonical DNS names"),
    nothing(
        "kerberos.minReLoginTimeMs",
        Prefixed,
        "zebu never logs in more often than after 80 % of a ticket's life",
    ),
    nothing(
        "kerberos.shutdownTimeoutMs",
        Prefixed,
        "zebu does not wait for the renewal of a ticket when it stops",
    ),
    nothing("kinit", Prefixed, "zebu obtains its tickets without other programs"),
    // Between servers
    flag("quorum.auth.enableSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.enabled = on;
    })
    .about("true: other servers can log in to this one"),
    flag("quorum.auth.serverRequireSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.server_requires = on;
    })
    .about("true: other servers must log in to this one"),
    flag("quorum.auth.learnerRequireSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.learner_requires = on;
    })
    .about("true: this server logs in to others"),
    text("quorum.auth.server.saslLoginContext", FileOnly, SECTION, |d, text| {
        replace(&mut d.config.ensemble.sasl.server_section, text)
    })
    .about("section of the JAAS file with the users of other servers"),
    text("quorum.auth.learner.saslLoginContext", FileOnly, SECTION, |d, text| {
        replace(&mut d.config.ensemble.sasl.learner_section, text)
    })
    .about("section of the JAAS file with which this server logs in to others"),
    text(
        "quorum.auth.kerberos.servicePrincipal",
        FileOnly,
        "a principal",
        |d, text| replace(&mut d.config.ensemble.sasl.service_principal, text),
    )
    .about("Kerberos principal of the other servers; _HOST stands for their host"),
];

/// Creates the row for a setting that is enabled only by the exact value `true`, as in Java's `KerberosName`.
const fn only_true(name: &'static str, set: fn(&mut Draft, bool)) -> Key {
    let word = Set::Word {
        word: "true",
        otherwise: "false",
        set,
    };
    used(name, Prefixed, word)
}

fn add_super_user(draft: &mut Draft, name: &str) -> Option<()> {
    let users = &mut draft.config.auth.super_users;
    users.extend((!name.is_empty()).then(|| name.to_owned()));
    Some(())
}

/// Overwrites a configuration field with `text`, unless `text` is empty.
fn replace(value: &mut String, text: &str) -> Option<()> {
    if !text.is_empty() {
        text.clone_into(value);
    }
    Some(())
}

/// Extracts a file path from a JVM system property, which may hold a path or a `file:` URL. Ignores a leading `=`, as
/// in `-Dname==FILE`, which is Java's syntax for "read only this file".
fn file_of_jvm(text: &str) -> Option<PathBuf> {
    let text = text.strip_prefix('=').unwrap_or(text);
    let path = text.strip_prefix("file:").unwrap_or(text);
    let path = path
        .strip_prefix("//")
        .filter(|path| path.starts_with('/'))
        .unwrap_or(path);
    (!path.is_empty()).then(|| path.into())
}

//! Configuration keys for SASL and Kerberos, both for clients and between servers.

use std::path::PathBuf;

use super::super::draft::Draft;
use super::super::value::Set;
use super::PropertyName::{Bare, FileOnly, Prefixed};
use super::{Key, flag, nothing, switch, text, used};

/// Text of the notice for SASL settings that were proposed for ZooKeeper but never released. These settings have no
/// effect, yet many configuration files contain them.
const NEVER: &str = "no ZooKeeper release has ever used it";
const SECTION: &str = "the name of a section in the JAAS file";

pub(super) static KEYS: &[Key] = &[
    // Clients
    text("java.security.auth.login.config", Bare, "a file", |d, text| {
        d.config.sasl.jaas_file = file_of_jvm(text);
        Some(())
    }),
    text("sasl.serverconfig", Prefixed, SECTION, |d, text| {
        replace(&mut d.config.sasl.section, text)
    }),
    text("superUser", Prefixed, "a name", add_super_user),
    text("superUser.N", Prefixed, "a name", add_super_user),
    text(
        "SASLAuthenticationProvider.superPassword",
        Prefixed,
        "a password",
        |d, text| {
            d.config.sasl.super_password = (!text.is_empty()).then(|| text.into());
            Some(())
        },
    ),
    text("letAnySaslUserDoX", Prefixed, "an id", |d, text| {
        d.config.sasl.any_user_id = (!text.is_empty()).then(|| text.to_owned());
        Some(())
    }),
    flag("allowSaslFailedClients", Prefixed, |d, on| {
        d.config.auth.allow_sasl_failed_clients = on;
    }),
    switch("sessionRequireClientSASLAuth", |d, on| d.requires_client_sasl = on),
    nothing("requireClientAuthScheme", Prefixed, NEVER),
    nothing("jaasLoginRenew", Prefixed, NEVER),
    // Kerberos
    text("java.security.krb5.conf", Bare, "a file", |d, text| {
        d.config.sasl.kerberos.config_file = file_of_jvm(text);
        Some(())
    }),
    text("java.security.krb5.realm", Bare, "a realm", |d, text| {
        d.config.sasl.kerberos.default_realm = (!text.is_empty()).then(|| text.to_owned());
        Some(())
    }),
    text("java.security.krb5.kdc", Bare, "hosts between colons", |d, text| {
        let hosts = text.split(':').filter(|host| !host.is_empty());
        d.config.sasl.kerberos.kdcs = hosts.map(str::to_owned).collect();
        Some(())
    }),
    only_true("requireKerberosConfig", |d, on| {
        d.config.sasl.kerberos.requires_config_file = on;
    }),
    only_true("kerberos.removeHostFromPrincipal", |d, on| {
        d.config.sasl.kerberos.removes_host = on;
    }),
    only_true("kerberos.removeRealmFromPrincipal", |d, on| {
        d.config.sasl.kerberos.removes_realm = on;
    }),
    text("security.auth_to_local", Prefixed, "rules", |d, text| {
        replace(&mut d.config.sasl.kerberos.auth_to_local, text)
    }),
    only_true("kerberos.canonicalizeHostNames", |d, on| {
        d.config.sasl.kerberos.canonicalizes_hosts = on;
    }),
    nothing(
        "kerberos.minReLoginTimeMs",
        Prefixed,
        "zebu never logs in more often than after 80 % of a ticket's life",
    ),
    nothing("kinit", Prefixed, "zebu obtains its tickets without other programs"),
    // Between servers
    flag("quorum.auth.enableSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.enabled = on;
    }),
    flag("quorum.auth.serverRequireSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.server_requires = on;
    }),
    flag("quorum.auth.learnerRequireSasl", FileOnly, |d, on| {
        d.config.ensemble.sasl.learner_requires = on;
    }),
    text("quorum.auth.server.saslLoginContext", FileOnly, SECTION, |d, text| {
        replace(&mut d.config.ensemble.sasl.server_section, text)
    }),
    text("quorum.auth.learner.saslLoginContext", FileOnly, SECTION, |d, text| {
        replace(&mut d.config.ensemble.sasl.learner_section, text)
    }),
    text(
        "quorum.auth.kerberos.servicePrincipal",
        FileOnly,
        "a principal",
        |d, text| replace(&mut d.config.ensemble.sasl.service_principal, text),
    ),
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

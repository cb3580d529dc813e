//! Configuration keys for authentication and access control.

use zebu_proto::DigestAlgorithm;

use super::PropertyName::Prefixed;
use super::{Key, flag, nothing, switch, text, used};
use crate::model::sections::SuperDigest;
use crate::table::tls_draft::items;
use crate::table::value::Set;

/// The supported authentication providers, as listed in error messages. They are the ones built into Java ZooKeeper.
/// The server refuses to start if any other provider is configured, because ignoring the provider would leave data
/// unprotected.
const PROVIDERS: &str = "org.apache.zookeeper.server.auth.NAMEAuthenticationProvider, where NAME is SASL, X509, Digest, IP or Ensemble; \
     zebu cannot load other Java classes";

pub(super) static KEYS: &[Key] = &[
    text("authProvider.N", Prefixed, PROVIDERS, |d, class| {
        if class.is_empty() {
            return Some(());
        }
        match class.strip_prefix("org.apache.zookeeper.server.auth.")? {
            "SASLAuthenticationProvider" => d.config.sasl.acl_scheme = true,
            "EnsembleAuthenticationProvider" => d.has_ensemble_scheme = true,
            "X509AuthenticationProvider" => d.config.auth.x509_scheme = true,
            "DigestAuthenticationProvider" | "IPAuthenticationProvider" => {}
            _ => return None,
        }
        Some(())
    })
    .about(
        "turns on a method of authentication, which you name by its class in Java ZooKeeper; for example, the class \
         SASLAuthenticationProvider lets ACLs name users who log in with SASL",
    ),
    flag("DigestAuthenticationProvider.enabled", Prefixed, |d, on| {
        d.config.auth.digest_enabled = on;
    })
    .about("true: clients can log in with a user name and a password, using the scheme `digest`"),
    used(
        "DigestAuthenticationProvider.superDigest",
        Prefixed,
        Set::Text {
            allowed: "super:DIGEST",
            set: |d, text| {
                // If the value is empty, there is no superuser.
                d.config.auth.super_digest = (!text.is_empty()).then(|| SuperDigest::from(text));
                Some(())
            },
        },
    )
    .about(
        "defines the superuser, a login that bypasses all ACLs; write the value as super:DIGEST, where DIGEST is the \
         Base64-encoded hash of the text `super:PASSWORD`",
    ),
    used(
        "DigestAuthenticationProvider.digestAlg",
        Prefixed,
        Set::Text {
            allowed: "MD5, SHA1, SHA-224, SHA-256, SHA-384, SHA-512, SHA3-224, SHA3-256, SHA3-384 or SHA3-512",
            set: |d, name| {
                d.config.auth.digest_algorithm = DigestAlgorithm::by_name(name)?;
                Some(())
            },
        },
    )
    .about(
        "algorithm that hashes the passwords of clients that log in with the scheme `digest`; use the same algorithm \
         on all servers",
    ),
    switch("digest.checkPasswords", |d, on| d.config.auth.checks_passwords = on).about(
        "true: logins with the scheme `digest` are checked against the users of the JAAS file, and only those users \
         and the superuser satisfy enforce.auth.schemes; exists only in zebu",
    ),
    switch("acl.inherit", |d, on| d.config.auth.inherits_acls = on).about(
        "true: a znode that a client creates with the ACL world:anyone:cdrwa gets its parent's ACL instead, unless the \
         parent is /; use the same value on all servers; exists only in zebu",
    ),
    flag("IPAuthenticationProvider.usexforwardedfor", Prefixed, |d, on| {
        d.config.auth.trusts_forwarded_for = on;
    })
    .about(
        "true: the admin port takes the caller's IP address from the last entry of the HTTP header X-Forwarded-For; \
         this key is meant for an admin port behind a proxy that adds the header",
    ),
    switch("trustLocalOperators", |d, on| d.config.auth.trusts_local_operators = on).about(
        "true: users who connect from and to a loopback address can administer the server without a login; they can make \
         another member the leader, move a server's clients to other members, manage sessions, and change znodes in \
         the web console; exists only in zebu",
    ),
    text("ensembleAuthName", Prefixed, "comma-separated names", |d, list| {
        d.ensemble_names = items(list).map(str::to_owned).collect();
        Some(())
    })
    .about(
        "names of this ensemble, which protect clients from connecting to the wrong ensemble by mistake; a client can \
         state which name it expects, by authenticating with the scheme `ensemble`; if that name is not listed here, \
         the server disconnects the client",
    ),
    switch("enforce.auth.enabled", |d, on| d.enforce_auth = on)
        .about("true: a client must authenticate before its first request"),
    used(
        "enforce.auth.schemes",
        Prefixed,
        Set::Text {
            allowed: "comma-separated schemes",
            set: |d, list| {
                d.enforced_schemes = items(list).map(str::to_owned).collect();
                Some(())
            },
        },
    )
    .about(
        "methods of authentication, of which each client must use one; this key applies only if enforce.auth.enabled \
         is true",
    ),
    used(
        "skipACL",
        Prefixed,
        Set::Word {
            word: "yes",
            otherwise: "no",
            set: |d, on| d.config.auth.skip_acl = on,
        },
    )
    .about("yes: ACLs are ignored"),
    nothing(
        "enableEagerACLCheck",
        Prefixed,
        "in zebu, it is always the leader that checks whether the ACLs allow a write",
    ),
];

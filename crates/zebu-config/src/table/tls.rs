//! Configuration keys for TLS: key stores, trust stores and certificate verification. `ssl.X` applies to client ports,
//! and `ssl.quorum.X` to connections between servers.

use std::num::NonZeroU32;
use std::path::PathBuf;

use zebu_proto::Secret;

use super::PropertyName::{Bare, FileOnly, Prefixed};
use super::{Key, flag, not_yet_but, nothing, switch, text, used};
use crate::model::security::QuorumTls;
use crate::table::tls_draft::{client_auth, items, store_format, versions, versions_of_context};
use crate::table::value::{INT_MAX, Set};

const RELOAD: &str = "zebu always reads key and trust stores again when their files change";
const NO_CLASSES: &str = "nothing, because zebu cannot load Java classes; name key and trust store instead";
pub(super) const VERSIONS: &str = "TLSv1.2, TLSv1.3, or both with a comma between them";
pub(super) const FORMATS: &str = "PKCS12, JKS or PEM; convert a BCFKS store to PKCS12 with keytool -importkeystore";
pub(super) const KEY_STORE: &str = "file with the key of this server and its certificates";
pub(super) const TRUST_STORE: &str = "file with the certificates of trusted authorities";

/// Converts a value to a path. An empty value means that no path is set.
pub(super) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

/// Converts a value to a password. An empty value means that no password is set.
pub(super) fn password(text: &str) -> Option<Secret> {
    (!text.is_empty()).then(|| text.into())
}

/// The four configuration keys that describe a key store or trust store.
macro_rules! store {
    ($name:literal, $kind:literal, $location:expr, $($draft:ident).+) => {
        [
            text(concat!($name, ".location"), Prefixed, "a file", |d, text| {
                d.$($draft).+.path = path(text);
                Some(())
            })
            .about($location),
            text(concat!($name, ".password"), Prefixed, "a password", |d, text| {
                d.$($draft).+.password = password(text);
                Some(())
            })
            .about(concat!("password of the ", $kind)),
            text(concat!($name, ".passwordPath"), Prefixed, "a file", |d, text| {
                d.$($draft).+.password_path = path(text);
                Some(())
            })
            .about(concat!("file with the password of the ", $kind)),
            text(concat!($name, ".type"), Prefixed, FORMATS, |d, text| {
                d.$($draft).+.format = if text.is_empty() { None } else { Some(store_format(text)?) };
                Some(())
            })
            .about(concat!("format of the ", $kind, "; detected automatically")),
        ]
    };
}

/// Creates the rows for all TLS settings that exist for both client ports (`ssl.X`) and server-to-server connections
/// (`ssl.quorum.X`), except the key store and trust store settings.
macro_rules! port {
    ($prefix:literal, $draft:ident) => {
        [
            text(concat!($prefix, "enabledProtocols"), Prefixed, VERSIONS, |d, text| {
                d.$draft.enabled_protocols = Some(versions(text)?);
                Some(())
            })
            .about("versions of TLS"),
            text(
                concat!($prefix, "ciphersuites"),
                Prefixed,
                "comma-separated cipher suite names",
                |d, text| {
                    let names: Vec<_> = items(text).map(str::to_owned).collect();
                    d.$draft.cipher_suites = (!names.is_empty()).then_some(names);
                    Some(())
                },
            )
            .about("cipher suites to offer, by their Java names"),
            text(
                concat!($prefix, "clientAuth"),
                Prefixed,
                "none, want or need",
                |d, text| {
                    d.$draft.client_auth = Some(client_auth(text)?);
                    Some(())
                },
            )
            .about("whether the side that connects must present a certificate"),
            switch(concat!($prefix, "hostnameVerification"), |d, on| {
                d.$draft.verifies_servers = Some(on);
            })
            .about("true: a server whose certificate is for another name is refused"),
            switch(concat!($prefix, "clientHostnameVerification"), |d, on| {
                d.$draft.verifies_clients = Some(on);
            })
            .about("true: a client or server that connects is refused if its certificate is for another name"),
            switch(concat!($prefix, "crl"), |d, on| d.$draft.crl = Some(on))
                .about("true: certificates that their authority has revoked are refused"),
            // This setting exists only in zebu.
            text(concat!($prefix, "crl.location"), Prefixed, "a file", |d, text| {
                d.$draft.crl_file = Some(path(text)?);
                Some(())
            })
            .about("file with revocation lists; without it, they are downloaded from the addresses in certificates"),
            switch(concat!($prefix, "ocsp"), |d, on| d.$draft.ocsp = on)
                .about("true: certificates are checked for revocation with OCSP"),
        ]
    };
}

pub(super) static CLIENT_KEY_STORE: &[Key] = &store!("ssl.keyStore", "key store", KEY_STORE, client_tls.key_store);
pub(super) static CLIENT_TRUST_STORE: &[Key] =
    &store!("ssl.trustStore", "trust store", TRUST_STORE, client_tls.trust_store);
pub(super) static CLIENT_KEY_STORE_FOR_CONNECTING: &[Key] = &store!(
    "ssl.client.keyStore",
    "key store for connecting",
    "file with the key of a client, instead of ssl.keyStore.location; a server does not use it",
    client_tls.client_key_store
);
pub(super) static CLIENT_TRUST_STORE_FOR_ACCEPTING: &[Key] = &store!(
    "ssl.server.trustStore",
    "trust store for accepting",
    "file with the authorities of the clients' certificates, instead of ssl.trustStore.location",
    client_tls.server_trust_store
);
pub(super) static CLIENT_PORT: &[Key] = &port!("ssl.", client_tls);
pub(super) static QUORUM_KEY_STORE: &[Key] =
    &store!("ssl.quorum.keyStore", "key store", KEY_STORE, quorum_tls.key_store);
pub(super) static QUORUM_TRUST_STORE: &[Key] = &store!(
    "ssl.quorum.trustStore",
    "trust store",
    TRUST_STORE,
    quorum_tls.trust_store
);
pub(super) static QUORUM_KEY_STORE_FOR_CONNECTING: &[Key] = &store!(
    "ssl.quorum.client.keyStore",
    "key store for connecting",
    "file with the key that this server presents when it connects to another, instead of ssl.quorum.keyStore.location",
    quorum_tls.client_key_store
);
pub(super) static QUORUM_TRUST_STORE_FOR_ACCEPTING: &[Key] = &store!(
    "ssl.quorum.server.trustStore",
    "trust store for accepting",
    "file with the authorities of the servers that connect to this one, instead of ssl.quorum.trustStore.location",
    quorum_tls.server_trust_store
);
pub(super) static QUORUM_PORT: &[Key] = &port!("ssl.quorum.", quorum_tls);

pub(super) static KEYS: &[Key] = &[
    // Client ports
    switch("client.portUnification", |d, on| {
        d.config.client_tls.port_unification = on
    })
    .about("true: clientPort accepts TLS and plain text"),
    text("ssl.protocol", Prefixed, VERSIONS, |d, text| {
        // The server offers only this version.
        d.client_tls.protocol = Some(versions(text).or_else(|| versions_of_context(text))?);
        Some(())
    })
    .about("version of TLS, if enabledProtocols is not set"),
    text(
        "ssl.authProvider",
        Prefixed,
        "x509, because zebu cannot load Java classes",
        |_, text| ["", "x509"].contains(&text).then_some(()),
    )
    .about("authentication of clients by certificate"),
    text(
        "X509AuthenticationProvider.superUser",
        Prefixed,
        "the subject of a certificate",
        |d, text| {
            d.config.auth.x509_super_user = (!text.is_empty()).then(|| text.to_owned());
            Some(())
        },
    )
    .about("certificate subject of the superuser, who bypasses all ACLs"),
    used(
        "netty.server.outstandingHandshake.limit",
        Prefixed,
        Set::Limit {
            high: INT_MAX,
            unit: "handshakes",
            set: |d, limit: Option<NonZeroU32>| d.config.client_tls.handshakes_max = limit,
        },
    )
    .about("maximum concurrent TLS handshakes per client port"),
    nothing("ssl.allowReverseDnsLookup", Prefixed, "zebu does no reverse DNS lookups of its clients"),
    nothing("client.certReload", Prefixed, RELOAD),
    nothing("ssl.sslProvider", Prefixed, "it selects a Java library"),
    // No refusal as between servers, because Java ZooKeeper ignored this key on its client ports before 3.9.6.
    not_yet_but(
        "ssl.context.supplier.class",
        Prefixed,
        "zebu cannot load Java classes, and uses the key store and the trust store",
        &[""],
    )
    .about("Java class that makes TLS connections"),
    nothing(
        "ssl.handshakeDetectionTimeoutMillis",
        Prefixed,
        "Java ZooKeeper uses it only between servers",
    )
    .about("time in which another server must send its first bytes")
    .counted_in("milliseconds"),
    nothing(
        "jdk.tls.rejectClientInitiatedRenegotiation",
        Bare,
        "zebu never renegotiates a connection",
    ),
    // Between servers
    flag("sslQuorum", FileOnly, |d, on| d.config.ensemble.tls.enabled = on)
    .about("true: connections between servers use TLS"),
    flag("portUnification", FileOnly, |d, on| {
        d.config.ensemble.tls.port_unification = on;
    })
    .about("true: other servers may connect with TLS or in plain text"),
    flag("ssl.quorum.allowReverseDnsLookup", Prefixed, |d, on| {
        d.config.ensemble.tls.allows_reverse_lookup = on;
    })
    .about("false: the certificate of a joining server is not compared with the DNS name of its address"),
    nothing("sslQuorumReloadCertFiles", FileOnly, RELOAD),
    text("ssl.quorum.protocol", Prefixed, VERSIONS, |d, text| {
        d.quorum_tls.protocol = Some(versions_of_context(text)?);
        Some(())
    })
    .about("version of TLS, if enabledProtocols is not set"),
    used(
        "ssl.quorum.handshakeDetectionTimeoutMillis",
        Prefixed,
        Set::OrDefault {
            default: QuorumTls::DETECTION_TIMEOUT_MS_DEFAULT,
            set: |d, ms| d.config.ensemble.tls.detection_timeout_ms = ms,
        },
    )
    .about("time in which another server must send its first bytes")
    .counted_in("milliseconds"),
    text("ssl.quorum.context.supplier.class", Prefixed, NO_CLASSES, |_, text| {
        text.is_empty().then_some(())
    })
    .about("Java class that makes TLS connections"),
    // Client ports and connections between servers
    switch("fips-mode", |d, on| d.fips_mode = Some(on))
    .about("true: no DIGEST-MD5; false: names in the certificates of servers are compared; not set: neither; the default of Java ZooKeeper is true"),
];

//! Tests reading CA certificates.

use std::fs;

use zebu_tls::Problem;

use crate::{PASSWORD, path, store, store_at, subjects};

#[test]
fn trust_stores_from_all_tools_open() {
    for name in ["keytool-trust.p12", "keytool-trust.jks", "openssl-trust.p12"] {
        let mut subjects = subjects(&store(name, PASSWORD).load_authorities().unwrap());
        subjects.sort();
        assert_eq!(subjects, ["CN=middle,O=Acme", "CN=root"], "{name}");
    }
    assert_eq!(
        subjects(&store("root.pem", "").load_authorities().unwrap()),
        ["CN=root"]
    );
}

#[test]
fn trust_store_without_encryption_needs_no_password() {
    for password in ["", PASSWORD] {
        let authorities = store("keytool-trust-open.p12", password).load_authorities().unwrap();
        assert_eq!(subjects(&authorities), ["CN=root"]);
    }
}

#[test]
fn every_certificate_of_a_pem_file_is_trusted() {
    let text = fs::read_to_string(path("root.pem")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let many = folder.path().join("many.pem");
    fs::write(&many, text.repeat(300)).unwrap();
    assert_eq!(store_at(many, "").load_authorities().unwrap().len(), 300);
    // Private keys in a trust store are ignored, even if they cannot be decrypted.
    assert_eq!(
        store("traditional-encrypted.pem", "").load_authorities().unwrap().len(),
        3
    );
}

/// OpenSSL appends trust settings to a `TRUSTED CERTIFICATE`. Once they are stripped, the certificate is identical to
/// the one a peer presents.
#[test]
fn certificate_with_trust_settings_of_openssl_is_an_ordinary_one() {
    let load = |name| store(name, "").load_authorities().unwrap();
    assert_eq!(load("openssl-trusted.pem"), load("root.pem"));
}

#[test]
fn chain_of_a_private_key_is_not_trusted() {
    for name in ["keytool.p12", "keytool.jks", "openssl.p12"] {
        let problem = store(name, PASSWORD).load_authorities().unwrap_err().problem;
        assert!(matches!(problem, Problem::NoAuthority), "{name}: {problem}");
    }
}

#[test]
fn damaged_certificate_is_reported_with_its_position() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    let good = fs::read_to_string(path("root.pem")).unwrap();
    fs::write(
        &file,
        good + "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
    )
    .unwrap();
    let problem = store_at(file, "").load_authorities().unwrap_err().problem;
    assert!(matches!(problem, Problem::Certificate(2)), "{problem}");
}

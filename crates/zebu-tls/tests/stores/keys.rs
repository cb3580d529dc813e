//! Tests reading private keys with their certificates.

use std::fs;
use std::time::{Duration, SystemTime};

use zebu_tls::{Lifetime, Password, Problem, StoreFile};

use crate::{PASSWORD, path, store, store_at, subjects};

/// Loads a key with its chain, and returns the subjects of the certificates.
fn chain(name: &str, password: &str) -> Vec<String> {
    match store(name, password).load_key() {
        Ok(material) => subjects(&material.chain),
        Err(error) => panic!("{error}"),
    }
}

/// Loads a key store that is expected to be rejected, and returns the error message without the file path.
fn refusal(store: &StoreFile) -> String {
    let error = store.load_key().unwrap_err();
    assert!(error.to_string().starts_with(&format!("{}: ", error.path.display())));
    error.problem.to_string()
}

const RSA: [&str; 3] = ["CN=rsa,O=Acme", "CN=middle,O=Acme", "CN=root"];
const EC: [&str; 1] = ["CN=ec,O=Acme"];

#[test]
fn pkcs12_stores_from_all_tools_open() {
    for name in [
        "keytool.p12",
        "keytool-legacy.p12",
        "openssl.p12",
        "openssl-legacy.p12",
        "openssl-without-mac.p12",
    ] {
        assert_eq!(chain(name, PASSWORD), RSA, "{name}");
    }
    assert_eq!(chain("openssl-without-password.p12", ""), RSA);
}

#[test]
fn jks_store_opens() {
    assert_eq!(chain("keytool.jks", PASSWORD), RSA);
}

#[test]
fn all_stores_have_the_same_key() {
    let key = |name| store(name, PASSWORD).load_key().unwrap().key;
    let expected = key("any-order.pem");
    for name in ["keytool.p12", "keytool-legacy.p12", "openssl.p12", "keytool.jks"] {
        assert_eq!(key(name).secret_der(), expected.secret_der(), "{name}");
    }
}

#[test]
fn format_is_detected_from_the_content() {
    let folder = tempfile::tempdir().unwrap();
    for (from, to) in [
        ("keytool.p12", "a.jks"),
        ("keytool.jks", "b.pem"),
        ("any-order.pem", "c.p12"),
    ] {
        let to = folder.path().join(to);
        fs::copy(path(from), &to).unwrap();
        assert!(store_at(to, PASSWORD).load_key().is_ok(), "{from}");
    }
}

#[test]
fn chain_begins_with_the_certificate_of_the_key() {
    assert_eq!(chain("any-order.pem", ""), RSA);
}

#[test]
fn pem_keys_in_older_forms_open() {
    assert_eq!(chain("traditional-rsa.pem", ""), RSA);
    assert_eq!(chain("traditional-ec.pem", ""), EC);
    assert_eq!(chain("ed25519.pem", ""), ["CN=ed,O=Acme"]);
}

#[test]
fn password_of_a_plain_pem_key_is_ignored() {
    assert_eq!(chain("any-order.pem", PASSWORD), RSA);
}

#[test]
fn password_is_unused_if_a_pem_key_is_not_encrypted() {
    for (name, password, expected) in [
        ("any-order.pem", PASSWORD, true),
        ("traditional-ec.pem", PASSWORD, true),
        ("any-order.pem", "", false),
        ("pbes2-aes256.pem", PASSWORD, false),
        ("openssl.p12", PASSWORD, false),
        ("keytool.jks", PASSWORD, false),
    ] {
        let material = store(name, password).load_key().unwrap();
        assert_eq!(material.has_unused_password, expected, "{name}");
    }
}

#[test]
#[ignore = "long form: derives keys with very many rounds"]
fn encrypted_pem_keys_open() {
    for name in [
        "pbes2-aes256.pem",
        "pbes2-aes128-sha1.pem",
        "pbes2-3des.pem",
        "pbes2-scrypt.pem",
        "pbes1-3des.pem",
        "pbes1-rc2-40.pem",
    ] {
        assert_eq!(chain(name, PASSWORD), EC, "{name}");
        assert!(
            matches!(
                store(name, "wrong").load_key().unwrap_err().problem,
                Problem::WrongPassword
            ),
            "{name}"
        );
        assert!(
            matches!(
                store(name, "").load_key().unwrap_err().problem,
                Problem::PasswordMissing
            ),
            "{name}"
        );
    }
}

#[test]
fn old_encryptions_of_pem_keys_are_refused_with_a_remedy() {
    for name in ["traditional-encrypted.pem", "pbes1-md5-des.pem"] {
        let text = refusal(&store(name, PASSWORD));
        assert!(
            text.contains("not supported") && text.contains("openssl pkcs8 -topk8"),
            "{text}"
        );
    }
}

#[test]
fn pem_text_may_have_other_line_ends_and_none_between_blocks() {
    let text = fs::read_to_string(path("any-order.pem")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("crlf", text.replace('\n', "\r\n")),
        ("empty lines", text.replace('\n', "\r\n\r\n")),
        ("joined", text.replace("-----\n-----", "----------")),
        ("mark", format!("\u{feff}{text}")),
    ] {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        assert_eq!(subjects(&store_at(path, "").load_key().unwrap().chain), RSA, "{name}");
    }
}

#[test]
fn wrong_and_missing_passwords_are_named() {
    for name in [
        "keytool.p12",
        "keytool-legacy.p12",
        "openssl.p12",
        "openssl-without-mac.p12",
        "keytool.jks",
    ] {
        let problem = |password| store(name, password).load_key().unwrap_err().problem;
        assert!(
            matches!(problem("wrong"), Problem::WrongPassword),
            "{name}: {:?}",
            problem("wrong")
        );
        assert!(
            matches!(problem(""), Problem::PasswordMissing),
            "{name}: {:?}",
            problem("")
        );
    }
}

#[test]
fn key_with_a_password_of_its_own_is_named() {
    let text = refusal(&store("key-password.jks", PASSWORD));
    assert!(
        text.starts_with("key `server` and the store have different passwords"),
        "{text}"
    );
}

#[test]
fn password_file_may_end_with_line_ends() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    let store = StoreFile {
        password: Password::File(file.clone()),
        ..store("keytool.p12", "")
    };
    for text in ["changeit", "changeit\n", "changeit\r\n\n", "\u{feff}changeit\r\n"] {
        fs::write(&file, text).unwrap();
        assert!(store.load_key().is_ok(), "{text:?}");
    }
    fs::write(&file, "changeit ").unwrap();
    assert!(matches!(store.load_key().unwrap_err().problem, Problem::WrongPassword));
    fs::write(&file, b"\x01\0\0\0\0\x02\x03").unwrap();
    assert!(matches!(
        store.load_key().unwrap_err().problem,
        Problem::PasswordNotText
    ));
    fs::remove_file(&file).unwrap();
    let error = store.load_key().unwrap_err();
    assert!(matches!(error.problem, Problem::Io(_)));
    assert_eq!(error.path, file);
}

#[test]
fn pem_and_password_files_may_have_other_encodings() {
    let folder = tempfile::tempdir().unwrap();
    let (key, password) = (folder.path().join("key"), folder.path().join("password"));
    let store = StoreFile {
        password: Password::File(password.clone()),
        ..store_at(key.clone(), "")
    };
    let text = format!(
        "Schl\u{fc}ssel\n{}",
        fs::read_to_string(path("pbes2-aes256.pem")).unwrap()
    );
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| {
            [0xfeff]
                .into_iter()
                .chain(text.encode_utf16())
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |text| {
            [0xfeff]
                .into_iter()
                .chain(text.encode_utf16())
                .flat_map(u16::to_be_bytes)
                .collect()
        },
        |text| text.chars().map(|letter| u8::try_from(letter).unwrap()).collect(),
    ];
    for encode in encodings {
        for end in ["\r\n", "\r"] {
            fs::write(&key, encode(&text.replace('\n', end))).unwrap();
            fs::write(&password, encode(&format!("{PASSWORD}{end}"))).unwrap();
            assert_eq!(subjects(&store.load_key().unwrap().chain), EC);
        }
    }
}

#[test]
fn binary_stores_may_end_with_a_line_end() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["openssl.p12", "keytool.jks"] {
        let file = folder.path().join(name);
        fs::write(&file, [&fs::read(path(name)).unwrap()[..], b"\r\n"].concat()).unwrap();
        assert_eq!(subjects(&store_at(file, PASSWORD).load_key().unwrap().chain), RSA);
    }
}

#[test]
#[ignore = "long form: derives keys with very many rounds"]
fn stores_with_indefinite_lengths_are_read() {
    for name in ["recipes/bouncy-castle.p12", "recipes/nss.p12"] {
        assert_eq!(fs::read(path(name)).unwrap()[..2], [0x30, 0x80]);
        assert_eq!(chain(name, PASSWORD), ["CN=p256"]);
    }
}

#[test]
fn damage_to_a_store_with_indefinite_lengths_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let problem = |bytes: &[u8]| {
        fs::write(folder.path().join("store"), bytes).unwrap();
        store_at(folder.path().join("store"), PASSWORD)
            .load_key()
            .unwrap_err()
            .problem
    };
    let mut bytes = fs::read(path("recipes/bouncy-castle.p12")).unwrap();
    assert!(matches!(problem(&bytes[..bytes.len() / 2]), Problem::Truncated));
    // Only the checksum protects the name of the key.
    let name = bytes.windows(5).position(|window| window == b"o\0w\0n").unwrap();
    bytes[name] = b'a';
    assert!(matches!(problem(&bytes), Problem::WrongPassword));
}

#[test]
fn broken_ciphers_are_refused_with_a_remedy() {
    for name in ["recipes/rc4.p12", "recipes/des.p12"] {
        let text = refusal(&store(name, PASSWORD));
        assert!(
            text.contains("RC4, single DES") && text.contains("keytool -importkeystore"),
            "{text}"
        );
    }
}

#[test]
fn truncated_stores_are_named() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["keytool.p12", "openssl.p12", "keytool.jks", "any-order.pem"] {
        let bytes = fs::read(path(name)).unwrap();
        for length in [bytes.len() - 1, bytes.len() / 2, bytes.len() / 3] {
            // Remove 20 extra bytes from the PEM file, which would still be valid without its final line break.
            let length = if name == "any-order.pem" { length - 20 } else { length };
            let cut = folder.path().join(name);
            fs::write(&cut, &bytes[..length]).unwrap();
            let problem = store_at(cut, PASSWORD).load_key().unwrap_err().problem;
            assert!(
                matches!(problem, Problem::Truncated),
                "{name}, {length} bytes: {problem}"
            );
        }
    }
}

#[test]
fn other_files_are_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let refusal_of = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        refusal(&store_at(path, PASSWORD))
    };
    assert_eq!(refusal_of("empty.p12", b""), "the file is empty");
    let text = refusal_of("server.p12", b"#!/bin/sh\n");
    assert!(
        text.starts_with("the file is not a key store in PKCS12 format"),
        "{text}"
    );
    // A BCFKS key store is recognized by the two nested DER sequences at its start.
    let text = refusal_of("server.bcfks", &[0x30, 0x82, 1, 0, 0x30, 0x81, 0x90, 6, 9]);
    assert!(
        text.starts_with("the format BCFKS is not supported") && text.contains("keytool"),
        "{text}"
    );
    let text = refusal(&store("keytool.jceks", PASSWORD));
    assert!(text.starts_with("the format JCEKS is not supported"), "{text}");
}

#[test]
fn stores_without_a_usable_pair_are_refused() {
    let problem = |name| store(name, PASSWORD).load_key().unwrap_err().problem;
    assert!(matches!(problem("root.pem"), Problem::NoKey));
    assert!(matches!(problem("keytool-trust.p12"), Problem::NoKey));
    assert!(matches!(problem("keytool-trust.jks"), Problem::NoKey));
    assert!(matches!(problem("not-together.pem"), Problem::NotTogether(_)));

    let text = fs::read_to_string(path("ed25519.pem")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key.pem");
    fs::write(&key, &text[text.find("-----BEGIN PRIVATE KEY").unwrap()..]).unwrap();
    assert!(matches!(
        store_at(key, "").load_key().unwrap_err().problem,
        Problem::NoCertificate
    ));
}

#[test]
fn first_of_several_keys_is_taken() {
    let material = store("two-keys.p12", PASSWORD).load_key().unwrap();
    assert_eq!(material.name, "second");
    assert_eq!(subjects(&material.chain), ["CN=second"]);
}

#[test]
fn key_that_is_not_used_has_its_reason() {
    let folder = tempfile::tempdir().unwrap();
    let both = folder.path().join("both.pem");
    let texts = ["ed25519.pem", "not-together.pem"].map(|name| fs::read_to_string(path(name)).unwrap());
    fs::write(&both, texts.concat()).unwrap();
    let keys = store_at(both, "").load_keys().unwrap();
    assert_eq!(keys.usable.len(), 1);
    assert!(matches!(keys.unused[..], [Problem::NotTogether(_)]));
}

#[test]
fn expired_certificate_is_used_only_if_there_is_no_other() {
    assert_eq!(chain("expired-and-valid.pem", ""), EC);
    let material = store("expired.pem", "").load_key().unwrap();
    assert_eq!(subjects(&material.chain), ["CN=expired"]);
    assert_eq!(material.validity.at(SystemTime::now()), Lifetime::Expired);
}

#[test]
fn certificate_that_expires_soon_is_reported() {
    let validity = store("expired.pem", "").load_key().unwrap().validity;
    let before = |days: u64| validity.at(validity.not_after - Duration::from_secs(days * 24 * 3600));
    assert_eq!(before(365), Lifetime::Valid);
    assert_eq!(before(366), Lifetime::NotYetValid);
    assert_eq!(before(30), Lifetime::Valid);
    assert_eq!(before(29), Lifetime::EndsSoon { days: 29 });
    assert_eq!(before(0), Lifetime::EndsSoon { days: 0 });
    assert_eq!(
        validity.at(validity.not_after + Duration::from_secs(1)),
        Lifetime::Expired
    );
}

#[test]
fn debug_text_has_no_key() {
    let material = store("keytool.p12", PASSWORD).load_key().unwrap();
    let text = format!("{material:?}");
    let key = material.key.secret_der();
    assert!(!text.contains(&format!("{:?}", &key[key.len() - 8..]).replace(['[', ']'], "")));
}

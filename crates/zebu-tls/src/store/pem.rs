//! PEM files: keys and certificates as text, in any order, with other text between them.

use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use x509_parser::asn1_rs::{Any, FromDer};
use zebu_proto::text;

use super::{Certificate, Contents, KeyForm, Problem, SealedKey};

const BEGIN: &[u8] = b"-----BEGIN ";
/// Header that marks a key in OpenSSL's traditional encrypted format, which predates PKCS #8.
const OLD_ENCRYPTION: &[u8] = b"Proc-Type:";

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    count(text::decode(bytes).as_bytes(), BEGIN) > 0
}

pub(super) fn parse(bytes: &[u8]) -> Result<Contents, Problem> {
    let text = text::decode(bytes);
    let bytes = text.as_bytes();
    // Do not pass on the parser's errors, because they may quote lines of a private key.
    let damaged = |_| Problem::Damaged("a PEM block is not base64 text between a BEGIN line and its END line");
    let blocks = if count(bytes, OLD_ENCRYPTION) > 0 {
        pem::parse_many(bytes)
    } else {
        pem::parse_many(without_empty_lines(bytes))
    };
    let blocks = blocks.map_err(damaged)?;
    if blocks.len() < count(bytes, BEGIN) {
        return Err(Problem::Truncated);
    }
    let mut contents = Contents::default();
    for block in blocks {
        let name = format!("{} {}", block.tag(), contents.keys.len() + 1);
        let encrypted = block.headers().iter().next().is_some();
        match block.tag() {
            tag if tag.ends_with("CERTIFICATE") => contents.certificates.push(Certificate {
                der: without_trust_settings(block.into_contents()).into(),
                trusted: true,
            }),
            tag if tag.ends_with("PRIVATE KEY") => {
                let form = form(tag, encrypted, block.contents());
                contents.keys.push(SealedKey { name, form });
            }
            _ => {}
        }
    }
    Ok(contents)
}

fn form(tag: &str, encrypted: bool, der: &[u8]) -> KeyForm {
    let der = der.to_vec();
    match tag {
        _ if encrypted => KeyForm::OldPem,
        "PRIVATE KEY" => KeyForm::PlainPem(PrivateKeyDer::from(PrivatePkcs8KeyDer::from(der))),
        "ENCRYPTED PRIVATE KEY" => KeyForm::Pkcs8(der),
        "RSA PRIVATE KEY" => KeyForm::PlainPem(PrivateKeyDer::from(PrivatePkcs1KeyDer::from(der))),
        "EC PRIVATE KEY" => KeyForm::PlainPem(PrivateKeyDer::from(PrivateSec1KeyDer::from(der))),
        _ => KeyForm::OtherPem,
    }
}

/// Strips the trust settings that OpenSSL appends to the certificate in a `TRUSTED CERTIFICATE` block. Java ignores
/// them too.
fn without_trust_settings(mut der: Vec<u8>) -> Vec<u8> {
    let after = Any::from_der(&der).map_or(0, |(after, _)| after.len());
    der.truncate(der.len() - after);
    der
}

/// Removes empty lines, which the parser would mistake for the end of the headers.
fn without_empty_lines(bytes: &[u8]) -> Vec<u8> {
    let lines = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    lines.join(&b'\n')
}

fn count(bytes: &[u8], text: &[u8]) -> usize {
    bytes.windows(text.len()).filter(|window| *window == text).count()
}

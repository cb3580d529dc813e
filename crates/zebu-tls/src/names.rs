//! Formats a certificate's subject as text.
//!
//! The formatted subject is the client's id in the `x509` scheme. It is stored in ACLs, so it must exactly match the
//! output of Java's `X500Principal.getName()` (`X509AuthenticationProvider.getClientId`). Other programs format the
//! same subject differently.

use std::fmt::Write as _;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, Tag, ToDer as _};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The keywords, such as `CN`, for the attributes of a distinguished name, by object identifier. An attribute that is
/// not listed here is written as its numeric object identifier.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Error for a certificate that cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the certificate is damaged, or not an X.509 certificate")]
pub struct InvalidCertificate;

/// Returns the subject of a certificate in the format of Java's `X500Principal.getName()`:
/// `CN=client,OU=A+UID=7,O=Acme\, Inc.,C=DE`.
///
/// # Errors
/// If the certificate cannot be parsed.
pub fn subject_name(certificate: &CertificateDer<'_>) -> Result<String, InvalidCertificate> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(|_| InvalidCertificate)?;
    name(certificate.subject())
}

/// Formats a distinguished name. Writes its comma-separated components (RDNs) in reverse order, but keeps the order of
/// the attributes within each component.
fn name(name: &X509Name<'_>) -> Result<String, InvalidCertificate> {
    let parts: Vec<_> = name.iter_rdn().collect();
    let mut text = String::new();
    for part in parts.into_iter().rev() {
        if !text.is_empty() {
            text.push(',');
        }
        for (index, attribute) in part.iter().enumerate() {
            if index > 0 {
                text.push('+');
            }
            write_attribute(&mut text, attribute)?;
        }
    }
    Ok(text)
}

fn write_attribute(text: &mut String, attribute: &AttributeTypeAndValue<'_>) -> Result<(), InvalidCertificate> {
    let identifier = identifier(attribute.attr_type().as_bytes()).ok_or(InvalidCertificate)?;
    let keyword = KEYWORDS
        .iter()
        .find(|(of, _)| *of == identifier)
        .map(|(_, keyword)| *keyword);
    text.push_str(keyword.unwrap_or(&identifier));
    text.push('=');
    match (keyword, decoded(attribute.attr_value())) {
        (Some(_), Some(value)) => write_escaped(text, &value),
        _ => {
            text.push('#');
            for byte in attribute.attr_value().to_der_vec().map_err(|_| InvalidCertificate)? {
                write!(text, "{byte:02x}").map_err(|_| InvalidCertificate)?;
            }
        }
    }
    Ok(())
}

/// Formats an object identifier in dotted-decimal notation. The parsing library's formatter gives wrong results for
/// identifiers that start with `2.` followed by a number of 40 or more.
fn identifier(encoded: &[u8]) -> Option<String> {
    let mut text = String::new();
    let mut number: u128 = 0;
    for byte in encoded {
        number = number.checked_mul(0x80)? | u128::from(byte & 0x7f);
        if *byte < 0x80 {
            if text.is_empty() {
                let first = (number / 40).min(2);
                write!(text, "{first}").ok()?;
                number -= first * 40;
            }
            write!(text, ".{number}").ok()?;
            number = 0;
        }
    }
    Some(text)
}

/// Returns an attribute value as text, or `None` if Java does not display its ASN.1 type as text. Like JDK 17, this
/// decodes all string types as UTF-8. Later JDKs decode the legacy string types correctly, but the results differ only
/// for non-ASCII characters.
fn decoded(value: &Any<'_>) -> Option<String> {
    let text = matches!(
        value.tag(),
        Tag::PrintableString | Tag::T61String | Tag::Ia5String | Tag::GeneralString | Tag::BmpString | Tag::Utf8String
    );
    text.then(|| String::from_utf8_lossy(value.data).into_owned())
}

/// Backslash-escapes special characters, as well as leading and trailing spaces and carriage returns.
fn write_escaped(text: &mut String, value: &str) {
    let is_blank = |character: char| matches!(character, ' ' | '\r');
    let start = value.len() - value.trim_start_matches(is_blank).len();
    let end = value.trim_end_matches(is_blank).len();
    for (position, character) in value.char_indices() {
        match character {
            '\0' => text.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => text.extend(['\\', character]),
            _ if position < start || position >= end => text.extend(['\\', character]),
            _ => text.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::FromDer as _;

    use super::*;

    fn bytes(digits: &str) -> Vec<u8> {
        hex::decode(digits).unwrap()
    }

    /// `subjects.txt` contains DER-encoded names covering all string types, special characters, and attributes without
    /// a keyword. `subjects-in-java.txt` contains JDK 17's output for those names.
    #[test]
    fn names_are_spelled_as_in_java() {
        let names = include_str!("../testdata/subjects.txt").lines();
        let texts = include_str!("../testdata/subjects-in-java.txt").lines();
        assert_eq!(names.clone().count(), texts.clone().count());
        for (der, text) in names.zip(texts) {
            let der = bytes(der);
            let (_, parsed) = X509Name::from_der(&der).unwrap();
            assert_eq!(name(&parsed).unwrap(), String::from_utf8(bytes(text)).unwrap());
        }
    }
}

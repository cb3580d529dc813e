//! Selects a private key and its certificate chain from a key store.

use std::time::SystemTime;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::SubjectPublicKeyInfo;
use zebu_proto::Secret;

use super::{Contents, KeyForm, KeyMaterial, Problem, SealedKey};
use crate::validity::{Lifetime, Validity};

/// Maximum length of the certificate chain sent to peers. OpenSSL and the JDK reject longer chains.
const CHAIN_LENGTH_MAX: usize = 10;

/// A private key and its certificate.
struct Pair {
    key: PrivateKeyDer<'static>,
    /// Index of the key in the store.
    at: usize,
    /// Index of the certificate in the store.
    leaf: usize,
    validity: Validity,
}

/// Chooses the first key whose certificate is valid now, or else the first key that has a certificate.
pub(super) fn choose(contents: &Contents, password: &Secret, now: SystemTime) -> Result<KeyMaterial, Problem> {
    if contents.certificates.is_empty() && !contents.keys.is_empty() {
        return Err(Problem::NoCertificate);
    }
    let mut certificates = Vec::new();
    for (index, certificate) in contents.certificates.iter().enumerate() {
        let parsed = X509Certificate::from_der(&certificate.der).map_err(|_| Problem::Certificate(index + 1))?;
        certificates.push(parsed.1);
    }

    let (mut outdated, mut problem) = (None, None);
    let valid =
        contents
            .keys
            .iter()
            .enumerate()
            .find_map(|(at, key)| match pair(at, key, &certificates, password, now) {
                Ok(pair) if is_valid(pair.validity, now) => Some(pair),
                Ok(pair) => {
                    outdated.get_or_insert(pair);
                    None
                }
                Err(error) => {
                    problem.get_or_insert(error);
                    None
                }
            });
    let Some(pair) = valid.or(outdated) else {
        return Err(problem.unwrap_or(Problem::NoKey));
    };
    let names = contents.keys.iter().map(|key| key.name.clone());
    let chain = chain(pair.leaf, &certificates);
    let is_plain = matches!(contents.keys[pair.at].form, KeyForm::PlainPem(_));
    Ok(KeyMaterial {
        has_unused_password: is_plain && !password.is_empty(),
        key: pair.key,
        chain: chain
            .into_iter()
            .map(|index| contents.certificates[index].der.clone())
            .collect(),
        validity: pair.validity,
        name: contents.keys[pair.at].name.clone(),
        unused: names
            .enumerate()
            .filter(|(index, _)| *index != pair.at)
            .map(|(_, name)| name)
            .collect(),
    })
}

/// Decrypts a key and finds its certificate. If several certificates match, prefers the first one that is valid now.
fn pair(
    at: usize,
    key: &SealedKey,
    certificates: &[X509Certificate<'_>],
    password: &Secret,
    now: SystemTime,
) -> Result<Pair, Problem> {
    let opened = key.open(password)?;
    let unusable = || Problem::UnusableKey(key.name.clone());
    let signing_key = any_supported_type(&opened).map_err(|_| unusable())?;
    let public_key = signing_key.public_key().ok_or_else(unusable)?;
    let (_, public_key) = SubjectPublicKeyInfo::from_der(&public_key).map_err(|_| unusable())?;

    // Compare only the bits of the public key. Its algorithm identifier can be encoded in several ways.
    let own = |certificate: &X509Certificate<'_>| {
        certificate.public_key().subject_public_key == public_key.subject_public_key
    };
    let matching: Vec<_> = (0..certificates.len())
        .filter(|index| own(&certificates[*index]))
        .collect();
    let validity = |index: usize| Validity::from(certificates[index].validity());
    let valid = matching.iter().find(|index| is_valid(validity(**index), now));
    let leaf = *valid
        .or(matching.first())
        .ok_or_else(|| Problem::NotTogether(key.name.clone()))?;
    Ok(Pair {
        key: opened,
        at,
        leaf,
        validity: validity(leaf),
    })
}

fn is_valid(validity: Validity, now: SystemTime) -> bool {
    matches!(validity.at(now), Lifetime::Valid | Lifetime::EndsSoon { .. })
}

/// Returns the certificate indexes that make up a chain: `leaf`, then its issuer, and so on.
fn chain(leaf: usize, certificates: &[X509Certificate<'_>]) -> Vec<usize> {
    let mut chain = vec![leaf];
    let mut last = leaf;
    while chain.len() < CHAIN_LENGTH_MAX && !names_itself(&certificates[last]) {
        let issuer = (0..certificates.len())
            .find(|index| !chain.contains(index) && has_issued(&certificates[*index], &certificates[last]));
        let Some(issuer) = issuer else { break };
        chain.push(issuer);
        last = issuer;
    }
    chain
}

fn names_itself(certificate: &X509Certificate<'_>) -> bool {
    certificate.issuer().as_raw() == certificate.subject().as_raw()
}

/// Returns whether `issuer` could have issued `certificate`. The subject of `issuer` must match the issuer name in
/// `certificate`. If both certificates have a key identifier, these must match too, because a CA often keeps its name
/// when it gets a new key.
fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let own = issuer
        .extensions()
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(key) => Some(key),
            _ => None,
        });
    let wanted = certificate
        .extensions()
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
            _ => None,
        });
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && own.zip(wanted).is_none_or(|(own, wanted)| own == wanted)
}

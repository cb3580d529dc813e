//! Finds the certificate chain of each private key in a key store.

use std::cmp::Reverse;
use std::time::SystemTime;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::SubjectPublicKeyInfo;
use zebu_proto::Secret;

use super::{Contents, KeyForm, KeyMaterial, PrivateKeys, Problem, SealedKey};
use crate::validity::Validity;
use crate::{name_constraints, signatures};

/// Maximum length of the certificate chain sent to peers. OpenSSL and the JDK reject longer chains.
const CHAIN_LENGTH_MAX: usize = 10;

/// Returns each certificate that has a usable key, with that key and its chain. They have the order of the keys
/// in the store, except that certificates which are not valid now come last.
pub(super) fn keys(contents: &Contents, password: &Secret, now: SystemTime) -> Result<PrivateKeys, Problem> {
    if contents.certificates.is_empty() && !contents.keys.is_empty() {
        return Err(Problem::NoCertificate);
    }
    let mut certificates = Vec::new();
    for (index, certificate) in contents.certificates.iter().enumerate() {
        let parsed = X509Certificate::from_der(&certificate.der).map_err(|_| Problem::Certificate(index + 1))?;
        certificates.push(parsed.1);
    }

    let (mut keys, mut problems) = (Vec::<KeyMaterial>::new(), Vec::new());
    let der = |index: usize| &contents.certificates[index].der;
    for sealed in &contents.keys {
        let (key, leaves) = match open(sealed, &certificates, password) {
            Ok(opened) => opened,
            Err(error) => {
                problems.push(error);
                continue;
            }
        };
        for leaf in leaves {
            if keys.iter().any(|known| known.chain.first() == Some(der(leaf))) {
                continue;
            }
            keys.push(KeyMaterial {
                key: key.clone_key(),
                chain: chain(leaf, &certificates, now).into_iter().map(der).cloned().collect(),
                validity: certificates[leaf].validity().into(),
                name: sealed.name.clone(),
                has_unused_password: matches!(sealed.form, KeyForm::PlainPem(_)) && !password.is_empty(),
            });
        }
    }
    keys.sort_by_key(|key| !key.validity.includes(now));
    match keys.is_empty() {
        true => Err(problems.into_iter().next().unwrap_or(Problem::NoKey)),
        false => Ok(PrivateKeys {
            usable: keys,
            unused: problems,
        }),
    }
}

/// Decrypts a key, and returns it with the indexes of its certificates.
fn open(
    key: &SealedKey,
    certificates: &[X509Certificate<'_>],
    password: &Secret,
) -> Result<(PrivateKeyDer<'static>, Vec<usize>), Problem> {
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
    match matching.is_empty() {
        true => Err(Problem::NotTogether(key.name.clone())),
        false => Ok((opened, matching)),
    }
}

/// Returns the certificate indexes that make up a chain: `leaf`, then its issuer, and so on.
fn chain(leaf: usize, certificates: &[X509Certificate<'_>], now: SystemTime) -> Vec<usize> {
    let mut chain = vec![leaf];
    let mut last = leaf;
    while chain.len() < CHAIN_LENGTH_MAX && !names_itself(&certificates[last]) {
        let candidates = certificates.iter().enumerate();
        let candidates =
            candidates.filter(|(index, issuer)| !chain.contains(index) && has_issued(issuer, &certificates[last]));
        let Some(issuer) = best_issuer(&candidates.collect::<Vec<_>>(), &certificates[last], now) else {
            break;
        };
        chain.push(issuer);
        last = issuer;
    }
    chain
}

/// Chooses among the certificates of an authority, each given with its index. Bundles often keep the old certificate
/// beside the renewed one.
fn best_issuer(
    candidates: &[(usize, &X509Certificate<'_>)],
    issued: &X509Certificate<'_>,
    now: SystemTime,
) -> Option<usize> {
    let flaws = |issuer: &X509Certificate<'_>| {
        (
            !signatures::has_signed(issuer, issued),
            !Validity::from(issuer.validity()).includes(now),
        )
    };
    let (_, first) = candidates.iter().min_by_key(|(_, issuer)| flaws(issuer))?;
    // A longer life is no reason to change to a certificate from another root, which peers may not trust.
    let renewals = candidates.iter().filter(|(_, other)| other.issuer() == first.issuer());
    let best = renewals.min_by_key(|(_, issuer)| (flaws(issuer), Reverse(issuer.validity().not_after)));
    best.map(|(index, _)| *index)
}

pub(crate) fn names_itself(certificate: &X509Certificate<'_>) -> bool {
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
    name_constraints::is_same_name(issuer.subject(), certificate.issuer())
        && own.zip(wanted).is_none_or(|(own, wanted)| own == wanted)
}

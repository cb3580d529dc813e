//! Checks the names in a certificate against the name constraints of the CAs above it in the chain.
//!
//! The TLS library rejects all constraints on distinguished names, but many corporate CA certificates have them. A
//! constraint that this module cannot evaluate is treated as violated.
//!
//! Source: RFC 5280, section 4.2.1.10; `sun.security.x509.NameConstraintsExtension` in the JDK.

use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, FromDer, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_PKCS9_EMAIL_ADDRESS, OID_X509_EXT_NAME_CONSTRAINTS};
use x509_parser::x509::{AttributeTypeAndValue, RelativeDistinguishedName, X509Name};

use crate::host_names;

/// The names that a CA is permitted to certify, and those that it must not. A name type (DNS, IP, email and so on) with
/// no entry in `permitted` is restricted only by `excluded`.
struct Constraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
}

/// How a name relates to a constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// The constraint applies to a different type of name.
    OtherType,
    Inside,
    Outside,
    /// The result is unknown, because the name or the constraint is malformed or has an unsupported form.
    Unknown,
}

/// Returns whether the name constraints of the CA `issuer` permit all names in a certificate further down the chain.
pub(crate) fn permit(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    permit_all(issuer, names(certificate))
}

/// Returns whether the name constraints of `issuer` permit the common name of a peer. The common name counts if it can
/// be a host name or an address, and the certificate has no alternative name of that type.
pub(crate) fn permit_common_name(issuer: &X509Certificate<'_>, peer: &X509Certificate<'_>) -> bool {
    let Some(host) = host_names::host_in_subject(peer) else {
        return true;
    };
    let address = host.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let name = address
        .as_deref()
        .map_or(GeneralName::DNSName(host), GeneralName::IPAddress);
    let has_type = |other: &GeneralName<'_>| std::mem::discriminant(other) == std::mem::discriminant(&name);
    names(peer).is_some_and(|names| names.iter().any(has_type)) || permit_all(issuer, Some(vec![name]))
}

/// `names` is `None` if they cannot be parsed.
fn permit_all(issuer: &X509Certificate<'_>, names: Option<Vec<GeneralName<'_>>>) -> bool {
    let mut extensions = issuer.extensions().iter();
    let Some(extension) = extensions.find(|extension| extension.oid == OID_X509_EXT_NAME_CONSTRAINTS) else {
        return true;
    };
    let is_repeated = extensions.any(|extension| extension.oid == OID_X509_EXT_NAME_CONSTRAINTS);
    match (Constraints::parse(extension.value), names) {
        (Some(constraints), Some(names)) => !is_repeated && names.iter().all(|name| constraints.permit(name)),
        _ => false,
    }
}

/// Returns a certificate's subject and alternative names. If there are no alternative names, the email addresses in the
/// subject take their place. Returns `None` if a name cannot be parsed.
fn names<'a>(certificate: &'a X509Certificate<'a>) -> Option<Vec<GeneralName<'a>>> {
    let subject = certificate.subject();
    let mut names = Vec::new();
    if subject.iter().next().is_some() {
        names.push(GeneralName::DirectoryName(subject.clone()));
    }
    match certificate.subject_alternative_name().ok()? {
        Some(others) => names.extend(others.value.general_names.iter().cloned()),
        None => {
            let attributes = subject.iter().flat_map(RelativeDistinguishedName::iter);
            for address in attributes.filter(|attribute| *attribute.attr_type() == OID_PKCS9_EMAIL_ADDRESS) {
                names.push(GeneralName::RFC822Name(address.as_str().ok()?));
            }
        }
    }
    Some(names)
}

impl<'a> Constraints<'a> {
    /// Parses the value of the name constraints extension. Returns `None` if it contains an unknown element.
    fn parse(value: &'a [u8]) -> Option<Self> {
        let (after, sequence) = Any::from_der(value).ok()?;
        let mut rest = sequence.data;
        let mut constraints = Self {
            permitted: Vec::new(),
            excluded: Vec::new(),
        };
        while !rest.is_empty() {
            let (next, subtrees) = Any::from_der(rest).ok()?;
            let list = match subtrees.tag() {
                Tag(0) => &mut constraints.permitted,
                Tag(1) => &mut constraints.excluded,
                _ => return None,
            };
            list.extend(subtrees_in(subtrees.data)?);
            rest = next;
        }
        (after.is_empty() && sequence.tag() == Tag::Sequence).then_some(constraints)
    }

    fn permit(&self, name: &GeneralName<'_>) -> bool {
        use Position::{Inside, OtherType, Outside};
        let is_excluded = |tree: &GeneralName<'_>| !matches!(position(name, tree), OtherType | Outside);
        let mut permitted = self
            .permitted
            .iter()
            .map(|tree| position(name, tree))
            .filter(|position| *position != OtherType)
            .peekable();
        !self.excluded.iter().any(is_excluded)
            && (permitted.peek().is_none() || permitted.any(|position| position == Inside))
    }
}

/// Parses a list of constraints. Returns `None` if one of them has a `minimum` or `maximum` field, which RFC 5280
/// forbids.
fn subtrees_in(mut rest: &[u8]) -> Option<Vec<GeneralName<'_>>> {
    let mut trees = Vec::new();
    while !rest.is_empty() {
        let (next, subtree) = Any::from_der(rest).ok()?;
        let (after, base) = GeneralName::from_der(subtree.data).ok()?;
        if !after.is_empty() || subtree.tag() != Tag::Sequence {
            return None;
        }
        trees.push(base);
        rest = next;
    }
    Some(trees)
}

fn position(name: &GeneralName<'_>, tree: &GeneralName<'_>) -> Position {
    use GeneralName::{DNSName, DirectoryName, IPAddress, RFC822Name};
    let is_inside = match (name, tree) {
        (DirectoryName(name), DirectoryName(tree)) => is_below(name, tree),
        (DNSName(name), DNSName(tree)) => is_host_in(name, tree),
        (RFC822Name(address), RFC822Name(tree)) => is_address_in(address, tree),
        (IPAddress(address), IPAddress(tree)) => is_in_network(address, tree),
        (GeneralName::Invalid(..), _) | (_, GeneralName::Invalid(..)) => None,
        (name, tree) if std::mem::discriminant(name) == std::mem::discriminant(tree) => None,
        _ => return Position::OtherType,
    };
    match is_inside {
        Some(true) => Position::Inside,
        Some(false) => Position::Outside,
        None => Position::Unknown,
    }
}

/// Compares two distinguished names, ignoring string types, letter case and the number of spaces.
pub(crate) fn is_same_name(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    one.as_raw() == other.as_raw() || is_below(one, other) == Some(true) && is_below(other, one) == Some(true)
}

/// Returns whether the distinguished name `name` starts with all components of the constraint `tree`. For example,
/// `C=US, O=Acme, CN=host` starts with `C=US, O=Acme`.
fn is_below(name: &X509Name<'_>, tree: &X509Name<'_>) -> Option<bool> {
    let mut parts = name.iter();
    for expected in tree.iter() {
        let Some(part) = parts.next() else { return Some(false) };
        let (expected, part): (Vec<_>, Vec<_>) = (expected.iter().collect(), part.iter().collect());
        if expected.len() != part.len() {
            return Some(false);
        }
        for attribute in expected {
            let same_type = part.iter().find(|other| other.attr_type() == attribute.attr_type());
            match same_type.map(|other| is_same_value(attribute, other)) {
                Some(Some(true)) => {}
                Some(None) => return None,
                Some(Some(false)) | None => return Some(false),
            }
        }
    }
    Some(true)
}

/// Compares two attribute values, ignoring string type, letter case and the number of spaces.
fn is_same_value(one: &AttributeTypeAndValue<'_>, other: &AttributeTypeAndValue<'_>) -> Option<bool> {
    let (one, other) = (one.attr_value(), other.attr_value());
    if one.tag() == other.tag() && one.data == other.data {
        return Some(true);
    }
    let normal = |value: &Any<'_>| {
        let is_text = matches!(value.tag(), Tag::PrintableString | Tag::Utf8String | Tag::Ia5String);
        let text = std::str::from_utf8(value.data).ok().filter(|_| is_text)?;
        let words: Vec<_> = text.split_whitespace().map(str::to_lowercase).collect();
        Some(words.join(" "))
    };
    Some(normal(one)? == normal(other)?)
}

/// Returns whether a host name satisfies a name constraint. The constraint, `tree`, is a domain. If it starts with a
/// dot, only its subdomains match.
fn is_host_in(name: &str, tree: &str) -> Option<bool> {
    let (name, tree) = (host_names::normal(name), host_names::normal(tree));
    let is_inside = match name.strip_suffix(&tree) {
        Some("") => true,
        Some(before) => tree.is_empty() || tree.starts_with('.') || before.ends_with('.'),
        None => false,
    };
    // A wildcard name may be only partly inside the constraint's domain, in which case the result is `None`. For
    // example, `*.example.com` covers the domain `a.example.com`, but also hosts outside it, such as `b.example.com`.
    let may_be_inside = name.split_once('*').is_some_and(|(_, domain)| tree.ends_with(domain));
    (is_inside || !may_be_inside).then_some(is_inside)
}

/// Returns whether an email address satisfies a name constraint. The constraint, `tree`, is a full address, a host
/// name, or a domain with a leading dot.
fn is_address_in(address: &str, tree: &str) -> Option<bool> {
    let (_, host) = address.rsplit_once('@')?;
    Some(match tree {
        _ if tree.contains('@') => address.eq_ignore_ascii_case(tree),
        _ if tree.starts_with('.') => host.to_ascii_lowercase().ends_with(&tree.to_ascii_lowercase()),
        _ => host.eq_ignore_ascii_case(tree),
    })
}

/// Returns whether an IP address belongs to a network, which is given as an address and a mask of the same length.
fn is_in_network(address: &[u8], tree: &[u8]) -> Option<bool> {
    if ![4, 16].contains(&address.len()) || ![8, 32].contains(&tree.len()) {
        return None;
    }
    let (network, mask) = tree.split_at(tree.len() / 2);
    let mut bytes = address.iter().zip(network).zip(mask);
    Some(address.len() == network.len() && bytes.all(|((address, network), mask)| address & mask == network & mask))
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, CidrSubnet, DnType, GeneralSubtree, IsCa, KeyPair,
    };

    use super::*;

    fn subject(parts: &[(DnType, &str)]) -> rcgen::DistinguishedName {
        let mut name = rcgen::DistinguishedName::new();
        for (of, value) in parts {
            name.push(of.clone(), *value);
        }
        name
    }

    /// Returns whether a CA with these constraints permits a certificate with the subject `O=organization, CN=a` and
    /// the alternative names in `names`.
    fn permits(
        permitted: Vec<GeneralSubtree>,
        excluded: Vec<GeneralSubtree>,
        organization: &str,
        names: &[&str],
    ) -> bool {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.name_constraints = Some(rcgen::NameConstraints {
            permitted_subtrees: permitted,
            excluded_subtrees: excluded,
        });
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name = subject(&[(DnType::OrganizationName, organization), (DnType::CommonName, "a")]);
        let certificate = params.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        let (_, issuer) = x509_parser::parse_x509_certificate(issuer.der()).unwrap();
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate.der()).unwrap();
        permit(&issuer, &certificate)
    }

    #[test]
    fn names_must_be_in_a_permitted_and_in_no_excluded_subtree() {
        let organization = |name| GeneralSubtree::DirectoryName(subject(&[(DnType::OrganizationName, name)]));
        let dns = |name: &str| GeneralSubtree::DnsName(name.to_owned());
        let network = || GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 1, 0, 0], 16));
        for (name, expected) in [("Acme", true), ("ACME ", true), ("Acme Inc", false), ("Other", false)] {
            assert_eq!(
                permits(vec![organization("Acme")], vec![], name, &["x.org"]),
                expected,
                "{name}"
            );
            assert_eq!(
                permits(vec![], vec![organization("Acme")], name, &[]),
                !expected,
                "{name}"
            );
        }
        for (name, expected) in [
            ("example.com", true),
            ("A.Example.com", true),
            ("*.example.com", true),
            ("badexample.com", false),
            ("com", false),
            ("10.2.0.1", true),
        ] {
            assert_eq!(
                permits(vec![dns("example.com")], vec![], "o", &[name]),
                expected,
                "{name}"
            );
        }
        assert!(!permits(vec![], vec![dns("a.example.com")], "o", &["*.example.com"]));
        assert!(permits(vec![network()], vec![], "o", &["10.1.2.3", "x.org"]));
        assert!(!permits(vec![network()], vec![], "o", &["10.1.2.3", "10.2.0.1"]));
        assert!(!permits(
            vec![organization("Acme"), dns("x.org")],
            vec![],
            "Acme",
            &["y.org"]
        ));
    }

    #[test]
    fn constraints_that_cannot_be_read_permit_nothing() {
        let uri = GeneralName::URI("https://example.com");
        assert_eq!(position(&uri, &GeneralName::URI("example.com")), Position::Unknown);
        assert_eq!(
            position(&uri, &GeneralName::DNSName("example.com")),
            Position::OtherType
        );
        let sound = [0x30, 7, 0xa0, 5, 0x30, 3, 0x82, 1, b'a'];
        assert!(Constraints::parse(&sound).is_some());
        // Three invalid encodings: a constraint with the `minimum` field that RFC 5280 forbids, an unknown element, and
        // a truncated element.
        for damaged in [
            &[0x30, 10, 0xa0, 8, 0x30, 6, 0x82, 1, b'a', 0x80, 1, 1][..],
            &[0x30, 2, 0xa2, 0],
            &sound[..8],
        ] {
            assert!(Constraints::parse(damaged).is_none(), "{damaged:?}");
        }
    }
}

//! Validates the identities in `sasl` and `x509` ACL entries.

/// Characters that must be escaped in an attribute value of a distinguished name.
const ESCAPED: &str = ",+<>;\"";
/// Characters that can be escaped with a backslash in a distinguished name. A backslash may also be followed by two
/// hexadecimal digits.
const ESCAPABLE: &str = ",=\n+<>#;\\\" ";
/// Attribute types that Java knows by name.
const TYPES: [&str; 21] = [
    "CN",
    "C",
    "L",
    "S",
    "ST",
    "O",
    "OU",
    "T",
    "IP",
    "STREET",
    "DC",
    "DNQUALIFIER",
    "DNQ",
    "SURNAME",
    "GIVENNAME",
    "INITIALS",
    "GENERATION",
    "EMAIL",
    "EMAILADDRESS",
    "UID",
    "SERIALNUMBER",
];

/// Returns whether `name` is valid in a `sasl` ACL entry: `name`, `name@REALM` or `name/host@REALM`.
///
/// Source: `org.apache.zookeeper.server.auth.KerberosName`.
pub(super) fn is_principal(name: &str) -> bool {
    let Some((parts, realm)) = name.split_once('@') else {
        return true;
    };
    parts.matches('/').count() <= 1 && !realm.contains(['/', '@'])
}

/// Returns whether `name` is a valid certificate subject for an `x509` ACL entry. As in Java, non-canonical spellings
/// are accepted, although they never match a client.
///
/// Source: `javax.security.auth.x500.X500Principal`.
pub(super) fn is_distinguished_name(name: &str) -> bool {
    let mut rest = name;
    while !rest.is_empty() {
        let Some((kind, value)) = rest.split_once('=') else {
            return false;
        };
        if !is_attribute_type(kind.trim_matches([' ', '\n'])) {
            return false;
        }
        match after_value(value.trim_start_matches([' ', '\n'])) {
            // A separator must be followed by another attribute.
            None | Some(Some("")) => return false,
            Some(next) => rest = next.unwrap_or_default(),
        }
    }
    true
}

fn is_attribute_type(kind: &str) -> bool {
    if TYPES.iter().any(|known| known.eq_ignore_ascii_case(kind)) {
        return true;
    }
    let number = match kind.get(..4) {
        Some(prefix) if prefix.eq_ignore_ascii_case("OID.") => &kind[4..],
        _ => kind,
    };
    let mut arcs = number.split('.');
    let is_number = |arc: &str| !arc.is_empty() && arc.bytes().all(|byte| byte.is_ascii_digit());
    matches!(arcs.next(), Some("0" | "1" | "2")) && arcs.clone().next().is_some() && arcs.all(is_number)
}

/// Skips an attribute value in a distinguished name, and the separator after it. Returns the rest of the name. Returns
/// `Some(None)` if the name ends with this value, and `None` if the value is invalid.
fn after_value(value: &str) -> Option<Option<&str>> {
    let is_separator = |char| matches!(char, ',' | ';' | '+');
    if let Some(hex) = value.strip_prefix('#') {
        let end = hex.find(is_separator).unwrap_or(hex.len());
        let digits = &hex[..end];
        let is_valid =
            !digits.is_empty() && digits.len() % 2 == 0 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        return is_valid.then(|| hex.get(end + 1..));
    }
    let (is_quoted, text) = match value.strip_prefix('"') {
        Some(text) => (true, text),
        None => (false, value),
    };
    let mut chars = text.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '\\' => {
                let (_, escaped) = chars.next()?;
                let is_pair = escaped.is_ascii_hexdigit() && chars.next()?.1.is_ascii_hexdigit();
                if !is_pair && !ESCAPABLE.contains(escaped) {
                    return None;
                }
            }
            '"' if is_quoted => {
                let rest = text[at + 1..].trim_start_matches([' ', '\n']);
                return match rest.chars().next() {
                    None => Some(None),
                    Some(separator) => is_separator(separator).then(|| rest.get(1..)),
                };
            }
            _ if is_quoted => {}
            char if is_separator(char) => return Some(text.get(at + 1..)),
            char if ESCAPED.contains(char) => return None,
            _ => {}
        }
    }
    // The last attribute value has no separator after it. The name is valid unless a quotation mark is still open.
    (!is_quoted).then_some(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results come from JDK 17.
    #[test]
    fn distinguished_names_are_valid_as_in_java() {
        for name in [
            "",
            "CN=x",
            "cn=x",
            "SERIALNUMBER=x",
            "1.2.3=x",
            "oid.1.2.3=x",
            "CN=",
            "CN=a;O=b",
            "CN=a+O=b",
            "CN=a, O=b",
            " CN = a ",
            r"CN=a\,b",
            r#"CN="a,b""#,
            r#"CN="a,b" ,O=c"#,
            "CN=a=b",
            "CN=#0c0161",
            "CN=a\nb",
            "CN=a#b",
            "1.2.840.113549.1.9.1=#16056140622e63,CN=client one,OU=A+UID=7,O=Acme\\, Inc.,L=München,ST=Bayern,C=DE",
        ] {
            assert!(is_distinguished_name(name), "{name}");
        }
        for name in [
            "TITLE=x",
            "E=x",
            "1=x",
            "3.4.5=x",
            "CN",
            "=x",
            "CN=a,",
            "CN=a,,O=b",
            ",",
            "CN=\"a",
            "CN=a\"b",
            "CN=a<b",
            "bob",
            "CN=#zz",
            "CN=a\\",
            "CN=a+",
            r"CN=a\xb",
            " ",
            "C N=a",
        ] {
            assert!(!is_distinguished_name(name), "{name}");
        }
    }

    #[test]
    fn principals_have_at_most_one_host_and_one_realm() {
        for name in ["", "bob", "a/b/c", "bob@HOME", "zk/h1@HOME", "@"] {
            assert!(is_principal(name), "{name}");
        }
        for name in ["a@b@c", "a/b/c@HOME", "bob@HOME/x"] {
            assert!(!is_principal(name), "{name}");
        }
    }
}

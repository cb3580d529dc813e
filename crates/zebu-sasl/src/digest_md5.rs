//! Client and server sides of DIGEST-MD5, without a security layer (`qop=auth`).
//!
//! Source: RFC 2831. The order of directives and the limits are the same as in Java's library. Later RFCs declare the
//! mechanism obsolete, because anyone who records an exchange can test possible passwords at the speed of MD5. Use it
//! only over TLS.

use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

use crate::error::shortened;
use crate::users::{UserPassword, Users};
use crate::{SaslError, Service};

/// Maximum lengths of a client response and a server challenge, in bytes (RFC 2831, 2.1.1 and 2.1.2).
const RESPONSE_BYTES_MAX: usize = 4096;
const CHALLENGE_BYTES_MAX: usize = 2048;
/// How many times the client has used the server's nonce. This is always 1, because each nonce is used only once.
const NONCE_COUNT: &str = "00000001";
/// Name of the directive that carries the server's proof in its final message.
const RSPAUTH: &str = "rspauth";

/// Returns the server's first message.
pub(crate) fn challenge(service: Service, nonce: &str) -> Vec<u8> {
    let realm = service.realm();
    format!("realm=\"{realm}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess").into_bytes()
}

/// Verifies the client's response to [`challenge`]. Returns the password that fits, and the message that the server must send to
/// complete the exchange.
pub(crate) fn check(
    service: Service,
    nonce: &str,
    users: &Users,
    token: &[u8],
) -> Result<(UserPassword, Vec<u8>), SaslError> {
    let response = Directives::parse(token, RESPONSE_BYTES_MAX)?;
    let user = decode(response.needed("username")?);
    if response.one("realm")?.unwrap_or_default() != service.realm().as_bytes() {
        return Err(SaslError::Invalid("another realm"));
    }
    if response.needed("nonce")? != nonce.as_bytes() {
        return Err(SaslError::Invalid("another nonce"));
    }
    if response
        .one("nc")?
        .is_some_and(|count| !count.eq_ignore_ascii_case(NONCE_COUNT.as_bytes()))
    {
        return Err(SaslError::Invalid("the nonce count is not 1"));
    }
    if response.one("qop")?.is_some_and(|qop| qop != b"auth") {
        return Err(SaslError::Invalid("a security layer"));
    }
    let uri = response.needed("digest-uri")?;
    if !uri.eq_ignore_ascii_case(service.uri().as_bytes()) {
        return Err(SaslError::Invalid("another digest-uri"));
    }
    let given = response.needed("response")?;
    let authzid = response.one("authzid")?;
    let passwords = users.passwords(&user);
    let proof = Proof {
        nonce: nonce.as_bytes(),
        cnonce: response.needed("cnonce")?,
        authzid,
        uri,
    };
    // Compute the hashes even for an unknown user, so that the response time does not reveal which users exist.
    let mut fitting = None;
    for password in passwords {
        let known = password.map_or("", |known| known.password.reveal());
        for encode in [latin1_if_possible, utf8] {
            let secret = user_hash(encode, &user, service.realm(), known);
            if bool::from(proof.value(&secret, "AUTHENTICATE").as_bytes().ct_eq(given)) {
                fitting = fitting.or_else(|| Some((password?, secret)));
            }
        }
    }
    if passwords[0].is_none() {
        return Err(SaslError::UnknownUser(shortened(&user)));
    }
    let Some((password, secret)) = fitting else {
        return Err(SaslError::WrongPassword(shortened(&user)));
    };
    // An ensemble member may not request an authorization identity (`authzid`) other than its own user name. An ordinary
    // client may send any, as before Java ZooKeeper 3.9.7. It is ignored, so the client gains nothing.
    if service == Service::Servers && authzid.is_some_and(|other| other != user.as_bytes()) {
        return Err(SaslError::OtherUser(shortened(&user)));
    }
    let reply = format!("{RSPAUTH}={}", proof.value(&secret, ""));
    Ok((password.clone(), reply.into_bytes()))
}

/// The value that the client expects in the server's last message, as proof that the server knows the password.
pub(crate) struct Expected(String);

/// Responds to the server's challenge. Returns the response, and the proof that the server must send in its reply.
pub(crate) fn respond(
    service: Service,
    cnonce: &str,
    user: &str,
    password: &str,
    token: &[u8],
) -> Result<(Vec<u8>, Expected), SaslError> {
    let challenge = Directives::parse(token, CHALLENGE_BYTES_MAX)?;
    if challenge.one("algorithm")? != Some(b"md5-sess") {
        return Err(SaslError::Invalid("no challenge of DIGEST-MD5"));
    }
    let nonce = challenge.needed("nonce")?;
    if nonce.is_empty() {
        return Err(SaslError::Invalid("an empty nonce"));
    }
    let has_auth = |offered: &[u8]| {
        offered
            .split(|byte| *byte == b',')
            .any(|qop| qop.trim_ascii() == b"auth")
    };
    if challenge.one("qop")?.is_some_and(|offered| !has_auth(offered)) {
        return Err(SaslError::Invalid("the server insists on a security layer"));
    }
    let realm = decode(challenge.all("realm").next().unwrap_or_default());
    let encode = match challenge.one("charset")? {
        Some(_) => latin1_if_possible,
        None => latin1,
    };
    let uri = service.uri();
    let proof = Proof {
        nonce,
        cnonce: cnonce.as_bytes(),
        authzid: None,
        uri: uri.as_bytes(),
    };
    let secret = user_hash(encode, user, &realm, password);
    let mut response = Vec::new();
    if challenge.one("charset")?.is_some() {
        response.extend_from_slice(b"charset=utf-8,");
    }
    quoted(&mut response, "username", user.as_bytes());
    quoted(&mut response, "realm", realm.as_bytes());
    quoted(&mut response, "nonce", nonce);
    quoted(&mut response, "cnonce", cnonce.as_bytes());
    quoted(&mut response, "digest-uri", uri.as_bytes());
    let value = proof.value(&secret, "AUTHENTICATE");
    response.extend_from_slice(format!("nc={NONCE_COUNT},qop=auth,response={value}").as_bytes());
    Ok((response, Expected(proof.value(&secret, ""))))
}

/// Checks the server's last message, which proves that the server also knows the password.
pub(crate) fn verify(expected: &Expected, token: &[u8]) -> Result<(), SaslError> {
    let last = Directives::parse(token, CHALLENGE_BYTES_MAX)?;
    match last.needed(RSPAUTH)?.ct_eq(expected.0.as_bytes()).into() {
        true => Ok(()),
        false => Err(SaslError::WrongServer),
    }
}

/// The non-secret inputs to the hashes with which the client and the server each prove that they know the password.
struct Proof<'a> {
    nonce: &'a [u8],
    cnonce: &'a [u8],
    authzid: Option<&'a [u8]>,
    uri: &'a [u8],
}

impl Proof<'_> {
    /// Computes the hash that proves knowledge of the password (`response-value` in RFC 2831). `secret` is the hash of
    /// the user's credentials. `method` is `AUTHENTICATE` for the client's proof and empty for the server's.
    fn value(&self, secret: &[u8], method: &str) -> String {
        let mut a1 = Md5::new_with_prefix(secret);
        for part in [Some(self.nonce), Some(self.cnonce), self.authzid]
            .into_iter()
            .flatten()
        {
            a1.update(b":");
            a1.update(part);
        }
        let a2 = Md5::new_with_prefix(method).chain_update(b":").chain_update(self.uri);
        let mut value = Md5::new_with_prefix(hex(&a1.finalize()));
        for part in [
            self.nonce,
            NONCE_COUNT.as_bytes(),
            self.cnonce,
            b"auth",
            hex(&a2.finalize()).as_bytes(),
        ] {
            value.update(b":");
            value.update(part);
        }
        hex(&value.finalize())
    }
}

/// Converts a string to bytes for hashing.
type Encode = fn(&str) -> Vec<u8>;

fn user_hash(encode: Encode, user: &str, realm: &str, password: &str) -> Vec<u8> {
    let mut hash = Md5::new_with_prefix(encode(user));
    hash.update(b":");
    hash.update(encode(realm));
    hash.update(b":");
    hash.update(encode(password));
    hash.finalize().to_vec()
}

/// Encodes a string as in RFC 2831, section 2.1.2.1: in ISO 8859-1 if every character fits, otherwise in UTF-8.
fn latin1_if_possible(text: &str) -> Vec<u8> {
    let latin1: Result<Vec<u8>, _> = text.chars().map(|char| u8::try_from(u32::from(char))).collect();
    latin1.unwrap_or_else(|_| utf8(text))
}

/// Encodes a string in UTF-8. Some clients use UTF-8 even where RFC 2831 requires ISO 8859-1.
fn utf8(text: &str) -> Vec<u8> {
    text.as_bytes().to_vec()
}

/// Encodes a string in ISO 8859-1, for servers that do not offer UTF-8.
fn latin1(text: &str) -> Vec<u8> {
    text.chars()
        .map(|char| u8::try_from(u32::from(char)).unwrap_or(b'?'))
        .collect()
}

/// Decodes UTF-8, falling back to ISO 8859-1, which clients without `charset=utf-8` may send.
fn decode(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
}

fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(DIGITS[usize::from(digit)]))
        .collect()
}

/// Appends `name="value",`.
fn quoted(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"=\"");
    for byte in value {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.extend_from_slice(b"\",");
}

/// The names and values of a message's directives, which are written as `name=value` or `name="value"`.
struct Directives(Vec<(String, Vec<u8>)>);

impl Directives {
    fn parse(token: &[u8], bytes_max: usize) -> Result<Self, SaslError> {
        if token.len() > bytes_max {
            return Err(SaslError::TooLong {
                bytes: token.len(),
                max: bytes_max,
            });
        }
        let mut directives = Vec::new();
        let mut rest = token;
        loop {
            while let [b',' | b' ' | b'\t' | b'\r' | b'\n', tail @ ..] = rest {
                rest = tail;
            }
            if rest.is_empty() {
                return Ok(Self(directives));
            }
            let equals = rest
                .iter()
                .position(|byte| *byte == b'=')
                .ok_or(SaslError::Invalid("a directive without a value"))?;
            let name = String::from_utf8_lossy(rest[..equals].trim_ascii_end()).to_ascii_lowercase();
            let (value, tail) = value(rest[equals + 1..].trim_ascii_start())?;
            directives.push((name, value));
            rest = tail;
        }
    }

    /// Returns all values of a repeatable directive.
    fn all(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        self.0
            .iter()
            .filter(move |(other, _)| other == name)
            .map(|(_, value)| &**value)
    }

    /// Returns the value of a directive that may occur only once.
    fn one(&self, name: &str) -> Result<Option<&[u8]>, SaslError> {
        let mut values = self.all(name);
        match (values.next(), values.next()) {
            (_, Some(_)) => Err(SaslError::Invalid("a directive appears twice")),
            (value, None) => Ok(value),
        }
    }

    fn needed(&self, name: &str) -> Result<&[u8], SaslError> {
        self.one(name)?.ok_or(SaslError::Invalid("a directive is missing"))
    }
}

/// Reads a value, quoted or not, from the start of `text`. Returns the value and the remaining bytes.
fn value(text: &[u8]) -> Result<(Vec<u8>, &[u8]), SaslError> {
    let is_end = |byte: &u8| matches!(byte, b',' | b' ' | b'\t' | b'\r' | b'\n');
    let [b'"', quoted @ ..] = text else {
        let end = text.iter().position(is_end).unwrap_or(text.len());
        return Ok((text[..end].to_vec(), &text[end..]));
    };
    let mut value = Vec::new();
    let mut rest = quoted;
    loop {
        match rest {
            [b'"', tail @ ..] if tail.first().is_none_or(is_end) => return Ok((value, tail)),
            [b'\\', escaped, tail @ ..] => {
                value.push(*escaped);
                rest = tail;
            }
            [] | [b'\\'] => return Err(SaslError::Invalid("a quotation mark is not closed")),
            [b'"', ..] => return Err(SaslError::Invalid("text after a closing quotation mark")),
            [byte, tail @ ..] => {
                value.push(*byte);
                rest = tail;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example from RFC 2831, section 4, which uses IMAP rather than ZooKeeper.
    #[test]
    fn response_value_matches_the_rfc() {
        let proof = Proof {
            nonce: b"OA6MG9tEQGm2hh",
            cnonce: b"OA6MHXh6VqTrRk",
            authzid: None,
            uri: b"imap/elwood.innosoft.com",
        };
        let secret = user_hash(latin1_if_possible, "chris", "elwood.innosoft.com", "secret");
        assert_eq!(proof.value(&secret, "AUTHENTICATE"), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(proof.value(&secret, ""), "ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn directives_are_parsed_as_java_does() {
        let parse = |text: &str| Directives::parse(text.as_bytes(), 100).map(|found| found.0);
        let one = |name: &str, value: &str| (name.to_owned(), value.as_bytes().to_vec());
        assert_eq!(
            parse(r#" realm="a,\"b\\", ,NC = 1 ,x=""#).unwrap_err(),
            SaslError::Invalid("a quotation mark is not closed")
        );
        assert_eq!(
            parse(r#" realm="a,\"b\\", ,NC = 1 ,x="#).unwrap(),
            [one("realm", r#"a,"b\"#), one("nc", "1"), one("x", "")]
        );
        assert_eq!(parse("").unwrap(), []);
        assert!(parse(r#"a="b"c"#).is_err());
        assert!(parse("name").is_err());
        assert!(parse(&"a=b,".repeat(26)).is_err());
    }
}

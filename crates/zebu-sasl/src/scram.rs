//! Client and server sides of SCRAM-SHA-256, without channel binding. Unlike DIGEST-MD5, this mechanism makes it
//! expensive to guess the password from a recorded exchange.
//!
//! Only zebu servers support this mechanism. They recognize it because the client's first token is a SCRAM message.
//!
//! Source: RFC 5802 and RFC 7677.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::thread;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::error::shortened;
use crate::users::{UserPassword, Users};
use crate::{SaslError, random};

/// Number of hash iterations that this server requests. This is the minimum in RFC 7677.
const ITERATIONS: u32 = 4096;
/// Maximum number of hash iterations that a client accepts, so that a malicious server cannot tie up the client's CPU.
const ITERATIONS_MAX: u32 = 1_000_000;
/// Maximum message length in bytes, the same as for DIGEST-MD5. The RFC defines no limit.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A SHA-256 hash.
type Hash = [u8; 32];

/// Returns whether a client's first token is a SCRAM message. No other supported mechanism uses the same prefixes.
pub(crate) fn is_first_message(token: &[u8]) -> bool {
    matches!(token, [b'n' | b'y', b',', ..] | [b'p', b'=', ..])
}

/// The SCRAM keys of all users. Each user's keys are derived from that user's password.
pub(crate) struct Keys {
    /// Random key used to derive each user name's salt. Unknown names get a stable salt too, so the salt does not
    /// reveal which users exist.
    salts: Hash,
    /// The current and the previous password of each user, keyed by normalized (SASLprep) name. Both have the same salt.
    users: BTreeMap<String, [Option<Login>; 2]>,
}

struct Login {
    password: UserPassword,
    verifier: OnceLock<Verifier>,
}

/// The keys that the server needs to check a client and to prove its own identity.
struct Verifier {
    stored_key: Hash,
    server_key: Hash,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.users.keys()).finish()
    }
}

impl Keys {
    /// Derives the keys of all users in a background thread. Each password is hashed only once.
    ///
    /// # Errors
    ///
    /// If the operating system cannot supply random numbers.
    pub(crate) fn new(users: &Users) -> Result<Arc<Self>, SaslError> {
        let login = |password: &UserPassword| Login {
            password: password.clone(),
            verifier: OnceLock::new(),
        };
        let users = users.names().map(|name| {
            let logins = users.passwords(name).map(|password| password.map(login));
            (prepared(name).into_owned(), logins)
        });
        let keys = Arc::new(Self {
            salts: random::key()?,
            users: users.collect(),
        });
        let derived = Arc::clone(&keys);
        let started = thread::Builder::new().name("sasl-keys".to_owned()).spawn(move || {
            for (name, logins) in &derived.users {
                for login in logins.iter().flatten() {
                    derived.verifier(name, login);
                }
            }
        });
        if let Err(error) = started {
            // If the thread cannot be started, each user's keys are derived at first login.
            tracing::debug!(%error, "cannot start the key derivation thread; each user's keys are derived at first login");
        }
        Ok(keys)
    }

    /// Returns a user's keys, deriving them now if the background thread has not done so yet.
    fn verifier<'a>(&self, prepared: &str, login: &'a Login) -> &'a Verifier {
        login.verifier.get_or_init(|| {
            let salted = salted(login.password.password.reveal(), &self.salt(prepared), ITERATIONS);
            Verifier::new(&salted)
        })
    }

    /// Returns the salt for a name, whether or not a user with this name exists.
    fn salt(&self, prepared: &str) -> Hash {
        sign(&self.salts, &["salt:", prepared])
    }

    /// Returns dummy keys that match no password. They are used to check logins with an unknown user name.
    fn decoy(&self) -> Verifier {
        Verifier::new(&self.salts)
    }
}

impl Verifier {
    fn new(salted_password: &Hash) -> Self {
        Self {
            stored_key: Sha256::digest(sign(salted_password, &["Client Key"])).into(),
            server_key: sign(salted_password, &["Server Key"]),
        }
    }

    /// Verifies the client's proof that it knows the password. `signed` holds the messages that the proof covers.
    /// Returns the server's final message, or `None` if the proof is wrong.
    fn check(&self, signed: &str, proof: &Hash) -> Option<String> {
        let client_key = xor(proof, &sign(&self.stored_key, &[signed]));
        let is_valid = bool::from(Sha256::digest(client_key).ct_eq(&self.stored_key));
        is_valid.then(|| format!("v={}", STANDARD.encode(sign(&self.server_key, &[signed]))))
    }
}

/// The server's state after its first message.
#[derive(Debug)]
pub(crate) struct Offer {
    /// The name that the client sent.
    user: String,
    /// Whether the client asked to log in as one user but act as another. In SASL terms, its authorization id differs
    /// from its user name.
    is_other_user: bool,
    /// The required prefix of the client's final message: `c=<header>,r=<client nonce><server nonce>`. The header comes
    /// from the client's first message and is Base64-encoded.
    expected: String,
    /// The client's first message without its header, followed by the server's reply to it. The client and the server
    /// both sign these messages to prove that they know the password.
    signed: String,
}

/// Processes the client's first message. Returns the server's reply.
pub(crate) fn challenge(keys: &Keys, token: &[u8]) -> Result<(Vec<u8>, Offer), SaslError> {
    let nonce = random::nonce()?;
    offer(token, &nonce, |user| (keys.salt(&prepared(user)).to_vec(), ITERATIONS))
}

/// Returns the reply to the client's first message. The `salt` callback looks up the salt and iteration count for a
/// user name.
fn offer(token: &[u8], nonce: &str, salt: impl FnOnce(&str) -> (Vec<u8>, u32)) -> Result<(Vec<u8>, Offer), SaslError> {
    let message = text(token)?;
    let parts = message.split_once(',').and_then(|(binding, rest)| {
        let (authzid, bare) = rest.split_once(',')?;
        Some((binding, authzid, bare))
    });
    let (binding, authzid, bare) = parts.ok_or(SaslError::Invalid("an incomplete first message"))?;
    if !matches!(binding, "n" | "y") {
        return Err(SaslError::Invalid("channel binding is not supported"));
    }
    let mut attributes = bare.split(',');
    let user = name(attribute(attributes.next(), "n=")?)?;
    let client_nonce = attribute(attributes.next(), "r=")?;
    let acts_as = match authzid {
        "" => None,
        _ => Some(name(attribute(Some(authzid), "a=")?)?),
    };
    let (salt, iterations) = salt(&user);
    let both = format!("{client_nonce}{nonce}");
    let reply = format!("r={both},s={},i={iterations}", STANDARD.encode(salt));
    let header = STANDARD.encode(format!("{binding},{authzid},"));
    let offer = Offer {
        is_other_user: acts_as.is_some_and(|other| other != user),
        user,
        expected: format!("c={header},r={both}"),
        signed: format!("{bare},{reply}"),
    };
    Ok((reply.into_bytes(), offer))
}

/// Checks the client's proof. Returns the password that fits, and the server's last message.
pub(crate) fn check(keys: &Keys, offer: &Offer, token: &[u8]) -> Result<(UserPassword, Vec<u8>), SaslError> {
    let (signed, proof) = signed_and_proof(offer, token)?;
    let prepared = prepared(&offer.user);
    // Check an unknown user against dummy keys. This takes as long as rejecting a wrong password, so the response time
    // does not reveal which users exist.
    let decoy = keys.decoy();
    let logins = keys.users.get(&*prepared);
    let [current, previous] = [0, 1].map(|at| {
        let login = logins.and_then(|logins| logins[at].as_ref());
        let verifier = login.map_or(&decoy, |login| keys.verifier(&prepared, login));
        login.zip(verifier.check(&signed, &proof))
    });
    if logins.is_none() {
        return Err(SaslError::UnknownUser(shortened(&offer.user)));
    }
    let (login, reply) = current
        .or(previous)
        .ok_or_else(|| SaslError::WrongPassword(shortened(&offer.user)))?;
    if offer.is_other_user {
        return Err(SaslError::OtherUser(shortened(&offer.user)));
    }
    Ok((login.password.clone(), reply.into_bytes()))
}

/// Parses the client's final message. Returns the transcript of the exchange (`AuthMessage` in RFC 5802) and the
/// client's proof that it knows the password. The client computes the proof over this transcript.
fn signed_and_proof(offer: &Offer, token: &[u8]) -> Result<(String, Hash), SaslError> {
    let message = text(token)?;
    let (rest, proof) = message
        .rsplit_once(",p=")
        .ok_or(SaslError::Invalid("a message without a proof"))?;
    // Extensions may follow the nonce.
    let is_expected = rest
        .strip_prefix(&offer.expected)
        .is_some_and(|extensions| extensions.is_empty() || extensions.starts_with(','));
    if !is_expected {
        return Err(SaslError::Invalid("a mismatched nonce or channel binding"));
    }
    let proof = hash(proof).ok_or(SaslError::Invalid("a proof of the wrong length"))?;
    Ok((format!("{},{rest}", offer.signed), proof))
}

/// The client's state after its first message.
#[derive(Debug)]
pub(crate) struct Request {
    nonce: String,
    /// The client's first message without its header.
    bare: String,
}

/// The final message that the client expects from the server.
pub(crate) struct Expected(String);

/// Header of the client's first message. It declares that the client does not use channel binding and does not want to
/// act as another user.
const HEADER: &str = "n,,";

/// Returns the client's first message.
pub(crate) fn request(user: &str, nonce: String) -> (Vec<u8>, Request) {
    let user = prepared(user).replace('=', "=3D").replace(',', "=2C");
    let bare = format!("n={user},r={nonce}");
    (format!("{HEADER}{bare}").into_bytes(), Request { nonce, bare })
}

/// Processes the server's first message. Returns the client's response, and the final message that the server must send
/// to prove that it knows the password.
pub(crate) fn respond(request: &Request, password: &str, token: &[u8]) -> Result<(Vec<u8>, Expected), SaslError> {
    let message = text(token)?;
    let mut attributes = message.split(',');
    // A reply without an `r=` nonce means that the server does not support SCRAM. For example, a Java server ignores
    // the client's SCRAM token and replies with a DIGEST-MD5 challenge.
    let nonce = attributes
        .next()
        .and_then(|nonce| nonce.strip_prefix("r="))
        .ok_or(SaslError::Invalid("the server does not support SCRAM-SHA-256"))?;
    if nonce.len() <= request.nonce.len() || !nonce.starts_with(&request.nonce) {
        return Err(SaslError::Invalid("another nonce"));
    }
    let salt = STANDARD
        .decode(attribute(attributes.next(), "s=")?)
        .map_err(|_| SaslError::Invalid("a salt that is not Base64"))?;
    // Reject low iteration counts. A fake server could request one to make the password easier to crack.
    let iterations = attribute(attributes.next(), "i=")?
        .parse()
        .ok()
        .filter(|count| (ITERATIONS..=ITERATIONS_MAX).contains(count))
        .ok_or(SaslError::Invalid(
            "a number of iterations below 4096 or above a million",
        ))?;
    let salted = salted(password, &salt, iterations);
    let rest = format!("c={},r={nonce}", STANDARD.encode(HEADER));
    let signed = format!("{},{message},{rest}", request.bare);
    let client_key = sign(&salted, &["Client Key"]);
    let verifier = Verifier::new(&salted);
    let proof = xor(&client_key, &sign(&verifier.stored_key, &[&signed]));
    let response = format!("{rest},p={}", STANDARD.encode(proof));
    let expected = format!("v={}", STANDARD.encode(sign(&verifier.server_key, &[&signed])));
    Ok((response.into_bytes(), Expected(expected)))
}

/// Checks the server's last message, which proves that the server also knows the password.
pub(crate) fn verify(expected: &Expected, token: &[u8]) -> Result<(), SaslError> {
    match token.ct_eq(expected.0.as_bytes()).into() {
        true => Ok(()),
        false => Err(SaslError::WrongServer),
    }
}

fn text(token: &[u8]) -> Result<&str, SaslError> {
    if token.len() > MESSAGE_BYTES_MAX {
        return Err(SaslError::TooLong {
            bytes: token.len(),
            max: MESSAGE_BYTES_MAX,
        });
    }
    str::from_utf8(token).map_err(|_| SaslError::Invalid("a message that is not UTF-8"))
}

/// Returns the value of a SCRAM attribute, for example `bob` for `n=bob`. Attributes appear in a fixed order, so `text`
/// must start with the expected `prefix`.
fn attribute<'a>(text: Option<&'a str>, prefix: &str) -> Result<&'a str, SaslError> {
    text.and_then(|text| text.strip_prefix(prefix))
        .filter(|value| !value.is_empty())
        .ok_or(SaslError::Invalid("an attribute is missing"))
}

/// Decodes a user name, in which `=2C` stands for a comma and `=3D` for an equals sign.
fn name(encoded: &str) -> Result<String, SaslError> {
    let mut parts = encoded.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            (None, None) => return Err(SaslError::Invalid("an equals sign in the name")),
        };
        name.push(sign);
        name.push_str(rest);
    }
    Ok(name)
}

/// Normalizes a name or password so that equivalent spellings compare equal (SASLprep, RFC 4013). Text that the RFC
/// prohibits is left unchanged.
fn prepared(text: &str) -> Cow<'_, str> {
    stringprep::saslprep(text).unwrap_or(Cow::Borrowed(text))
}

/// Returns the salted password. This is the expensive step in SCRAM.
fn salted(password: &str, salt: &[u8], iterations: u32) -> Hash {
    pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(prepared(password).as_bytes(), salt, iterations)
}

fn sign(key: &Hash, parts: &[&str]) -> Hash {
    let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    for part in parts {
        mac.update(part.as_bytes());
    }
    mac.finalize().into_bytes().into()
}

fn xor(one: &Hash, other: &Hash) -> Hash {
    std::array::from_fn(|index| one[index] ^ other[index])
}

fn hash(text: &str) -> Option<Hash> {
    STANDARD.decode(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SERVER_FIRST: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const CLIENT_LAST: &str =
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SERVER_LAST: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    /// The example from RFC 7677, section 3.
    #[test]
    fn messages_match_the_rfc() {
        let (first, request) = request("user", NONCE.to_owned());
        assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let (last, expected) = respond(&request, "pencil", SERVER_FIRST.as_bytes()).unwrap();
        assert_eq!(str::from_utf8(&last).unwrap(), CLIENT_LAST);
        assert_eq!(verify(&expected, SERVER_LAST.as_bytes()), Ok(()));

        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let (reply, offer) = offer(&first, SERVER_NONCE, |_| (salt.clone(), 4096)).unwrap();
        assert_eq!(str::from_utf8(&reply).unwrap(), SERVER_FIRST);
        let (signed, proof) = signed_and_proof(&offer, &last).unwrap();
        let check = |password| Verifier::new(&salted(password, &salt, 4096)).check(&signed, &proof);
        assert_eq!(check("pencil").as_deref(), Some(SERVER_LAST));
        assert_eq!(check("Pencil"), None);
    }

    #[test]
    fn names_may_contain_separators() {
        let (first, _) = request("a=b,c", "x".to_owned());
        assert_eq!(first, b"n,,n=a=3Db=2Cc,r=x");
        assert_eq!(name("a=3Db=2Cc").as_deref(), Ok("a=b,c"));
        assert!(name("a=b").is_err());
    }

    #[test]
    fn client_refuses_weak_and_endless_hashing_and_other_mechanisms() {
        let (_, request) = request("user", NONCE.to_owned());
        let error = |reply: &str| respond(&request, "pencil", reply.as_bytes()).err();
        for count in ["1", "4095", "1000001", "99999999999", "-1", ""] {
            assert!(error(&SERVER_FIRST.replace("4096", count)).is_some(), "{count}");
        }
        assert_eq!(
            error("realm=\"zk-sasl-md5\",nonce=\"x\",charset=utf-8,algorithm=md5-sess"),
            Some(SaslError::Invalid("the server does not support SCRAM-SHA-256"))
        );
        assert_eq!(
            error("r=rOprNGfwEbeRWgbNEkqO,s=AA==,i=4096"),
            Some(SaslError::Invalid("another nonce"))
        );
    }

    #[test]
    fn user_cannot_act_as_another_user() {
        let mut users = Users::default();
        users.add_option("user_bob", &"secret".into());
        let keys = Keys::new(&users).unwrap();
        let act_as = |other: &str| {
            let header = format!("n,{other},");
            let (_, offer) = challenge(&keys, format!("{header}n=bob,r=x").as_bytes())?;
            let verifier = keys.verifier("bob", keys.users["bob"][0].as_ref().unwrap());
            let rest = offer.expected.clone();
            let signature = sign(&verifier.stored_key, &[&offer.signed, ",", &rest]);
            let client_key = sign(&salted("secret", &keys.salt("bob"), ITERATIONS), &["Client Key"]);
            let proof = STANDARD.encode(xor(&client_key, &signature));
            check(&keys, &offer, format!("{rest},p={proof}").as_bytes()).map(|(password, _)| password.user)
        };
        assert_eq!(act_as("").as_deref(), Ok("bob"));
        assert_eq!(act_as("a=bob").as_deref(), Ok("bob"));
        assert_eq!(act_as("a=eve"), Err(SaslError::OtherUser("bob".to_owned())));
        assert!(act_as("eve").is_err());
    }

    #[test]
    fn channel_binding_and_incomplete_messages_are_refused() {
        for message in [
            "p=tls-unique,,n=bob,r=x",
            "n,,n=bob",
            "n,,r=x",
            "n,,m=x,n=bob,r=x",
            "n,",
        ] {
            assert!(is_first_message(message.as_bytes()));
            let salt = |_: &str| (Vec::new(), ITERATIONS);
            assert!(offer(message.as_bytes(), "y", salt).is_err(), "{message}");
        }
    }

    #[test]
    fn salt_of_a_name_does_not_depend_on_whether_the_user_exists() {
        let mut users = Users::default();
        users.add_option("user_bob", &"secret".into());
        let keys = Keys::new(&users).unwrap();
        for name in ["bob", "eve"] {
            let salt = || {
                let (reply, _) = challenge(&keys, format!("n,,n={name},r=x").as_bytes()).unwrap();
                let reply = String::from_utf8(reply).unwrap();
                reply.split_once(",s=").unwrap().1.to_owned()
            };
            assert_eq!(salt(), salt());
            assert!(salt().ends_with(",i=4096"));
        }
    }
}

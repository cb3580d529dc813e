//! The server side of Kerberos: authenticates clients with the service's keys from a keytab.

use std::collections::HashSet;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use super::error::{KerberosError, printable, seconds_between};
use super::key::{Key, usage};
use super::keytab::Keytab;
use super::message::{
    self, ApRep, ApRepPart, ApReq, Authenticator, EncryptedData, Ticket, TicketPart, kind, ticket_flag,
};
use super::principal::Principal;
use super::token::{self, Content, Side};
use super::transit;
use crate::Step;

/// The message in which the server lists the SASL security layers that it supports. It consists of the "no security
/// layer" option, followed by the maximum message size. A Java server sends the same bytes.
const OFFER: [u8; 4] = [1, 1, 0, 0];

/// The bit that means "no security layer". It is set in the first byte of the server's list of supported layers, and in
/// the first byte of the client's reply.
pub(super) const NO_LAYER: u8 = 1;

/// Checksum type for the GSS-API flags in an authenticator (RFC 4121, section 4.1.1).
pub(super) const GSS_FLAGS: i32 = 0x8003;

/// The GSS-API flag for mutual authentication: the client requires the server to prove its identity too.
const MUTUAL: u32 = 2;

/// A service that authenticates Kerberos clients. It never contacts the KDC.
#[derive(Debug)]
pub(crate) struct Acceptor {
    principal: Principal,
    keytab: Keytab,
    clock_skew: Duration,
    replays: Mutex<Replays>,
}

impl Acceptor {
    /// Creates an acceptor for the service `principal`, using the keys in `keytab`. The keytab may be replaced at any
    /// time. Client clocks may differ from the server's clock by up to `clock_skew`.
    ///
    /// # Errors
    /// If the keytab cannot be read or contains no usable key for the service.
    pub(crate) fn new(principal: Principal, keytab: &Path, clock_skew: Duration) -> Result<Self, KerberosError> {
        let acceptor = Self {
            principal,
            keytab: Keytab::open(keytab)?,
            clock_skew,
            replays: Mutex::default(),
        };
        let entries = acceptor.keytab.entries();
        if !entries
            .iter()
            .any(|entry| entry.is_of(&acceptor.principal) && entry.key.is_some())
        {
            return Err(KerberosError::no_key(&acceptor.principal, keytab, &entries));
        }
        Ok(acceptor)
    }

    /// Begins the exchange with a client.
    #[must_use]
    pub(crate) const fn exchange(self: Arc<Self>) -> AcceptorExchange {
        AcceptorExchange {
            acceptor: self,
            state: State::Start,
        }
    }

    /// Checks a client's first message.
    ///
    /// Does not check the addresses in tickets. The Java and MIT GSS-API libraries only check them when channel
    /// bindings are in use.
    fn check(&self, request: &ApReq, now: SystemTime) -> Result<Client, KerberosError> {
        let ticket: Ticket = message::decode(kind::TICKET, &message::raw(&request.ticket)?)?;
        let part = self.open(&ticket)?;
        let session = part.key.key()?;
        let authenticator = session
            .decrypt(usage::AP_REQ_AUTHENTICATOR, request.authenticator.bytes.as_bytes())
            .ok_or(KerberosError::WrongSignature)?;
        let authenticator: Authenticator = message::decode(kind::AUTHENTICATOR, &authenticator)?;

        let client = part.client.in_realm(part.client_realm);
        if authenticator.client.in_realm(authenticator.client_realm) != client {
            return Err(KerberosError::StolenTicket(client));
        }
        if !message::has_flag(&part.flags, ticket_flag::TRANSIT_POLICY_CHECKED) {
            transit::check(part.transited.realms.as_bytes(), &client.realm, &self.principal.realm)?;
        }
        let difference = seconds_between(authenticator.time.to_system_time(), now);
        if difference.unsigned_abs() > self.clock_skew.as_secs() {
            return Err(KerberosError::ClientClock { client, difference });
        }
        if part.start.unwrap_or(part.authenticated).to_system_time() > now + self.clock_skew {
            return Err(KerberosError::TicketNotValid(client));
        }
        if part.end.to_system_time() + self.clock_skew < now {
            let ago = seconds_between(now, part.end.to_system_time());
            return Err(KerberosError::TicketExpired { client, ago });
        }
        if message::has_flag(&part.flags, ticket_flag::INVALID) {
            return Err(KerberosError::TicketNotValid(client));
        }
        let mut replays = self.replays.lock().unwrap_or_else(PoisonError::into_inner);
        if !replays.remember(request.authenticator.bytes.as_bytes(), now, self.clock_skew) {
            return Err(KerberosError::Replay(client));
        }
        drop(replays);

        let flags = authenticator
            .checksum
            .filter(|checksum| checksum.kind == GSS_FLAGS)
            .and_then(|checksum| checksum.bytes.as_bytes().get(20..24)?.try_into().ok())
            .map(u32::from_le_bytes)
            .ok_or(KerberosError::InvalidToken("its authenticator has no GSS-API flags"))?;
        let reply = if flags & MUTUAL == 0 {
            None
        } else {
            let part = ApRepPart {
                time: authenticator.time,
                microseconds: authenticator.microseconds,
                sequence: authenticator.sequence,
            };
            let reply = ApRep {
                version: message::VERSION,
                kind: kind::AP_REP.cast_signed(),
                encrypted: EncryptedData::new(&session, usage::AP_REP, &message::encode(kind::AP_REP_PART, part)?)?,
            };
            Some(token::frame(Content::ApRep, &message::encode(kind::AP_REP, reply)?)?)
        };
        Ok(Client {
            principal: client,
            key: authenticator.subkey.map_or(Ok(session), |subkey| subkey.key())?,
            sequence: low_bits(authenticator.sequence.unwrap_or_default()),
            reply,
        })
    }

    /// Decrypts a ticket by trying every service key of the matching encryption type. Ignores the ticket's key version
    /// number, because older keytabs store only one byte of that number.
    fn open(&self, ticket: &Ticket) -> Result<TicketPart, KerberosError> {
        let entries = self.keytab.entries();
        let encrypted = &ticket.encrypted;
        let part = entries
            .iter()
            .filter(|entry| entry.is_of(&self.principal) && entry.encryption == encrypted.encryption)
            .find_map(|entry| entry.key.as_ref()?.decrypt(usage::TICKET, encrypted.bytes.as_bytes()));
        if let Some(part) = part {
            return Ok(message::decode(kind::TICKET_PART, &part)?);
        }
        let server = ticket.server.clone().in_realm(ticket.realm.clone());
        if server != self.principal {
            return Err(KerberosError::OtherService {
                ticket: printable(&server.to_string()),
                service: self.principal.clone(),
            });
        }
        if Key::is_supported(encrypted.encryption) {
            let version = encrypted.key_version.and_then(|version| u32::try_from(version).ok());
            Err(KerberosError::no_fitting_key(
                &server,
                version,
                encrypted.encryption,
                self.keytab.path(),
                &entries,
            ))
        } else {
            Err(KerberosError::UnsupportedEncryption(encrypted.encryption))
        }
    }
}

/// Returns the low 32 bits of `number`. This is needed because some clients encode unsigned values above 2^31 as
/// negative numbers.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the bits count, not the number"
)]
const fn low_bits(number: i64) -> u32 {
    number as u32
}

/// Recently accepted authenticators, kept to detect replay attacks.
///
/// An authenticator is valid until `clock_skew` after its timestamp, and that timestamp may be up to `clock_skew` in
/// the future. It must therefore be remembered for `2 * clock_skew`. New authenticators go into `current`, and each
/// time that period elapses, `current` replaces `previous`.
///
/// The sets have no size limit, but only clients with valid tickets can add to them.
#[derive(Debug, Default)]
struct Replays {
    since: Option<SystemTime>,
    current: HashSet<[u8; 12]>,
    previous: HashSet<[u8; 12]>,
}

impl Replays {
    /// Adds an encrypted authenticator to the replay cache. Returns `true` if it is new, and `false` if it is a replay.
    ///
    /// Only the last 12 bytes are stored. They are enough to identify the authenticator, because it ends with a
    /// checksum of at least that length.
    fn remember(&mut self, authenticator: &[u8], now: SystemTime, clock_skew: Duration) -> bool {
        let Some(tag) = authenticator.last_chunk() else {
            return false;
        };
        // If the system clock is set back, authenticators are remembered for longer than necessary, which is harmless.
        let age = now.duration_since(*self.since.get_or_insert(now)).unwrap_or_default();
        if age > clock_skew * 2 {
            self.previous = std::mem::take(&mut self.current);
            if age > clock_skew * 4 {
                self.previous.clear();
            }
            self.since = Some(now);
        }
        !self.previous.contains(tag) && self.current.insert(*tag)
    }
}

/// A client with a valid ticket.
#[derive(Debug)]
struct Client {
    principal: Principal,
    /// The key that signs the messages on this connection.
    key: Key,
    /// Sequence number for the server's messages, initialized from the client's sequence number. The protocol always
    /// allows this choice, and requires it unless mutual authentication is used.
    sequence: u32,
    /// The server's proof of identity, if the client requires one.
    reply: Option<Vec<u8>>,
}

#[derive(Debug)]
enum State {
    Start,
    /// The server has sent its proof of identity. The client has to reply with an empty message.
    Proved(Client),
    /// The server has sent its security layer offer.
    Offered(Client),
    Over,
}

/// An exchange with one client, using the GSSAPI SASL mechanism (RFC 4752) without a security layer.
#[derive(Debug)]
pub(crate) struct AcceptorExchange {
    acceptor: Arc<Acceptor>,
    state: State,
}

impl AcceptorExchange {
    /// Processes the client's next message.
    ///
    /// Ignores the authorization identity requested by the client and uses the name in the ticket.
    ///
    /// # Errors
    /// If the client cannot be authenticated. This ends the exchange.
    pub(crate) fn step(&mut self, token: &[u8]) -> Result<Step, KerberosError> {
        self.step_at(token, SystemTime::now())
    }

    /// Like [`Self::step`], with `now` as the current time.
    pub(super) fn step_at(&mut self, token: &[u8], now: SystemTime) -> Result<Step, KerberosError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Start => {
                let request = message::decode(kind::AP_REQ, token::unframe(Content::ApReq, token)?)?;
                let mut client = self.acceptor.check(&request, now)?;
                if let Some(reply) = client.reply.take() {
                    self.state = State::Proved(client);
                    return Ok(Step::Challenge(reply));
                }
                Ok(self.offer(client))
            }
            State::Proved(client) if token.is_empty() => Ok(self.offer(client)),
            State::Offered(client) => match *token::unwrap(&client.key, Side::Initiator, token)? {
                [layer, _, _, _, ..] if layer & NO_LAYER != 0 => Ok(Step::Done {
                    reply: None,
                    id: client.principal.to_string(),
                }),
                _ => Err(KerberosError::InvalidToken(
                    "it asks for a security layer that was not offered",
                )),
            },
            State::Proved(_) | State::Over => Err(KerberosError::InvalidToken("nothing was expected from the client")),
        }
    }

    fn offer(&mut self, client: Client) -> Step {
        let offer = token::wrap(&client.key, Side::Acceptor, client.sequence.into(), &OFFER);
        self.state = State::Offered(client);
        Step::Challenge(offer)
    }
}

//! Requests Kerberos tickets for a client. See RFC 4120, sections 3.1 and 3.3.

use std::time::{Duration, SystemTime};

use der::asn1::{Any, GeneralizedTime, OctetString};
use der::{Decode as _, Encode as _};

use super::config::Krb5Conf;
use super::error::{KerberosError, USE_AES, printable, seconds_between};
use super::kdc;
use super::key::{EncryptionType, Key, usage};
use super::keytab::Entry;
use super::message::{
    self, ApReq, Authenticator, Checksum, EncryptedData, EncryptionInfo, KdcRep, KdcRepPart, KdcReq, KdcReqBody,
    KrbError, Name, PreAuthentication, Text, Timestamp, kind,
};
use super::principal::Principal;

/// Maximum number of realms that a client traverses to get a ticket.
const MAX_REALMS: usize = 8;

/// Pre-authentication data types: RFC 4120, section 7.5.2.
mod pre_authentication {
    pub(super) const TICKET: i32 = 1;
    pub(super) const TIMESTAMP: i32 = 2;
    pub(super) const ENCRYPTION_INFO: i32 = 19;
}

/// `KDC_ERR_PREAUTH_REQUIRED`.
const NEEDS_PRE_AUTHENTICATION: i32 = 25;

/// The `KDCOptions` bits.
mod option {
    pub(super) const RENEWABLE: usize = 8;
    pub(super) const RENEW: usize = 30;
}

/// A ticket with its session key.
#[derive(Clone, Debug)]
pub(super) struct Credential {
    pub(super) client: Principal,
    pub(super) server: Principal,
    pub(super) key: Key,
    pub(super) ticket: Any,
    pub(super) start: SystemTime,
    pub(super) end: SystemTime,
    /// Latest time the ticket can be renewed; `None` if it is not renewable.
    pub(super) renew_until: Option<SystemTime>,
}

impl Credential {
    /// Logs in as `client` using its keys from a keytab. Returns the client's ticket-granting ticket.
    pub(super) fn log_in(config: &Krb5Conf, client: &Principal, entries: &[Entry]) -> Result<Self, KerberosError> {
        let mut own: Vec<&Entry> = entries
            .iter()
            .filter(|entry| entry.is_of(client) && entry.key.is_some())
            .collect();
        own.sort_by_key(|entry| (entry.principal != *client, std::cmp::Reverse(entry.version)));
        let mut encryptions: Vec<i32> = own.iter().map(|entry| entry.encryption).collect();
        encryptions.sort_by_key(|number| EncryptionType::ALL.iter().position(|kind| kind.number() == *number));
        encryptions.dedup();
        let request = Request {
            client: Some(client),
            server: &Principal::ticket_granting(&client.realm, &client.realm),
            options: &[option::RENEWABLE],
            // Request a long renewal period; the KDC caps it at its own maximum.
            renew_until: Some(SystemTime::now() + Duration::from_secs(7 * 24 * 3600)),
            encryptions,
        };
        let body = request.body()?;
        let mut proof = None;
        let reply = loop {
            let message = KdcReq {
                version: message::VERSION,
                kind: kind::AS_REQ.cast_signed(),
                pre_authentication: proof.clone(),
                body: body.clone(),
            };
            let reply = kdc::ask(config, &client.realm, &message::encode(kind::AS_REQ, message)?)?;
            match message::decode::<KrbError>(kind::ERROR, &reply) {
                Ok(error) if error.code == NEEDS_PRE_AUTHENTICATION && proof.is_none() => {
                    proof = Some(vec![timestamp(&error, &own)?]);
                }
                Ok(error) => return Err(refusal(error, client, request.server)),
                Err(_) => break message::decode::<KdcRep>(kind::AS_REP, &reply)?,
            }
        };
        let part = own
            .iter()
            .filter(|entry| entry.encryption == reply.encrypted.encryption)
            .find_map(|entry| {
                entry
                    .key
                    .as_ref()?
                    .decrypt(usage::AS_REP, reply.encrypted.bytes.as_bytes())
            })
            .ok_or(KerberosError::WrongSignature)?;
        Self::new(reply, &part, body.nonce, client, request.server)
    }

    /// Uses this ticket-granting ticket to get a ticket for `server`, through other realms if necessary.
    pub(super) fn ticket_for(&self, config: &Krb5Conf, server: &Principal) -> Result<Self, KerberosError> {
        let mut granting = self.clone();
        for _ in 0..MAX_REALMS {
            // A ticket-granting ticket is issued for `krbtgt/REALM`, where `REALM` is the realm whose KDC accepts the
            // ticket.
            let realm = granting.server.host().unwrap_or_default().to_owned();
            if realm == server.realm {
                return granting.request(config, &realm, server, &[]);
            }
            let next = granting.request(config, &realm, &Principal::ticket_granting(&server.realm, &realm), &[])?;
            if next.server == granting.server {
                break;
            }
            granting = next;
        }
        Err(KerberosError::NoRealmPath {
            from: self.client.realm.clone(),
            to: server.realm.clone(),
        })
    }

    /// Renews this ticket-granting ticket.
    pub(super) fn renew(&self, config: &Krb5Conf) -> Result<Self, KerberosError> {
        self.request(
            config,
            &self.client.realm,
            &self.server,
            &[option::RENEWABLE, option::RENEW],
        )
    }

    /// Requests a ticket from `realm`'s KDC.
    fn request(
        &self,
        config: &Krb5Conf,
        realm: &str,
        server: &Principal,
        options: &[usize],
    ) -> Result<Self, KerberosError> {
        let request = Request {
            client: None,
            server,
            options,
            renew_until: None,
            encryptions: EncryptionType::ALL.map(EncryptionType::number).to_vec(),
        };
        let mut body = request.body()?;
        body.realm = Text(realm.to_owned());
        let sum = self.key.checksum(usage::TGS_REQ_BODY, &[&body.to_der()?]);
        let sum = Checksum {
            kind: self.key.kind().checksum_number(),
            bytes: OctetString::new(sum)?,
        };
        let proof = self.prove(usage::TGS_REQ_AUTHENTICATOR, Some(sum), None, None)?;
        let message = KdcReq {
            version: message::VERSION,
            kind: kind::TGS_REQ.cast_signed(),
            pre_authentication: Some(vec![PreAuthentication {
                kind: pre_authentication::TICKET,
                value: OctetString::new(proof)?,
            }]),
            body: body.clone(),
        };
        let reply = kdc::ask(config, realm, &message::encode(kind::TGS_REQ, message)?)?;
        if let Ok(error) = message::decode::<KrbError>(kind::ERROR, &reply) {
            return Err(refusal(error, &self.client, server));
        }
        let reply: KdcRep = message::decode(kind::TGS_REP, &reply)?;
        let part = self
            .key
            .decrypt(usage::TGS_REP, reply.encrypted.bytes.as_bytes())
            .ok_or(KerberosError::WrongSignature)?;
        Self::new(reply, &part, body.nonce, &self.client, server)
    }

    /// Creates the message that presents this ticket to its service and proves that the sender knows the session key.
    pub(super) fn prove(
        &self,
        usage: u32,
        checksum: Option<Checksum>,
        subkey: Option<&Key>,
        sequence: Option<u32>,
    ) -> Result<Vec<u8>, KerberosError> {
        let (time, microseconds) = message::time_of(SystemTime::now())?;
        let authenticator = Authenticator {
            version: message::VERSION,
            client_realm: Text(self.client.realm.clone()),
            client: Name::from(&self.client),
            checksum,
            microseconds,
            time,
            subkey: subkey.map(TryInto::try_into).transpose()?,
            sequence: sequence.map(Into::into),
            authorization: None,
        };
        let authenticator = message::encode(kind::AUTHENTICATOR, authenticator)?;
        let request = ApReq {
            version: message::VERSION,
            kind: kind::AP_REQ.cast_signed(),
            options: message::flags(&[])?,
            ticket: self.ticket.clone(),
            authenticator: EncryptedData::new(&self.key, usage, &authenticator)?,
        };
        Ok(message::encode(kind::AP_REQ, request)?)
    }

    /// Builds a credential from the KDC's reply. `part` is the reply's encrypted section, already decrypted.
    fn new(
        reply: KdcRep,
        part: &[u8],
        nonce: u32,
        client: &Principal,
        server: &Principal,
    ) -> Result<Self, KerberosError> {
        // AS (login) and TGS (service ticket) replies have different tags, but some KDCs send the wrong one, so accept
        // either.
        let part: KdcRepPart =
            message::decode(kind::AS_REP_PART, part).or_else(|_| message::decode(kind::TGS_REP_PART, part))?;
        let granted = part.server.in_realm(part.server_realm);
        // If the client asked for another realm's ticket-granting ticket, the KDC may instead return one for an
        // intermediate realm on the trust path.
        let is_fitting = granted == *server || (granted.is_ticket_granting() && server.is_ticket_granting());
        if part.nonce != i64::from(nonce) || !is_fitting || reply.client.in_realm(reply.client_realm) != *client {
            return Err(KerberosError::OtherReply);
        }
        Ok(Self {
            client: client.clone(),
            server: granted,
            key: part.key.key()?,
            ticket: reply.ticket,
            start: part.start.unwrap_or(part.authenticated).to_system_time(),
            end: part.end.to_system_time(),
            renew_until: part
                .renew_until
                .filter(|_| message::has_flag(&part.flags, message::ticket_flag::RENEWABLE))
                .map(|time| time.to_system_time()),
        })
    }
}

struct Request<'a> {
    client: Option<&'a Principal>,
    server: &'a Principal,
    options: &'a [usize],
    renew_until: Option<SystemTime>,
    encryptions: Vec<i32>,
}

impl Request<'_> {
    fn body(&self) -> Result<KdcReqBody, KerberosError> {
        let mut nonce = [0; 4];
        getrandom::fill(&mut nonce)?;
        Ok(KdcReqBody {
            options: message::flags(self.options)?,
            client: self.client.map(Into::into),
            realm: Text(self.server.realm.clone()),
            server: Some(self.server.into()),
            // A time of zero requests the longest lifetime that the KDC allows.
            until: GeneralizedTime::from_unix_duration(Duration::ZERO)?,
            renew_until: self
                .renew_until
                .map(|time| message::time_of(time).map(|(time, _)| time))
                .transpose()?,
            // Some KDCs accept only 31-bit nonces.
            nonce: u32::from_be_bytes(nonce) >> 1,
            encryptions: self.encryptions.clone(),
        })
    }
}

/// Builds the pre-authentication data: the current time, encrypted with the client's key. This proves to the KDC that
/// the client knows the key.
///
/// If the client has several keys, this uses the newest one, preferring the encryption types that the KDC listed in
/// `error`.
fn timestamp(error: &KrbError, own: &[&Entry]) -> Result<PreAuthentication, KerberosError> {
    let methods = error
        .data
        .as_ref()
        .map(|data| Vec::<PreAuthentication>::from_der(data.as_bytes()));
    let known: Vec<i32> = methods
        .and_then(Result::ok)
        .unwrap_or_default()
        .iter()
        .filter(|method| method.kind == pre_authentication::ENCRYPTION_INFO)
        .filter_map(|method| Vec::<EncryptionInfo>::from_der(method.value.as_bytes()).ok())
        .flatten()
        .map(|info| info.encryption)
        .collect();
    let key = own
        .iter()
        .find(|entry| known.contains(&entry.encryption))
        .or(own.first())
        .and_then(|entry| entry.key.as_ref())
        .ok_or(KerberosError::WrongSignature)?;
    let (time, microseconds) = message::time_of(SystemTime::now())?;
    let time = Timestamp {
        time,
        microseconds: Some(microseconds),
    };
    let encrypted = EncryptedData::new(key, usage::AS_REQ_TIMESTAMP, &time.to_der()?)?;
    Ok(PreAuthentication {
        kind: pre_authentication::TIMESTAMP,
        value: OctetString::new(encrypted.to_der()?)?,
    })
}

/// Builds a readable explanation of why the KDC refused a request, based on the error code in the KDC's reply.
fn refusal(error: KrbError, client: &Principal, server: &Principal) -> KerberosError {
    let cause = match error.code {
        6 => format!("{client} is unknown"),
        7 => format!("{server} is unknown"),
        14 => format!("the KDC has no common encryption type with the keys in use; {USE_AES}"),
        18 => format!("{client} is locked or has expired"),
        23 => format!("the key of {client} has expired"),
        24 | 31 => format!("the key of {client} does not match the KDC's: export the keytab again"),
        32 => format!("the ticket of {client} has expired"),
        37 => {
            let difference = seconds_between(SystemTime::now(), error.server_time.to_system_time());
            return KerberosError::KdcClock {
                realm: server.realm.clone(),
                difference,
            };
        }
        68 => {
            let realm = error
                .client_realm
                .map_or_else(|| "another realm".to_owned(), |realm| printable(&realm.0));
            format!("{client} belongs to {realm}")
        }
        code => format!("error {code}"),
    };
    KerberosError::Refused {
        realm: server.realm.clone(),
        cause,
        text: error
            .text
            .map(|text| format!(" ({})", printable(&text.0)))
            .unwrap_or_default(),
    }
}

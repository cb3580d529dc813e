//! A small KDC for tests. It issues tickets like a real KDC, and can be configured to misbehave.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use der::asn1::{Any, GeneralizedTime, OctetString};
use der::{Decode as _, Encode as _};

use super::config::Krb5Conf;
use super::key::{EncryptionType, Key, usage};
use super::keytab::Entry;
use super::message::{
    self, ApReq, Authenticator, EncryptedData, EncryptionInfo, KdcRep, KdcRepPart, KdcReq, KrbError, Name,
    PreAuthentication, Text, Ticket, TicketPart, Timestamp, Transited, kind,
};
use super::principal::Principal;

pub(super) const REALM: &str = "HOME";

/// The test KDC's principals, their keys, and its ticket settings.
#[derive(Clone)]
pub(super) struct TestKdc {
    pub(super) entries: Vec<Entry>,
    /// How far ahead the KDC's clock runs, in seconds.
    pub(super) ahead: i64,
    pub(super) life: Duration,
    /// Whether the KDC forces clients to use TCP, by replying to every UDP request with a "response too big" error.
    pub(super) needs_tcp: bool,
    pub(super) flags: Vec<usize>,
    pub(super) transited: &'static str,
}

pub(super) fn principal(name: &str) -> Principal {
    Principal::parse(&format!("{name}@{REALM}")).unwrap()
}

impl TestKdc {
    /// Creates a KDC with three principals: the KDC itself, `bob` and `zookeeper/localhost`. All keys have the
    /// encryption type `kind`.
    pub(super) fn new(kind: EncryptionType) -> Self {
        let names = ["krbtgt/HOME", "bob", "zookeeper/localhost"];
        Self {
            entries: names.map(|name| entry(name, 2, kind)).to_vec(),
            ahead: 0,
            life: Duration::from_secs(3600),
            needs_tcp: false,
            flags: vec![message::ticket_flag::RENEWABLE],
            transited: "",
        }
    }

    fn now(&self) -> SystemTime {
        let shift = Duration::from_secs(self.ahead.unsigned_abs());
        if self.ahead < 0 {
            SystemTime::now() - shift
        } else {
            SystemTime::now() + shift
        }
    }

    fn key(&self, principal: &Principal) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.principal == *principal)
    }

    /// Returns the contents of a keytab file holding one principal's keys.
    pub(super) fn keytab(&self, name: &str) -> Vec<u8> {
        let name = principal(name);
        let own: Vec<Entry> = self
            .entries
            .iter()
            .filter(|entry| entry.principal == name)
            .cloned()
            .collect();
        keytab_file(&own)
    }

    /// Issues `client` a ticket for `server`.
    pub(super) fn ticket(&self, client: &Principal, server: &Principal, session: &Key) -> Any {
        let now = time(self.now());
        let part = TicketPart {
            flags: message::flags(&self.flags).unwrap(),
            key: session.try_into().unwrap(),
            client_realm: Text(client.realm.clone()),
            client: Name::from(client),
            transited: Transited {
                kind: 1,
                realms: OctetString::new(self.transited.as_bytes()).unwrap(),
            },
            authenticated: now,
            start: None,
            end: time(self.now() + self.life),
            renew_until: None,
            addresses: None,
            authorization: None,
        };
        let entry = self.key(server).unwrap();
        let part = message::encode(kind::TICKET_PART, part).unwrap();
        let ticket = Ticket {
            version: message::VERSION,
            realm: Text(server.realm.clone()),
            server: Name::from(server),
            encrypted: EncryptedData {
                key_version: Some(entry.version.into()),
                ..EncryptedData::new(entry.key.as_ref().unwrap(), usage::TICKET, &part).unwrap()
            },
        };
        Any::from_der(&message::encode(kind::TICKET, ticket).unwrap()).unwrap()
    }

    /// Returns the reply to a request.
    fn reply(&self, request: &[u8]) -> Vec<u8> {
        match message::decode::<KdcReq>(kind::AS_REQ, request) {
            Ok(request) => self.log_in(&request),
            Err(_) => self.grant(&message::decode(kind::TGS_REQ, request).unwrap()),
        }
    }

    fn log_in(&self, request: &KdcReq) -> Vec<u8> {
        let client = request
            .body
            .client
            .clone()
            .unwrap()
            .in_realm(request.body.realm.clone());
        let Some(entry) = self.key(&client) else {
            return self.error(6, &[]);
        };
        let key = entry.key.as_ref().unwrap();
        let Some([proof]) = request.pre_authentication.as_deref() else {
            let info = EncryptionInfo {
                encryption: entry.encryption,
                salt: None,
                parameters: None,
            };
            let methods = vec![PreAuthentication {
                kind: 19,
                value: OctetString::new(vec![info].to_der().unwrap()).unwrap(),
            }];
            return self.error(25, &methods.to_der().unwrap());
        };
        let proof = EncryptedData::from_der(proof.value.as_bytes()).unwrap();
        let Some(proof) = key.decrypt(usage::AS_REQ_TIMESTAMP, proof.bytes.as_bytes()) else {
            return self.error(24, &[]);
        };
        let sent = Timestamp::from_der(&proof).unwrap().time.to_system_time();
        if super::error::seconds_between(sent, self.now()).abs() > 300 {
            return self.error(37, &[]);
        }
        self.issue(request, &client, key, (kind::AS_REP, kind::AS_REP_PART, usage::AS_REP))
    }

    fn grant(&self, request: &KdcReq) -> Vec<u8> {
        let proof = &request.pre_authentication.as_ref().unwrap()[0];
        let proof: ApReq = message::decode(kind::AP_REQ, proof.value.as_bytes()).unwrap();
        let ticket: Ticket = message::decode(kind::TICKET, &message::raw(&proof.ticket).unwrap()).unwrap();
        let own = self.key(&principal("krbtgt/HOME")).unwrap().key.as_ref().unwrap();
        let part = own.decrypt(usage::TICKET, ticket.encrypted.bytes.as_bytes()).unwrap();
        let part: TicketPart = message::decode(kind::TICKET_PART, &part).unwrap();
        let session = part.key.key().unwrap();
        let authenticator = session
            .decrypt(usage::TGS_REQ_AUTHENTICATOR, proof.authenticator.bytes.as_bytes())
            .unwrap();
        let authenticator: Authenticator = message::decode(kind::AUTHENTICATOR, &authenticator).unwrap();
        let body = request.body.to_der().unwrap();
        assert!(session.is_checksum(
            usage::TGS_REQ_BODY,
            &[&body],
            authenticator.checksum.unwrap().bytes.as_bytes()
        ));
        let client = part.client.in_realm(part.client_realm);
        self.issue(
            request,
            &client,
            &session,
            (kind::TGS_REP, kind::TGS_REP_PART, usage::TGS_REP),
        )
    }

    fn issue(&self, request: &KdcReq, client: &Principal, key: &Key, (reply, part, usage): (u32, u32, u32)) -> Vec<u8> {
        let server = request
            .body
            .server
            .clone()
            .unwrap()
            .in_realm(request.body.realm.clone());
        if self.key(&server).is_none() {
            return self.error(7, &[]);
        }
        let session = Key::random(key.kind()).unwrap();
        let details = KdcRepPart {
            key: (&session).try_into().unwrap(),
            last_requests: Any::from_der(&[0x30, 0]).unwrap(),
            nonce: request.body.nonce.into(),
            key_expiry: None,
            flags: message::flags(&self.flags).unwrap(),
            authenticated: time(self.now()),
            start: None,
            end: time(self.now() + self.life),
            renew_until: Some(time(self.now() + self.life * 10)),
            server_realm: Text(server.realm.clone()),
            server: Name::from(&server),
            addresses: None,
            pre_authentication: None,
        };
        let details = message::encode(part, details).unwrap();
        let message = KdcRep {
            version: message::VERSION,
            kind: reply.cast_signed(),
            pre_authentication: None,
            client_realm: Text(client.realm.clone()),
            client: Name::from(client),
            ticket: self.ticket(client, &server, &session),
            encrypted: EncryptedData::new(key, usage, &details).unwrap(),
        };
        message::encode(reply, message).unwrap()
    }

    pub(super) fn error(&self, code: i32, data: &[u8]) -> Vec<u8> {
        let error = KrbError {
            version: message::VERSION,
            kind: kind::ERROR.cast_signed(),
            client_time: None,
            client_microseconds: None,
            server_time: time(self.now()),
            server_microseconds: 0,
            code,
            client_realm: None,
            client: None,
            realm: Text(REALM.to_owned()),
            server: Name::from(&principal("krbtgt/HOME")),
            text: Some(Text("TEST".to_owned())),
            data: Some(OctetString::new(data).unwrap()),
        };
        message::encode(kind::ERROR, error).unwrap()
    }

    /// Starts the KDC on a free loopback port, where it runs until the test program ends. Returns a configuration for
    /// its clients.
    pub(super) fn start(self) -> Krb5Conf {
        Krb5Conf::parse("krb5.conf".as_ref(), &self.start_for_files()).unwrap()
    }

    /// Like [`Self::start`], but returns the configuration as text.
    pub(super) fn start_for_files(self) -> String {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = tcp.local_addr().unwrap();
        // Also listen on the UDP port with the same number. If that port is taken, clients fall back to TCP.
        if let Ok(udp) = UdpSocket::bind(address) {
            let kdc = Arc::new(self.clone());
            thread::spawn(move || {
                let mut request = vec![0; 65536];
                while let Ok((length, client)) = udp.recv_from(&mut request) {
                    let reply = if kdc.needs_tcp {
                        kdc.error(52, &[])
                    } else {
                        kdc.reply(&request[..length])
                    };
                    udp.send_to(&reply, client).unwrap();
                }
            });
        }
        thread::spawn(move || {
            while let Ok((mut stream, _)) = tcp.accept() {
                let mut length = [0; 4];
                stream.read_exact(&mut length).unwrap();
                let mut request = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut request).unwrap();
                let reply = self.reply(&request);
                let length = u32::try_from(reply.len()).unwrap().to_be_bytes();
                stream.write_all(&[&length[..], &reply].concat()).unwrap();
            }
        });
        configuration(address)
    }
}

fn configuration(kdc: SocketAddr) -> String {
    format!("[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\n[realms]\n{REALM} = {{\nkdc = {kdc}\n}}\n")
}

/// Creates a keytab entry with a random key for a principal.
pub(super) fn entry(name: &str, version: u32, kind: EncryptionType) -> Entry {
    Entry {
        principal: principal(name),
        version,
        encryption: kind.number(),
        key: Some(Key::random(kind).unwrap()),
    }
}

/// Returns a keytab file with these entries.
pub(super) fn keytab_file(entries: &[Entry]) -> Vec<u8> {
    let mut file = vec![5, 2];
    for Entry {
        principal,
        version,
        encryption,
        key,
    } in entries
    {
        let text = |text: &str| [&u16::try_from(text.len()).unwrap().to_be_bytes(), text.as_bytes()].concat();
        let mut entry = u16::try_from(principal.parts.len()).unwrap().to_be_bytes().to_vec();
        entry.extend(text(&principal.realm));
        principal.parts.iter().for_each(|part| entry.extend(text(part)));
        entry.extend([0; 8]);
        entry.push(version.to_be_bytes()[3]);
        entry.extend(u16::try_from(*encryption).unwrap().to_be_bytes());
        let key = key.as_ref().unwrap().bytes();
        entry.extend(u16::try_from(key.len()).unwrap().to_be_bytes());
        entry.extend(key);
        entry.extend(version.to_be_bytes());
        file.extend(u32::try_from(entry.len()).unwrap().to_be_bytes());
        file.extend(entry);
    }
    file
}

fn time(time: SystemTime) -> GeneralizedTime {
    message::time_of(time).unwrap().0
}

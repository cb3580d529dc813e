//! Authenticates clients that already have a session. Handles auth requests, and requests that carry SASL tokens.

use std::sync::Arc;
use std::time::Duration;

use zebu_node::{Close, Connection, Rope, auth};
use zebu_proto::client::{ReplyHeader, Request, RequestFrame, RequestHeader};
use zebu_proto::jute::{Reader, Write};
use zebu_proto::{ErrorCode, Id, OpCode, Xid, Zxid};
use zebu_sasl::{SaslError, ServerExchange, Step};
use zebu_tree::access::{self, SASL, SUPER};

use super::bad_login::BadLogin;
use super::{Flow, Handled, Requests, Turn, announced_bytes, op_has};
use crate::base::java_text::Host;
use crate::connection::conn::Conn;
use crate::connection::users::{SaslLogin, Users};
use crate::state::gate;
use crate::state::logins::{self, Failed};
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::requests::authentication";

/// Delay before replying to a failed login. This is a workaround for the Python client kazoo, which misreports the
/// failure as a timeout if the reply arrives before its `start` method has noticed the connection.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_millis(100);

/// The longest request before a required login. The largest tokens of Kerberos, those of Active Directory, have 64 KiB.
const LOGIN_BYTES_MAX: usize = 96 << 10;

/// The state of a client's SASL login.
pub(super) struct Login {
    exchange: ServerExchange,
    /// The list of users with which the exchange has begun.
    users: Arc<Users>,
}

/// The error reply to a failed login, held until `FAILED_LOGIN_PAUSE` has passed. It cannot wait in the outbox, because the
/// node thread may flush the outbox at any time.
pub(super) enum FailedLogin {
    Digest(Xid),
    Sasl(Xid, ErrorCode),
}

impl Requests {
    /// If the client's login has failed, waits briefly and then queues the error reply.
    pub(crate) async fn refuse_failed_login(&mut self, shared: &Shared, conn: &Conn) {
        let Some(failed) = self.failed_login.take() else {
            return;
        };
        tokio::time::sleep(FAILED_LOGIN_PAUSE).await;
        conn.split_records(false);
        let header = |xid, error| ReplyHeader::error(xid, Zxid::ZERO, error);
        match failed {
            FailedLogin::Digest(xid) => reply(shared, conn, header(xid, ErrorCode::AuthFailed), |_| {}),
            // Java clients read the token before they check the error code, so even an error reply must contain a token.
            FailedLogin::Sasl(xid, error) => reply(shared, conn, header(xid, error), |out| out.buffer(None)),
        }
    }
}

/// Queues the reply to a request that concerns the connection itself, such as an auth or SASL request.
fn reply(shared: &Shared, conn: &Conn, header: ReplyHeader, body: impl FnOnce(&mut Rope)) {
    send(shared, conn, |out| out.reply(header, body));
}

fn send(shared: &Shared, conn: &Conn, encode: impl FnOnce(&mut Rope)) {
    shared.stats.sent.add(1);
    let mut queue = conn.outbox.lock();
    encode(&mut queue.rope);
    queue.stats.sent += 1;
}

impl Turn<'_> {
    /// Counts a received connection-level packet.
    pub(super) fn count_received(&mut self) {
        self.received += 1;
        self.conn.outbox.peek().stats.received += 1;
    }

    /// Refuses a request and closes the connection.
    pub(super) fn refuse(&self, frame: &RequestFrame<'_>, error: ErrorCode) {
        self.conn.split_records(false);
        let header = ReplyHeader::error(frame.xid, Zxid::ZERO, error);
        send(self.shared, self.conn, |out| {
            zebu_node::encode_refusal(self.conn, frame.op, header, out)
        });
        self.conn.close(Close::AfterOutput);
    }

    /// Refuses `frame`, and all `bytes` behind it, because the client has not given the required login.
    pub(super) fn refuse_without_login(&mut self, frame: &RequestFrame<'_>, bytes: &[u8]) -> Handled {
        self.submit();
        self.count_received();
        self.log_refusal(match op_has(frame.op, OpCode::proves_identity) {
            true => "the client sent a login of more than 96 KiB",
            false => "the client sent a request before authenticating with a required scheme (enforce.auth.schemes, sessionRequireClientSASLAuth, sasl.protectRoot)",
        });
        logins::note_refused(self.shared, &self.ids, self.conn.peer);
        self.refuse(frame, gate::error_without_login(&self.shared.config));
        (bytes.len(), Flow::Wait)
    }

    /// Refuses a large request by its header if it comes before a required login, so that strangers take no shared room.
    #[cold]
    pub(super) fn refuse_large_before_login(&mut self, bytes: &[u8]) -> Option<Handled> {
        let size = announced_bytes(bytes);
        if size > self.shared.clients.frame_bytes_max || !gate::awaits_login(self.shared, &self.ids) {
            return None;
        }
        let RequestHeader { xid, op } = RequestHeader::decode(&mut Reader::new(&bytes[4..])).ok()?;
        let (body, whole) = (&[][..], &[][..]);
        let is_login = op_has(op, OpCode::proves_identity) && size <= LOGIN_BYTES_MAX;
        (!is_login).then(|| self.refuse_without_login(&RequestFrame { xid, op, body, whole }, bytes))
    }

    /// Logs why a client was refused.
    pub(super) fn log_refusal(&self, cause: &'static str) {
        self.shared.clients.faults.refused(self.conn.peer, cause);
    }

    /// Authenticates the client, and adds the resulting identities. They apply only to later requests.
    pub(super) fn authenticate(&mut self, frame: &RequestFrame<'_>) -> Handled {
        self.submit();
        self.count_received();
        let used = frame.whole.len();
        let address = Host(self.conn.peer.ip()).to_string();
        let ensemble_names = self.shared.config.auth.ensemble_names.as_ref();
        let users = self.shared.clients.users.read().clone();
        let proved = match Request::decode(OpCode::Auth, frame.body) {
            // The `ensemble` scheme does not identify the client. It only checks that the client has reached the right
            // ensemble. On a mismatch, close the connection without a reply, so that the client tries another server.
            // An error reply would make the client give up. Source: `EnsembleAuthenticationProvider`.
            Ok(Request::Auth { scheme, auth }) if scheme == "ensemble" && ensemble_names.is_some() => {
                let name = auth.unwrap_or_default();
                let counts = &self.shared.stats.requests;
                let is_known =
                    |names: &Vec<String>| names.is_empty() || names.iter().any(|known| known.as_bytes() == name);
                if !name.is_empty() && !ensemble_names.is_some_and(is_known) {
                    counts.ensemble_names_refused.add(1);
                    self.log_refusal("the client names another ensemble (ensembleAuthName)");
                    self.conn.close(Close::Now);
                    return (used, Flow::Wait);
                }
                let is_skipped = name.is_empty() || ensemble_names.is_some_and(Vec::is_empty);
                match is_skipped {
                    true => counts.ensemble_names_skipped.add(1),
                    false => counts.ensemble_names_matched.add(1),
                }
                Ok(Vec::new())
            }
            // The client was already authenticated by its certificate during the TLS handshake.
            Ok(Request::Auth { scheme, .. }) if scheme == access::X509 => {
                let has_certificate = self.ids.iter().any(|id| id.scheme == access::X509);
                has_certificate.then(Vec::new).ok_or(BadLogin::NoCertificate)
            }
            Ok(Request::Auth {
                scheme,
                auth: Some(login),
            }) if scheme == access::DIGEST => {
                self.conn
                    .outbox
                    .denials
                    .note_password(login, &self.shared.clients.faults);
                let proved = logins::log_in(self.shared, login, self.conn.peer);
                if proved == Err(Failed::WrongPassword) {
                    self.state.failed_login = Some(FailedLogin::Digest(frame.xid));
                    self.conn.close(Close::AfterOutput);
                    return (used, Flow::Wait);
                }
                proved.map_err(|_| BadLogin::DigestIsOff)
            }
            Ok(Request::Auth { scheme, auth }) => {
                auth::authenticate(&self.shared.clients.auth, &scheme, auth, &address)
                    .ok_or_else(|| BadLogin::with_scheme(&scheme))
            }
            _ => Err(BadLogin::Malformed),
        };
        if let Err(bad) = proved.and_then(|proved| self.conn.add_ids(proved).ok_or(BadLogin::TooManyIdentities)) {
            self.shared.stats.requests.auth_failed.add(1);
            bad.log(&self.shared.clients.faults, self.conn.peer);
            self.refuse(frame, ErrorCode::AuthFailed);
            return (used, Flow::Wait);
        }
        if self.has_outdated_login(&users) {
            return (used, Flow::Closed);
        }
        self.ids = self.conn.ids();
        reply(self.shared, self.conn, ReplyHeader::ok(frame.xid, Zxid::ZERO), |_| {});
        (used, Flow::Read)
    }

    /// Handles a token from the client. The reply is sent without waiting for earlier requests.
    ///
    /// Source: `ZooKeeperServer.processSasl`.
    pub(super) fn take_token(&mut self, frame: &RequestFrame<'_>) -> Handled {
        self.submit();
        self.count_received();
        let used = frame.whole.len();
        let Ok(Request::Sasl { token }) = Request::decode(OpCode::Sasl, frame.body) else {
            tracing::debug!(target: LOG_TARGET, peer = %self.conn.peer, "connection closed: a SASL request without a token");
            return (used, Flow::Closed);
        };
        let users = self.shared.clients.users.read().clone();
        let Some(sasl) = users.sasl() else {
            self.reply_token(frame.xid, None);
            return (used, Flow::Read);
        };
        // Reuse the connection's SASL exchange even if it has finished. A finished exchange refuses all further tokens,
        // so a connection can authenticate only once.
        let login = self.state.login.get_or_insert_with(|| {
            let (exchange, users) = (sasl.exchange(), users.clone());
            Box::new(Login { exchange, users })
        });
        let users = login.users.clone();
        let reply = match login.exchange.step(token) {
            Ok(Step::Challenge(token)) => Ok(Some(token)),
            Ok(Step::Done { reply, id }) => {
                if let Some(password) = login.exchange.password() {
                    let used = || Box::new(SaslLogin::new(&self.shared.config, password));
                    self.conn.sasl_login.get_or_init(used);
                }
                self.identify(&id).map(|()| reply)
            }
            Err(error) => Err(error),
        };
        match reply {
            Ok(_) if self.has_outdated_login(&users) => return (used, Flow::Closed),
            Ok(token) => self.reply_token(frame.xid, token.as_deref()),
            Err(error) => {
                let auth = &self.shared.config.auth;
                let is_enforced = auth.enforced_schemes.iter().flatten().any(|scheme| scheme == SASL);
                let may_continue = auth.allow_sasl_failed_clients && !is_enforced;
                // Log and count only the first failure. Otherwise, a client that continues to send tokens could fill the
                // log.
                if may_continue && error == SaslError::Over {
                    self.reply_token(frame.xid, None);
                    return (used, Flow::Read);
                }
                self.shared.stats.requests.auth_failed.add(1);
                if may_continue {
                    tracing::warn!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, %error, "SASL authentication failed; the client continues without a user (allowSaslFailedClients)");
                    self.reply_token(frame.xid, None);
                    return (used, Flow::Read);
                }
                tracing::warn!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, %error, "connection closed: SASL authentication failed");
                let code = match is_enforced {
                    true => ErrorCode::SessionClosedRequireSaslAuth,
                    false => ErrorCode::AuthFailed,
                };
                self.state.failed_login = Some(FailedLogin::Sasl(frame.xid, code));
                self.conn.close(Close::AfterOutput);
                return (used, Flow::Wait);
            }
        }
        (used, Flow::Read)
    }

    /// Returns whether the client has just logged in with a password of `checked_by` that was withdrawn meanwhile. The
    /// withdrawal may have looked at this connection too early.
    fn has_outdated_login(&self, checked_by: &Arc<Users>) -> bool {
        let current = self.shared.clients.users.read().clone();
        !Arc::ptr_eq(checked_by, &current) && logins::is_withdrawn(self.conn, checked_by, &current)
    }

    /// Adds the authenticated identity. It applies only to later requests.
    fn identify(&mut self, id: &str) -> Result<(), SaslError> {
        let is_super = !id.is_empty() && self.shared.config.auth.super_users.iter().any(|user| user == id);
        tracing::info!(target: LOG_TARGET, peer = %self.conn.peer, session = %self.session, user = id, is_super, "client authenticated by SASL");
        let mut ids = vec![Id::new(SASL, id)];
        if is_super {
            ids.push(Id::new(SUPER, ""));
        }
        if !self.conn.add_ids(ids) {
            return Err(SaslError::Invalid("the client has too many identities"));
        }
        self.ids = self.conn.ids();
        Ok(())
    }

    fn reply_token(&self, xid: Xid, token: Option<&[u8]>) {
        let header = ReplyHeader::ok(xid, Zxid::ZERO);
        reply(self.shared, self.conn, header, |out| out.buffer(token));
    }
}

#[cfg(test)]
mod tests {
    use zebu_testkit::client::{Op, Session};
    use zebu_testkit::socket::word;

    use crate::{Config, Server};

    const JAAS: &str = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret"; };"#;

    #[test]
    fn failed_logins_are_counted_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jaas.conf");
        std::fs::write(&file, JAAS).unwrap();
        let mut config = Config::for_test(dir.path());
        config.sasl.jaas_file = Some(file);
        config.auth.allow_sasl_failed_clients = true;
        let server = Server::start(config).unwrap();
        let mut client = Session::new(server.client_address(), 30_000);
        for (token, count) in [("", 0), ("no response", 1), ("too late", 1)] {
            assert_eq!(client.ask(&Op::Sasl(Some(token.as_bytes().to_vec()))).err, 0);
            let values = word(server.client_address(), b"mntr");
            assert!(
                values.contains(&format!("zk_auth_failed_count\t{count}\n")),
                "{token}: {values}"
            );
        }
        server.stop();
    }
}

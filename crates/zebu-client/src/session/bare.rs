//! A session whose caller sends and receives all requests itself.

use std::net::TcpStream;
use std::time::Duration;

use zebu_proto::client::{ReplyHeader, Request};
use zebu_proto::jute::Reader;
use zebu_proto::{SessionId, Xid};
use zebu_tls::Records;

use super::{AttemptError, ClientConfig, ClientError, Connection, Loss, Server, Session, XID_AUTH};
use crate::Connector;

/// A new session after all logins. It has no thread, so it sends no pings and does not outlive its connection.
pub struct BareSession {
    /// The connection. It blocks, and has no unread bytes.
    pub socket: TcpStream,
    /// The TLS state; `None` on a plaintext connection.
    pub records: Option<Records>,
    /// The session's id.
    pub id: SessionId,
    /// The session timeout that the server has granted.
    pub timeout: Duration,
    /// The last xid that the login has used.
    pub last_xid: Xid,
}

impl Connector {
    /// Makes one attempt to open a session with `server`, and presents the credentials.
    ///
    /// # Errors
    /// If the server does not accept the session or the credentials.
    pub fn open_bare(&self, server: &Server) -> Result<BareSession, ClientError> {
        let config = ClientConfig {
            servers: vec![server.clone()],
            ..self.config.clone()
        };
        let session = Session::new(config, Box::new(|_| {}));
        let opened = session.open(server).and_then(|(mut connection, response)| {
            if let Some(digest) = &self.digest {
                present(digest.reveal().as_bytes(), server, &mut connection)?;
            }
            Ok((connection, response))
        });
        let state = session.state.into_inner();
        let (connection, response) = opened.map_err(|error| match error {
            AttemptError::Lost(loss) => ClientError::NotConnected(loss),
            AttemptError::Expired => ClientError::SessionExpired,
            AttemptError::AuthFailed => state.login_error.map_or(ClientError::AuthFailed, ClientError::Login),
        })?;
        let (socket, records) = connection.stream.into_parts();
        Ok(BareSession {
            socket,
            records,
            id: response.session,
            timeout: Duration::from_millis(response.timeout_ms.unsigned_abs().into()),
            last_xid: state.last_xid,
        })
    }
}

/// Logs in with the scheme `digest`.
fn present(digest: &[u8], server: &Server, connection: &mut Connection) -> Result<(), AttemptError> {
    let io = |error| Loss::io(server.to_string(), error);
    let (scheme, auth, mut frame) = ("digest".into(), Some(digest), Vec::new());
    Request::Auth { scheme, auth }.encode_frame(XID_AUTH, &mut frame);
    connection.stream.send(&frame).map_err(io)?;
    let reply = connection.frame(io)?;
    match ReplyHeader::decode(&mut Reader::new(&reply)).map_err(Loss::from)?.err {
        0 => Ok(()),
        _ => Err(AttemptError::AuthFailed),
    }
}

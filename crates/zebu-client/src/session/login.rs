//! SASL authentication on a new connection, before any other request.

use zebu_proto::client::{ReplyHeader, Request};
use zebu_proto::jute::Reader;
use zebu_sasl::{ClientStep, SaslError};

use super::{AttemptError, Connection, Loss, Server, Session};
use crate::protection::Login;

impl Session {
    /// Authenticates the client to the server.
    pub(super) fn log_in(
        &self,
        login: &Login,
        server: &Server,
        connection: &mut Connection,
    ) -> Result<(), AttemptError> {
        let io = |error| Loss::io(server.to_string(), error);
        let failed = |error: SaslError| {
            self.state.lock().login_error = Some(error.to_string());
            AttemptError::AuthFailed
        };
        let mut exchange = login.exchange(server.host()).map_err(failed)?;
        let mut received = Vec::new();
        loop {
            let token = match exchange.step(&received) {
                Ok(ClientStep::Send(token)) => token,
                Ok(ClientStep::Done) => return Ok(()),
                Err(error) => return Err(failed(error)),
            };
            let xid = self.state.lock().next_xid();
            let mut frame = Vec::new();
            Request::Sasl { token: &token }.encode_frame(xid, &mut frame);
            connection.stream.send(&frame).map_err(io)?;
            let reply = connection.frame(io)?;
            let mut reader = Reader::new(&reply);
            if ReplyHeader::decode(&mut reader).map_err(Loss::from)?.err != 0 {
                return Err(AttemptError::AuthFailed);
            }
            received = reader.buffer("token").map_err(Loss::from)?.unwrap_or_default().to_vec();
        }
    }
}

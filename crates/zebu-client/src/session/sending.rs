//! Encodes requests, and writes any number of them in one call.

use std::time::Instant;

use zebu_proto::Xid;
use zebu_proto::client::Request;

use super::{Pending, Session, Ticket, XID_AUTH};
use crate::error::ClientError;
use crate::watches::WatchKind;

/// Where the xid is in a frame: right after the length.
const XID_PLACE: std::ops::Range<usize> = 4..8;

/// An encoded request. It gets its xid when it is sent.
pub(crate) struct Packet {
    frame: Vec<u8>,
    watch: Option<(WatchKind, String)>,
    is_auth: bool,
    closes_session: bool,
}

impl Packet {
    pub(crate) const fn bytes(&self) -> usize {
        self.frame.len()
    }
}

/// Names one of the connections that a session has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectionNumber(pub(super) u64);

impl Session {
    /// Encodes a request.
    ///
    /// # Errors
    /// If the request is too large.
    pub(crate) fn pack(&self, request: &Request<'_>) -> Result<Packet, ClientError> {
        let limit = self.config.frame_bytes_max;
        check_size(data_bytes(request), limit)?;
        let mut frame = Vec::with_capacity(128 + data_bytes(request));
        request.encode_frame(Xid(0), &mut frame);
        check_size(frame.len() - 4, limit)?;
        Ok(Packet {
            frame,
            watch: watch_of(request),
            is_auth: matches!(request, Request::Auth { .. }),
            closes_session: matches!(request, Request::CloseSession),
        })
    }

    /// Waits for a connection if necessary, and sends a request.
    ///
    /// # Errors
    /// Those of [`Session::pack`] and [`Session::wait_connected`]. Nothing was sent.
    pub(crate) fn submit(&self, request: &Request<'_>) -> Result<Ticket, ClientError> {
        self.wait_connected()?;
        Ok(self.send(&[&self.pack(request)?], None)?.1.remove(0))
    }

    /// Sends the packets on the connection `only`, or else on any. Returns that connection, and a ticket for each packet.
    ///
    /// # Errors
    /// Those of [`Session::wait_connected`], and [`ClientError::NotConnected`] if `only` is lost. Nothing was sent.
    pub(crate) fn send(
        &self,
        packets: &[&Packet],
        only: Option<ConnectionNumber>,
    ) -> Result<(ConnectionNumber, Vec<Ticket>), ClientError> {
        loop {
            if only.is_none() {
                self.wait_connected()?;
            }
            let mut writer = self.writer.lock();
            let mut state = self.state.lock();
            let connection = state.connection;
            let Some(stream) = writer.as_mut().filter(|_| only.is_none_or(|only| only == connection)) else {
                match only {
                    Some(_) => return Err(ClientError::NotConnected(state.last_loss.clone())),
                    // The connection was lost again in the meantime, so wait for the next one.
                    None => continue,
                }
            };
            let mut bytes = Vec::with_capacity(packets.iter().map(|packet| packet.bytes()).sum());
            let (sent, mut tickets) = (Instant::now(), Vec::with_capacity(packets.len()));
            for packet in packets {
                state.requests += 1;
                let (answer, ticket) = self.inbox.ticket(state.requests);
                let xid = if packet.is_auth { XID_AUTH } else { state.next_xid() };
                let start = bytes.len();
                bytes.extend_from_slice(&packet.frame);
                bytes[start..][XID_PLACE].copy_from_slice(&xid.0.to_be_bytes());
                tickets.push(ticket);
                if packet.is_auth {
                    state.pending_auth.push_back(Some(answer));
                    continue;
                }
                let pending = Pending {
                    xid,
                    number: state.requests,
                    sent,
                    watch: packet.watch.clone(),
                    closes_session: packet.closes_session,
                    answer,
                };
                state.pending.push_back(pending);
            }
            drop(state);
            self.inbox.set_writing(true);
            if stream.send(&bytes).is_err() {
                // A partially written frame makes the connection unusable, so close it. The session's thread notices this,
                // and all requests in flight fail.
                stream.close();
            }
            self.inbox.set_writing(false);
            return Ok((connection, tickets));
        }
    }
}

/// Returns the watch that a request registers, if any.
fn watch_of(request: &Request<'_>) -> Option<(WatchKind, String)> {
    match request {
        Request::Exists { path, watch: true } => Some((WatchKind::Exists, path.to_string())),
        Request::GetData { path, watch: true } => Some((WatchKind::Data, path.to_string())),
        Request::GetChildren { path, watch: true } | Request::GetChildren2 { path, watch: true } => {
            Some((WatchKind::Child, path.to_string()))
        }
        Request::AddWatch { path, mode: Some(mode) } => Some((WatchKind::Persistent(*mode), path.to_string())),
        _ => None,
    }
}

/// Returns the length of the node data in a create or setData request, or 0 for any other request.
fn data_bytes(request: &Request<'_>) -> usize {
    match request {
        Request::Create(create) => create.data.map_or(0, <[u8]>::len),
        Request::SetData { data, .. } => data.map_or(0, <[u8]>::len),
        _ => 0,
    }
}

fn check_size(bytes: usize, limit: usize) -> Result<(), ClientError> {
    if bytes > limit {
        return Err(ClientError::RequestTooLarge { bytes, limit });
    }
    Ok(())
}

//! The handshake: the first request and response on a connection.

use crate::jute::{DecodeError, Reader, Write};
use crate::session::{PASSWORD_BYTES, Password};
use crate::{SessionId, Zxid};

/// The first frame on a connection. With a 16-byte password, the frame is 44 bytes long, or 45 with the read-only byte.
///
/// Source: `org.apache.zookeeper.proto.ConnectRequest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectRequest<'a> {
    /// Clients send 0. Servers ignore this field.
    pub protocol_version: i32,
    /// Highest zxid that the client has seen.
    pub last_zxid_seen: Zxid,
    /// Requested session timeout in milliseconds. Any number is accepted.
    pub timeout_ms: i32,
    /// Session to resume, or [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    /// Password for the session being resumed. May be any length.
    pub password: &'a [u8],
    /// Whether the client accepts a read-only server. `None` if the request omits this flag, as go-zookeeper and
    /// clients from the ZooKeeper 3.3 era do. The response must then omit its own read-only flag too.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    /// Reads the frame's payload. Bytes after the record are ignored.
    ///
    /// # Errors
    /// If the payload ends before the password is complete.
    pub fn decode(payload: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        Ok(Self {
            protocol_version: reader.int("protocolVersion")?,
            last_zxid_seen: Zxid(reader.long("lastZxidSeen")?),
            timeout_ms: reader.int("timeOut")?,
            session: SessionId(reader.long("sessionId")?),
            password: reader.buffer("passwd")?.unwrap_or_default(),
            read_only: reader.bool("readOnly").ok(),
        })
    }

    /// Appends the payload.
    pub fn encode(&self, out: &mut impl Write) {
        out.int(self.protocol_version);
        out.long(self.last_zxid_seen.0);
        out.int(self.timeout_ms);
        out.long(self.session.0);
        out.buffer(Some(self.password));
        if let Some(read_only) = self.read_only {
            out.bool(read_only);
        }
    }
}

/// The response to a [`ConnectRequest`]: 36 bytes, or 37 with the read-only byte.
///
/// Source: `org.apache.zookeeper.proto.ConnectResponse`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectResponse {
    /// Negotiated session timeout in milliseconds; 0 if the session is invalid.
    pub timeout_ms: i32,
    /// Id of the new or resumed session. [`SessionId::NONE`] if the requested session has expired or the password is
    /// wrong.
    pub session: SessionId,
    /// The session's password; zeros if the session is invalid.
    pub password: Password,
    /// Whether the server is read-only. Present only if the request contains the read-only byte.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// The response sent when the session has expired or the password is wrong.
    #[must_use]
    pub const fn invalid(read_only: Option<bool>) -> Self {
        Self {
            timeout_ms: 0,
            session: SessionId::NONE,
            password: [0; PASSWORD_BYTES],
            read_only,
        }
    }

    /// Appends the payload.
    pub fn encode(&self, out: &mut impl Write) {
        out.int(0);
        out.int(self.timeout_ms);
        out.long(self.session.0);
        out.buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            out.bool(read_only);
        }
    }

    /// Reads the payload.
    ///
    /// # Errors
    /// If the record ends early.
    pub fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        reader.int("protocolVersion")?;
        let timeout_ms = reader.int("timeOut")?;
        let session = SessionId(reader.long("sessionId")?);
        let mut password = [0; PASSWORD_BYTES];
        for (to, from) in password.iter_mut().zip(reader.buffer("passwd")?.unwrap_or_default()) {
            *to = *from;
        }
        Ok(Self {
            timeout_ms,
            session,
            password,
            read_only: reader.bool("readOnly").ok(),
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::session::password;

    fn check_request_bytes(read_only: Option<bool>, len: usize) {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid(5),
            timeout_ms: 10_000,
            session: SessionId(7),
            password: &[9; 16],
            read_only,
        };
        let mut bytes = Vec::new();
        request.encode(&mut bytes);
        assert_eq!(bytes.len(), len);
        assert_eq!(ConnectRequest::decode(&bytes).unwrap(), request);
    }

    #[test]
    fn the_read_only_byte_is_optional() {
        check_request_bytes(None, 44);
        check_request_bytes(Some(false), 45);
        check_request_bytes(Some(true), 45);
    }

    /// The bytes were captured from a Java server.
    #[test]
    fn a_response_matches_captured_bytes() {
        let session = SessionId(0x0100_000f_550d_0000);
        let response = ConnectResponse {
            timeout_ms: 10_000,
            session,
            password: password(session),
            read_only: Some(false),
        };
        let mut bytes = Vec::new();
        response.encode(&mut bytes);
        assert_eq!(
            hex::encode(&bytes),
            "00000000000027100100000f550d00000000001069e6316d42a2a296ef2ddfb95b9141d700"
        );
        assert_eq!(ConnectResponse::decode(&bytes).unwrap(), response);
    }

    #[test]
    fn a_truncated_request_is_refused() {
        assert!(ConnectRequest::decode(&[0; 10]).is_err());
    }
}

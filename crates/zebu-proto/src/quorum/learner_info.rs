//! The payload of a learner's first packet.

use super::{Capability, ConfigVersion, Introduction, PROTOCOL_VERSION};
use crate::Sid;
use crate::jute::{DecodeError, Reader, Write};

/// The FOLLOWERINFO and OBSERVERINFO payload: 20 bytes, or 12 from servers older than 3.5.
///
/// Source: `org.apache.zookeeper.server.quorum.LearnerInfo`, `LearnerHandler.run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerInfo {
    /// The learner.
    pub sid: Sid,
    /// The protocol version that the learner uses. Versions below [`PROTOCOL_VERSION`] are not supported.
    pub protocol_version: i32,
    /// The version of the learner's committed configuration; `None` for servers older than 3.5. The leader must reject
    /// a learner whose configuration is newer than the leader's.
    pub config_version: Option<ConfigVersion>,
    /// The learner's ensemble and history. Only zebu sends this, and only after `config_version`.
    pub introduction: Option<Introduction>,
}

impl LearnerInfo {
    /// The protocol version that Java ZooKeeper assumes if the field is absent.
    const PROTOCOL_VERSION_ABSENT: i32 = 1;

    /// Creates the payload that current servers send.
    #[must_use]
    pub const fn new(sid: Sid, config_version: ConfigVersion) -> Self {
        Self {
            sid,
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(config_version),
            introduction: None,
        }
    }

    /// Returns whether the learner has set the bit of `capability`.
    #[must_use]
    pub const fn has(&self, capability: Capability) -> bool {
        self.protocol_version & capability as i32 != 0
    }

    /// Sets the bit of `capability`.
    pub const fn offer(&mut self, capability: Capability) {
        self.protocol_version |= capability as i32;
    }

    /// Reads the payload. Bytes after the last complete field are ignored, as in Java.
    ///
    /// # Errors
    /// If the payload is too short to hold a server id.
    pub fn decode(data: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(data);
        let sid = Sid(reader.long("serverid of LearnerInfo")?);
        let protocol_version = reader.int("protocolVersion").ok();
        Ok(Self {
            sid,
            protocol_version: protocol_version.unwrap_or(Self::PROTOCOL_VERSION_ABSENT),
            config_version: match protocol_version {
                Some(_) => reader.long("configVersion").ok().map(ConfigVersion),
                None => None,
            },
            introduction: Introduction::decode(&mut reader),
        })
    }

    /// Appends the payload.
    pub fn encode(&self, out: &mut impl Write) {
        out.long(self.sid.0);
        out.int(self.protocol_version);
        if let Some(version) = self.config_version {
            out.long(version.0);
            if let Some(introduction) = self.introduction {
                introduction.encode(out);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn check(bytes: &[u8], protocol_version: i32, config_version: Option<i64>) {
        let expected = LearnerInfo {
            sid: Sid(5),
            protocol_version,
            config_version: config_version.map(ConfigVersion),
            introduction: None,
        };
        assert_eq!(LearnerInfo::decode(bytes), Ok(expected), "{} bytes", bytes.len());
    }

    #[test]
    fn shorter_forms_from_older_servers_are_accepted() {
        let mut bytes = Vec::new();
        LearnerInfo::new(Sid(5), ConfigVersion(9)).encode(&mut bytes);
        assert_eq!(bytes.len(), 20);
        check(&bytes, 0x1_0000, Some(9));
        for len in 12..20 {
            check(&bytes[..len], 0x1_0000, None);
        }
        for len in 8..12 {
            check(&bytes[..len], 1, None);
        }
        for len in 0..8 {
            assert!(LearnerInfo::decode(&bytes[..len]).is_err());
        }
        bytes.push(1);
        check(&bytes, 0x1_0000, Some(9));
    }

    #[test]
    fn the_form_of_12_bytes_is_written_for_a_server_without_configuration() {
        let old = LearnerInfo {
            config_version: None,
            ..LearnerInfo::new(Sid(5), ConfigVersion(0))
        };
        let mut bytes = Vec::new();
        old.encode(&mut bytes);
        assert_eq!(bytes.len(), 12);
        check(&bytes, 0x1_0000, None);
    }
}

//! Session ids and passwords. They are computed as in Java ZooKeeper, so that clients can move between Java and zebu
//! servers.

use crate::{OwnerRules, SessionId, Sid, WallMillis};

/// Length of a session password in bytes.
pub const PASSWORD_BYTES: usize = 16;

/// A session's password. As in Java ZooKeeper, it is computed from the session id and a publicly known constant, so any
/// server can verify it.
pub type Password = [u8; PASSWORD_BYTES];

const SECRET: i64 = 0xB341_5C00;
const MULTIPLIER: u64 = 0x5_DEEC_E66D;
const MASK: u64 = (1 << 48) - 1;

/// Returns a session's password: 16 bytes from `java.util.Random`, seeded with the session id and a constant.
///
/// Source: `org.apache.zookeeper.server.ZooKeeperServer.generatePasswd`.
#[must_use]
pub fn password(session: SessionId) -> Password {
    let mut state = ((session.0 ^ SECRET).cast_unsigned() ^ MULTIPLIER) & MASK;
    let mut password = [0; PASSWORD_BYTES];
    for chunk in password.as_chunks_mut::<4>().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        chunk.copy_from_slice(&(state >> 16).to_le_bytes()[..4]);
    }
    password
}

/// Returns the first session id for a server that starts at `now`.
///
/// The id consists of a one-byte server prefix (see [`server_byte`]), a 40-bit millisecond timestamp, and a 16-bit
/// counter that starts at the random value `salt`. The salt keeps a server from reissuing the same ids if the wall
/// clock is set back and the server restarts with the same timestamp. (Java ZooKeeper uses no salt, and takes the
/// timestamp from the monotonic clock, which restarts at each reboot.)
///
/// Source: `org.apache.zookeeper.server.SessionTrackerImpl.initializeNextSessionId`.
#[must_use]
pub const fn first_session_id(sid: Sid, rules: OwnerRules, now: WallMillis, salt: u16) -> SessionId {
    let time = (now.0.cast_unsigned() << 24) >> 8;
    let server = (server_byte(sid, rules) as u64) << 56;
    SessionId((time | server | salt as u64).cast_signed()).skip_container()
}

/// Returns the top byte of the session ids that a server issues. As in Java ZooKeeper, this is normally the low byte of
/// the server id.
///
/// The byte's high bit is cleared if the session ids could otherwise be mistaken for TTLs. Both are stored in a znode's
/// `ephemeralOwner` field, where a top byte of 255 marks a TTL (128 or more with `emulate353TTLNodes`). After such a
/// mistake, ephemeral nodes would outlive their session, and Java ZooKeeper would fail to load some of them.
///
/// As a result, two servers whose ids differ by 128 may use the same top byte. Their session ids are still
/// distinguished by the timestamp and counter, just like the ids that one server issues before and after a restart.
#[must_use]
pub const fn server_byte(sid: Sid, rules: OwnerRules) -> u8 {
    let byte = sid.0.to_le_bytes()[0];
    if byte == 0xff || rules.emulate_353 {
        byte & 0x7f
    } else {
        byte
    }
}

impl SessionId {
    /// The next session id. Skips two reserved ids: 0 means that there is no session, and `i64::MIN` marks container
    /// nodes.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.wrapping_add(1)).skip_container()
    }

    const fn skip_container(self) -> Self {
        if self.0 == i64::MIN || self.0 == 0 {
            Self(self.0 + 1)
        } else {
            self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Owner;

    /// Both passwords were captured from a Java server.
    #[test]
    fn passwords_match_java_zookeeper() {
        let hex = |bytes: [u8; 16]| u128::from_be_bytes(bytes);
        assert_eq!(
            hex(password(SessionId(0x0100_0011_3d57_0000))),
            0xbb20_5702_2c23_7a69_914d_2be1_5595_6e9c
        );
        assert_eq!(
            hex(password(SessionId(0x0200_0014_a5ac_0000))),
            0xb618_a786_0b3b_b6dd_84d1_c7bf_cc15_a361
        );
    }

    #[test]
    fn the_first_id_contains_the_server_id_and_the_time() {
        let rules = OwnerRules::default();
        let id = first_session_id(Sid(1), rules, WallMillis(0x0f_550d), 0x1234);
        assert_eq!(id.0, 0x0100_000f_550d_1234);
        let id = first_session_id(Sid(200), rules, WallMillis(1), 0);
        assert_eq!(id.0.cast_unsigned() >> 56, 200);
    }

    /// A session id must never be mistaken for a TTL, although both are stored in the `ephemeralOwner` field. Otherwise
    /// the session's ephemeral nodes would not be deleted when the session ends.
    #[test]
    fn a_session_id_is_never_mistaken_for_another_kind_of_owner() {
        for extended_types in [false, true] {
            for emulate_353 in [false, true] {
                let rules = OwnerRules {
                    extended_types,
                    emulate_353,
                };
                for sid in 0..=1000 {
                    // Try both extremes of the 40-bit timestamp. The low extreme leaves many zero bits after the server
                    // id, which makes the session id resemble the `ephemeralOwner` value of a TTL node.
                    for now in [0xff_ffff_ffff, 1] {
                        let id = first_session_id(Sid(sid), rules, WallMillis(now), 7);
                        assert_eq!(rules.owner(id.0), Owner::Session(id), "server {sid}, {rules:?}");
                        assert_ne!(
                            id.0.cast_unsigned() >> 56,
                            0xff,
                            "a later start may have extended types"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn the_container_mark_is_never_issued_as_a_session_id() {
        assert_eq!(SessionId(i64::MIN - -1 - 1).next().0, i64::MIN + 1);
        assert_eq!(SessionId(i64::MAX).next().0, i64::MIN + 1);
        assert_eq!(SessionId(-1).next().0, 1);
    }
}

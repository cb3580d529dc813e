//! Fuzz target for messages received on the election port.

use zebu_proto::quorum::{
    ConnectionVersion, ElectionMessage, INITIAL_ADDRESS_BYTES_MAX, InitialMessage, QuorumConfig, election_frame,
};

/// Decodes the bytes in three ways: as all data of a connection, as frames, and as the payload of one frame.
pub fn run(bytes: &[u8]) {
    let rest = match InitialMessage::decode(bytes) {
        Ok(Some((message, taken))) => {
            assert_eq!(InitialMessage::decode(&bytes[..taken - 1]), Ok(None));
            check_initial(message);
            &bytes[taken..]
        }
        Ok(None) | Err(_) => bytes,
    };
    check_frames(rest);
    check_notification(bytes);
}

/// Checks that a decoded message survives a round trip, if a server could send that message.
fn check_initial(mut message: InitialMessage) {
    match message.version {
        ConnectionVersion::SidOnly => assert!(message.addresses.is_empty()),
        ConnectionVersion::V1 => message.addresses.truncate(1),
        ConnectionVersion::V2 => {}
    }
    let mut again = Vec::new();
    message.encode(&mut again);
    // Skip messages that have become too long: encoding normalizes the addresses, which can make them longer.
    let fits = again.len() <= 20 + INITIAL_ADDRESS_BYTES_MAX;
    let is_sent = message.version == ConnectionVersion::SidOnly || !message.addresses.is_empty();
    if fits && is_sent {
        let len = again.len();
        assert_eq!(InitialMessage::decode(&again), Ok(Some((message, len))));
    }
}

fn check_frames(mut bytes: &[u8]) {
    while let Ok(Some((payload, taken))) = election_frame(bytes) {
        assert_eq!(taken, 4 + payload.len());
        assert_eq!(election_frame(&bytes[..taken - 1]), Ok(None));
        check_notification(payload);
        bytes = &bytes[taken..];
    }
}

fn check_notification(payload: &[u8]) {
    let Ok(message) = ElectionMessage::decode(payload) else {
        return;
    };
    assert!(payload.len() >= 28);
    if let Some(config) = message.config {
        let frame = message.to_frame();
        let change = message.change.map_or(0, |change| 4 + change.len());
        let texts_end = 44 + config.len() + change;
        assert_eq!(frame[4..][..texts_end], payload[..texts_end]);
        // The identity and the inventory may follow, and their decoders ignore what they do not know.
        assert_eq!(ElectionMessage::decode(&frame[4..]), Ok(message));
        for text in [message.config, message.change].into_iter().flatten() {
            let _ = QuorumConfig::from_bytes(text);
        }
    } else {
        let mut again = Vec::new();
        message.encode(&mut again);
        let mut expected = message;
        expected.notification.version = 0;
        assert_eq!(ElectionMessage::decode(&again), Ok(expected));
    }
}

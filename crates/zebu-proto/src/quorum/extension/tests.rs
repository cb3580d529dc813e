//! Released servers send and expect the values in these tests, so none of them may change.

use alloc::vec::Vec;

use super::*;
use crate::SessionId;
use crate::quorum::{ConfigVersion, ElectionMessage, LeaderMessage, LearnerMessage, PROTOCOL_VERSION};

const RANGES: [Range<i64>; 10] = [
    ROOM,
    CURRENT_RULES,
    PARTIAL_REPORT,
    KEEPER_WRITES,
    TREE,
    TERMS,
    PAUSE,
    DRAIN,
    SUCCESSOR,
    BEAT,
];

const CAPABILITIES: [(Capability, i32); 11] = [
    (Capability::AsksToDrain, 0x1_0080),
    (Capability::ComparesTrees, 0x1_0200),
    (Capability::HoldsClients, 0x1_0010),
    (Capability::HasAllMoves, 0x1_0020),
    (Capability::LeftEarly, 0x1_0100),
    (Capability::FollowsCurrentRules, 0x1_0040),
    (Capability::TakesTerms, 0x1_0800),
    (Capability::JoinsHandovers, 0x1_1000),
    (Capability::ExchangesBeats, 0x1_2000),
    (Capability::ReportsRoom, 0x1_4000),
    (Capability::ForwardsKeeperWrites, 0x1_8000),
];

const PLAIN: LearnerInfo = LearnerInfo::new(Sid(5), ConfigVersion(9));

#[track_caller]
fn expect_bytes(bytes: &[u8], fields: &[&str]) {
    assert_eq!(hex::encode(bytes), fields.concat().replace(' ', ""));
}

fn packet(bytes: &[u8]) -> QuorumPacket<'_> {
    QuorumPacket::decode(bytes, 1000).unwrap().unwrap().0
}

#[test]
fn bits_of_the_protocol_version_do_not_overlap() {
    let mut taken = LIMIT_BITS;
    for (capability, _) in CAPABILITIES {
        let bit = capability as i32;
        assert!(bit.count_ones() == 1 && bit & taken == 0, "{capability:?}");
        taken |= bit;
    }
    assert!((0..PROTOCOL_VERSION).contains(&taken));
    assert_eq!(PATIENCE_BITS & (i32::MIN | PROTOCOL_VERSION | taken), 0);
}

#[test]
fn patience_is_rounded_up_and_unlimited_unless_it_is_stated() {
    assert_eq!(PLAIN.patience_ms(), None);
    for (ms, version, read_ms) in [
        (0, 0x3_0100, 100),
        (7950, 0xa1_0100, 8000),
        (1_638_299, 0x7fff_0100, 1_638_300),
        (1_638_300, 0x1_0100, u64::MAX),
        (u64::MAX, 0x1_0100, u64::MAX),
    ] {
        let mut info = PLAIN;
        info.state_patience(ms);
        assert_eq!((info.protocol_version, info.patience_ms()), (version, Some(read_ms)));
    }
}

#[test]
fn ranges_of_signals_overlap_neither_each_other_nor_real_zxids() {
    assert!(RANGES.iter().all(|range| !range.is_empty() && range.end < -1));
    assert!(RANGES.is_sorted_by(|one, next| one.end <= next.start));
}

#[test]
fn only_the_zxids_in_the_ranges_are_signals() {
    let edges = RANGES.into_iter().flat_map(|range| [range.start, range.end]);
    let near_edges = edges.flat_map(|edge| (-20..20).map(move |step| edge.wrapping_add(step)));
    for zxid in near_edges.chain([-1, 0, 1 << 32]).map(Zxid) {
        let is_signal = RANGES.iter().any(|range| range.contains(&zxid.0));
        assert_eq!(Signal::decode(zxid).map(Signal::encode), is_signal.then_some(zxid));
    }
}

#[test]
fn capabilities_and_record_limits_keep_their_bits() {
    for (capability, version) in CAPABILITIES {
        let mut info = PLAIN;
        info.offer(capability);
        assert_eq!((info.protocol_version, info.record_limit()), (version, None));
        for (other, _) in CAPABILITIES {
            assert_eq!(info.has(other), other == capability);
        }
    }
    for (setting, version, mib) in [
        (1000, 0x1_0001, 64),
        (32 << 20, 0x1_0002, 128),
        (100_000_000, 0x1_0003, 256),
    ] {
        let mut info = PLAIN;
        info.state_record_limit(setting);
        assert_eq!((info.protocol_version, info.record_limit()), (version, Some(mib << 20)));
    }
    assert_eq!(BACKUP_SIDS, 0x4000_0000_0000_0000..0x4001_0000_0000_0000);
}

#[test]
fn signals_keep_their_bytes() {
    let room = |shortage, lacks_memory, wants_txn| {
        Signal::Room(RoomReport {
            shortage,
            lacks_memory,
            wants_txn,
        })
    };
    let terms = |moves_since| Signal::Terms(Terms { moves_since });
    let beat = |limit_ms, time| Signal::Beat(Beat { limit_ms, time });
    for (signal, zxid) in [
        (room(Shortage::None, false, false), "8000000000000000"),
        (room(Shortage::Memory, true, false), "8000000000000005"),
        (room(Shortage::Disk, false, true), "800000000000000a"),
        (room(Shortage::Exhausted, true, true), "800000000000000f"),
        (Signal::KeeperWrites, "8080000000000000"),
        (Signal::Tree(TreeSignal::Question), "8200000000000000"),
        (Signal::Tree(TreeSignal::Agreed), "8200000000000001"),
        (Signal::Tree(TreeSignal::AgreedAgainstLeader), "8200000000000002"),
        (Signal::Tree(TreeSignal::Outvoted), "8200000000000003"),
        (terms(None), "8400000000000000"),
        (terms(Some(Epoch(1))), "8400000000000001"),
        (terms(Some(Epoch(u32::MAX))), "84000000ffffffff"),
        (Signal::CurrentRules, "8020000000000000"),
        (Signal::PartialReport, "8040000000000000"),
        (Signal::Pause, "9000000000000000"),
        (Signal::Drain(DrainSignal::Invitation), "9000008000000000"),
        (Signal::Drain(DrainSignal::Granted), "9000008000000001"),
        (Signal::Drain(DrainSignal::Refused), "9000008000000002"),
        (Signal::Drain(DrainSignal::Unchecked), "9000008000000003"),
        (Signal::Drain(DrainSignal::Serves), "9000008000000004"),
        (Signal::Drain(DrainSignal::Drains), "9000008000000005"),
        (Signal::Drain(DrainSignal::Question), "9000008000000006"),
        (Signal::Successor(Sid(0)), "a000000000000000"),
        (Signal::Successor(Sid((1 << 61) - 1)), "bfffffffffffffff"),
        (beat(0, Some(Millis(0))), "c000000000000000"),
        (beat(1000, None), "c003e8ffffffffff"),
        (beat(1000, Some(Millis(7))), "c003e80000000007"),
        (beat(0x1f_ffff, None), "dfffffffffffffff"),
    ] {
        let (down, up) = (
            LeaderMessage::<&[u8]>::from(signal),
            LearnerMessage::<&[u8]>::from(signal),
        );
        expect_bytes(&down.to_vec(), &["00000005", zxid, "ffffffff ffffffff"]);
        expect_bytes(&up.to_vec(), &["00000005", zxid, "00000000 ffffffff"]);
        assert_eq!(Signal::decode(signal.encode()), Some(signal));
    }
    let largest = beat(u64::MAX, Some(Millis(u64::MAX))).encode();
    expect_bytes(&largest.0.to_be_bytes(), &["dffffffffffffffe"]);
}

#[test]
fn server_ids_outside_their_range_do_not_fit() {
    let end = 1 << 61;
    for sid in [i64::MIN, -1, 0, end - 1, end, i64::MAX] {
        assert_eq!(Signal::Successor(Sid(sid)).fits(), (0..end).contains(&sid), "{sid}");
    }
}

#[test]
fn the_notice_of_an_ending_session_keeps_its_bytes() {
    let message = LeaderMessage::Ending { session: SessionId(9) };
    let bytes = message.to_vec();
    expect_bytes(
        &bytes,
        &["00000006 ffffffffffffffff 0000000a 0000000000000009 00 45 ffffffff"],
    );
    assert_eq!(LeaderMessage::decode(&packet(&bytes)), Ok(message));
}

#[test]
fn evictions_keep_their_bytes() {
    for (step, fields) in [
        (EvictionStep::Request, "00000000 00000000"),
        (EvictionStep::Refused, "00000000 00000001"),
        (EvictionStep::Order, "00000000 00000002"),
        (EvictionStep::Done, "00000000 00000003"),
        (EvictionStep::OutOfReach(7), "00000007 00000004"),
    ] {
        let session = SessionId(9);
        let eviction = Eviction { session, step };
        let (up, down) = (LearnerMessage::Eviction(eviction), LeaderMessage::Eviction(eviction));
        let (bytes, head) = (up.to_vec(), "00000005 8010000000000000 00000010 0000000000000009");
        expect_bytes(&bytes, &[head, fields, "ffffffff"]);
        assert_eq!(down.to_vec(), bytes);
        assert_eq!(LearnerMessage::decode(packet(&bytes)), Ok(up));
        assert_eq!(LeaderMessage::decode(&packet(&bytes)), Ok(down));
    }
}

#[test]
fn tree_reports_keep_their_bytes() {
    for (first_mismatch, last_field) in [(None, "ffffffffffffffff"), (Some(Zxid(3)), "0000000000000003")] {
        let message = LearnerMessage::Tree(TreeReport {
            zxid: Zxid(7),
            digest: u64::MAX - 1,
            first_mismatch,
        });
        let bytes = message.to_vec();
        let head = "00000005 8200000000000000 00000018 0000000000000007 fffffffffffffffe";
        expect_bytes(&bytes, &[head, last_field, "ffffffff"]);
        assert_eq!(LearnerMessage::decode(packet(&bytes)), Ok(message));
    }
}

#[test]
fn a_resumption_keeps_its_bytes_and_counts_only_if_complete_and_valid() {
    for (is_recorded, flag) in [(false, "00"), (true, "01")] {
        let session = SessionId(9);
        let resumption = Resumption {
            since: Zxid(7),
            last_write: Zxid(3),
            is_recorded,
        };
        let message = LeaderMessage::Resumed { session, resumption };
        let mut bytes = message.to_vec();
        let head = "00000006 ffffffffffffffff 0000001a 0000000000000009 01 0000000000000007 0000000000000003";
        expect_bytes(&bytes, &[head, flag, "ffffffff"]);
        assert_eq!(LeaderMessage::decode(&packet(&bytes)), Ok(message));
        let plain = |valid| Ok(LeaderMessage::Revalidate { session, valid });
        for len in 9..26 {
            let mut cut = packet(&bytes);
            cut.data = cut.data.map(|data| &data[..len]);
            assert_eq!(LeaderMessage::decode(&cut), plain(true));
        }
        bytes[24] = 0;
        assert_eq!(LeaderMessage::decode(&packet(&bytes)), plain(false));
    }
}

#[test]
fn doubts_and_records_about_the_ensemble_keep_their_bytes() {
    let identity = "7a456e31 fffffffffffffff8 00000002";
    let mut bytes = Vec::new();
    let message = ElectionMessage {
        notification: Doubt::new(Sid(3), Epoch(0x80_0004)).encode(),
        config: Some(&b"a"[..]),
        change: Some(&b"b"[..]),
        identity: Some(IDENTITY),
        inventory: None,
    };
    message.encode(&mut bytes);
    let (vote, round) = ("00000000 0000000000000003 0000040000000000", "fffffffffffffffd");
    let rest = "ffffffffffffffff 00000002 00000001 61 00000001 62";
    expect_bytes(&core::mem::take(&mut bytes), &[vote, round, rest, identity]);
    assert_eq!(ASKING_ROUND, -1);

    let introduction = Introduction {
        last_zxid: Zxid(7),
        identity: Some(IDENTITY),
    };
    introduction.encode(&mut bytes);
    expect_bytes(&core::mem::take(&mut bytes), &["7a456e31 0000000000000007", identity]);

    let testimony = Testimony {
        identity: IDENTITY,
        is_established: true,
        complete_before: Epoch(4),
        nearest: Some(Zxid(9)),
        checksum: None,
        digest: Some(6),
    };
    testimony.encode(&mut bytes);
    let rest = "00000001 00000004 0000000000000009 ffffffffffffffff 0000000000000006";
    expect_bytes(&bytes, &[identity, rest]);
}

#[test]
fn doubts_survive_the_wire_and_differ_from_votes() {
    let doubt = Doubt::new(Sid(3), Epoch(u32::MAX));
    let notification = doubt.encode();
    let message = ElectionMessage {
        notification,
        config: Some(&b""[..]),
        change: None,
        identity: None,
        inventory: None,
    };
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    let read = ElectionMessage::decode(&bytes).unwrap().notification;
    assert_eq!(Doubt::decode(&read), Some(doubt));
    for round in [-1, 0, 1] {
        assert_eq!(Doubt::decode(&Notification { round, ..notification }), None);
    }
}

const IDENTITY: EnsembleIdentity = EnsembleIdentity {
    id: EnsembleId(u64::MAX - 7),
    firmness: Firmness::Founded,
};

#[test]
fn a_notification_has_an_identity_only_if_all_of_it_is_there() {
    for change in [None, Some(&b"version=2"[..])] {
        let message = ElectionMessage {
            notification: Notification {
                state: PeerState::Looking,
                vote: Vote::NONE,
                round: 1,
                version: Notification::VERSION,
            },
            config: Some(&b"version=1"[..]),
            change,
            identity: Some(IDENTITY),
            inventory: None,
        };
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        assert_eq!(ElectionMessage::decode(&bytes), Ok(message));
        let without = ElectionMessage {
            identity: None,
            ..message
        };
        for cut in 1..=16 {
            assert_eq!(ElectionMessage::decode(&bytes[..bytes.len() - cut]), Ok(without));
        }
    }
}

#[test]
fn an_introduction_follows_the_fields_that_java_reads() {
    let plain = LearnerInfo::new(Sid(5), ConfigVersion(9));
    for identity in [None, Some(IDENTITY)] {
        let last_zxid = Zxid(7);
        let introduction = Some(Introduction { last_zxid, identity });
        let info = LearnerInfo { introduction, ..plain };
        let mut bytes = Vec::new();
        info.encode(&mut bytes);
        assert_eq!(LearnerInfo::decode(&bytes), Ok(info));
        assert_eq!(LearnerInfo::decode(&bytes[..20]), Ok(plain));
        bytes[20] ^= 1;
        assert_eq!(LearnerInfo::decode(&bytes), Ok(plain), "another tag");
    }
}

#[test]
fn a_testimony_survives_the_way_to_the_learner() {
    for (nearest, checksum) in [(None, None), (Some(Zxid(0)), None), (Some(Zxid(9)), Some(u32::MAX))] {
        let message = LeaderMessage::<&[u8]>::LeaderInfo {
            epoch: Epoch(3),
            protocol_version: PROTOCOL_VERSION,
            testimony: Some(Testimony {
                identity: IDENTITY,
                is_established: true,
                complete_before: Epoch(4),
                nearest,
                checksum,
                digest: checksum.map(u64::from),
            }),
        };
        let bytes = message.to_vec();
        let (packet, _) = QuorumPacket::decode(&bytes, 1000).unwrap().unwrap();
        assert_eq!(LeaderMessage::decode(&packet), Ok(message));
    }
}

#[test]
fn an_inventory_counts_only_if_all_of_it_is_there() {
    let inventory = Inventory {
        last_zxid: Zxid(7),
        current_epoch: Epoch(2),
        accepted_epoch: Epoch(3),
        is_looking: true,
        can_vote: false,
        is_copy: true,
        has_accepted_loss: true,
        has_commit: true,
        has_run_standalone: true,
        ..Inventory::default()
    };
    let mut bytes = Vec::new();
    inventory.encode(&mut bytes);
    expect_bytes(&bytes, &["7a456e31 0000000000000007 00000002 00000003 0000003d"]);
    assert_eq!(Inventory::decode(&mut Reader::new(&bytes)), Some(inventory));
    let inventory = Inventory {
        is_blank: true,
        has_refused: true,
        refused: Some(EnsembleId(9)),
        survivor_after: Some(Zxid(5)),
        ..inventory
    };
    bytes.clear();
    inventory.encode(&mut bytes);
    expect_bytes(
        &bytes,
        &["7a456e31 0000000000000007 00000002 00000003 000003fd 0000000000000009 0000000000000005"],
    );
    for len in 0..=bytes.len() {
        let decoded = Inventory::decode(&mut Reader::new(&bytes[..len]));
        assert_eq!(decoded, (len == bytes.len()).then_some(inventory));
    }
}

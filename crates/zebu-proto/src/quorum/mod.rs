//! The protocols that ensemble members use to talk to each other.
//!
//! Each server has two ports, each with its own protocol:
//!
//! | port | carries | message types |
//! |---|---|---|
//! | election | an [`InitialMessage`], then frames ([`election_frame`]), each with a [`Notification`] | [`Notification`] |
//! | quorum | consecutive [`QuorumPacket`]s; a SNAP packet is followed by a snapshot with no length prefix ([`SnapshotStream`]) | [`LearnerMessage`], [`LeaderMessage`] |
//!
//! A [`QuorumConfig`] lists the servers and defines the quorums. It appears as text in both protocols and in the
//! configuration files. All that zebu adds to these protocols is in `extension.rs`.
//!
//! The decoders read from a stream: they take the bytes received so far and return `Ok(None)` if a message is
//! incomplete. Lengths are checked as soon as they arrive, and never determine the size of an allocation. Transactions
//! remain serialized: the received bytes are logged and relayed unchanged.

mod address;
mod config;
mod extension;
mod initial_message;
mod leader_message;
mod learner_info;
mod learner_message;
mod notification;
mod packet;
mod snapshot_stream;

pub use address::HostPort;
pub use config::{ChangeError, ConfigTextError, ConfigVersion, Member, MemberAddress, QuorumConfig, Role};
pub use extension::*;
pub use initial_message::{ConnectionVersion, INITIAL_ADDRESS_BYTES_MAX, InitialMessage, InitialMessageError};
pub use leader_message::LeaderMessage;
pub use learner_info::LearnerInfo;
pub use learner_message::{LearnerMessage, SessionTouch};
pub use notification::{
    ELECTION_FRAME_BYTES_MAX, ElectionMessage, NO_PROPOSAL, Notification, PeerState, Vote, election_frame,
};
pub use packet::{AUTHINFO_BYTES_MAX, PacketType, QuorumPacket};
pub use snapshot_stream::{SNAPSHOT_SIGNATURE, SnapshotPart, SnapshotStream};

/// The learner-leader protocol version: Zab 1.0, in use since release 3.4. [`LearnerInfo`] and LEADERINFO carry this
/// number. Lower numbers denote older protocols without LEADERINFO and ACKEPOCH.
pub const PROTOCOL_VERSION: i32 = 0x1_0000;

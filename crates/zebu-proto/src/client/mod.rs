//! The client protocol. The table shows the payload of each frame, without its length prefix.
//!
//! | frame | payload |
//! |---|---|
//! | first, client to server | [`ConnectRequest`] |
//! | first, server to client | [`ConnectResponse`] |
//! | later, client to server | [`RequestHeader`], then the [`Request`]'s record |
//! | later, server to client | [`ReplyHeader`], then a [`response`] record, absent on error |

mod connect;
pub mod dialect;
mod event;
mod frame;
mod head;
pub mod keeper;
pub mod kind;
pub mod lasting;
mod lost_watches;
mod multi;
pub mod raise;
mod read;
mod reply;
mod request;
pub mod response;
pub mod unchanged;

pub use connect::{ConnectRequest, ConnectResponse};
pub use event::{EventType, WatchedEvent};
pub use frame::{RequestBatch, RequestFrame, RequestHeader};
pub use head::path_in_head;
pub use lost_watches::{LostWatch, LostWatches, LostWatchesPosition};
pub use multi::{MultiHeader, MultiOp, MultiRequest};
pub use read::{ListDetail, ListFilter, ReadKind, ReadRequest};
pub use reply::ReplyHeader;
pub use request::{AddWatchMode, CreateRequest, Request, SetWatches, WatcherType};

/// Default maximum size of a frame that a server reads, in bytes (`jute.maxbuffer`).
pub const FRAME_BYTES_MAX: usize = 0xf_ffff;

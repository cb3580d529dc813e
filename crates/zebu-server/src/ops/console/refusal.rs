//! Reasons a console request can fail.

use std::borrow::Cow;

use zebu_http::StatusCode;
use zebu_proto::ErrorCode;

use crate::state::gate::Closed;

/// Why the console refused to return a document or make a change.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    /// ZooKeeper's name for the error, or an empty string.
    pub(super) code: String,
    /// One or two sentences for the user.
    pub(super) text: Cow<'static, str>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, code: &str, text: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            code: code.to_owned(),
            text: text.into(),
        }
    }

    pub(super) fn bad_parameter(text: &'static str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "BadArguments", text)
    }

    pub(super) fn method() -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "", "This document can only be read.")
    }

    pub(super) fn not_serving() -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "NotServing",
            "This server does not serve clients now.",
        )
    }

    pub(super) fn busy(text: &'static str) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "ThrottledOp", text)
    }

    pub(super) fn unknown_outcome() -> Self {
        Self::new(
            StatusCode::GATEWAY_TIMEOUT,
            "ConnectionLoss",
            "The server did not answer. The change may still have happened: look at the node.",
        )
    }

    pub(super) fn stopping() -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "NotServing",
            "This server is stopping.",
        )
    }
}

impl From<Closed> for Refusal {
    fn from(closed: Closed) -> Self {
        Self {
            text: closed.to_string().into(),
            ..ErrorCode::SessionClosedRequireSaslAuth.into()
        }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Self {
        let (status, text) = match error {
            ErrorCode::NoNode => (StatusCode::NOT_FOUND, "There is no node with this path."),
            ErrorCode::NoAuth => (StatusCode::FORBIDDEN, "The ACL does not allow you to do this."),
            ErrorCode::AuthFailed => (StatusCode::UNAUTHORIZED, "The server does not accept this login."),
            ErrorCode::SessionClosedRequireSaslAuth => (
                StatusCode::FORBIDDEN,
                "This server requires that clients identify themselves in a way that the console does not support.",
            ),
            ErrorCode::NodeExists => (StatusCode::CONFLICT, "There is already a node with this path."),
            ErrorCode::BadVersion => (StatusCode::CONFLICT, "The node has been changed in the meantime."),
            ErrorCode::NotEmpty => (
                StatusCode::CONFLICT,
                "The node has children. Only nodes without children can be deleted.",
            ),
            ErrorCode::NoChildrenForEphemerals => (StatusCode::CONFLICT, "Ephemeral nodes cannot have children."),
            ErrorCode::QuotaExceeded => (StatusCode::CONFLICT, "The change would exceed a quota."),
            ErrorCode::BadArguments => (
                StatusCode::BAD_REQUEST,
                "The name or another value is invalid, or the data is too large (jute.maxbuffer). Names cannot be empty, `.`, `..`, or contain `/`.",
            ),
            ErrorCode::NotReadOnly => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Without a leader, this server only serves reads.",
            ),
            _ => (StatusCode::BAD_GATEWAY, "The server refuses this"),
        };
        let text = match status {
            StatusCode::BAD_GATEWAY => format!("{text}: {error}.").into(),
            _ => Cow::Borrowed(text),
        };
        Self::new(status, &format!("{error:?}"), text)
    }
}

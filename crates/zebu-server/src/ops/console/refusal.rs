//! Reasons a console request can fail.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::ErrorKind;

use serde_json::{Value, json};
use zebu_client::subtree::SubtreeError;
use zebu_client::{ClientError, Loss};
use zebu_http::{BodyError, StatusCode};
use zebu_proto::ErrorCode;

use super::previewed;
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

    pub(super) fn document(&self) -> Value {
        json!({ "code": self.code, "error": self.text })
    }

    pub(super) fn is(&self, error: ErrorCode) -> bool {
        self.code == format!("{error:?}")
    }

    /// Adds a sentence.
    pub(super) fn and(self, sentence: impl Display) -> Self {
        let text = format!("{} {sentence}", self.text).into();
        Self { text, ..self }
    }

    pub(super) fn forbidden(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "NoAuth", text)
    }

    /// The page answers this code with a new preview.
    pub(super) fn outdated(text: String) -> Self {
        Self::new(StatusCode::CONFLICT, "Outdated", text)
    }

    pub(super) fn too_large(text: String) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "TooLarge", text)
    }

    pub(super) fn bad_parameter(text: impl Into<Cow<'static, str>>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "BadArguments", text)
    }

    pub(super) fn method() -> Self {
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "",
            "This document does not take this method.",
        )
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
            "The server did not answer. The change may still have happened: look at the znode.",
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
        let code = match closed {
            Closed::HistoryOfSuperuser | Closed::HistoryNotLocal | Closed::HistoryUnreadable => ErrorCode::NoAuth,
            _ => ErrorCode::SessionClosedRequireSaslAuth,
        };
        Self {
            text: closed.to_string().into(),
            ..code.into()
        }
    }
}

impl From<BodyError> for Refusal {
    fn from(error: BodyError) -> Self {
        Self::bad_parameter(sentence(error))
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        match error {
            _ if error.is_in_doubt() => Self::unknown_outcome(),
            ClientError::Refused(code) => code.into(),
            ClientError::NotConnected(Loss::Io { source, .. }) if source.kind() == ErrorKind::QuotaExceeded => {
                Self::busy("The server has too many connections, or too many from your address.")
            }
            _ => Self::not_serving(),
        }
    }
}

impl From<SubtreeError> for Refusal {
    fn from(error: SubtreeError) -> Self {
        let text = sentence(&error).into();
        let cause = match error {
            SubtreeError::PartlyWritten(cause, _) | SubtreeError::Moved(cause, _) => Self::from(*cause),
            SubtreeError::PartlyMoved(cause, _) => {
                let advice = "To finish, remove the cause and move the rest into the existing target.";
                return Self {
                    text,
                    ..Self::from(*cause)
                }
                .and(advice);
            }
            SubtreeError::New(path) => return previewed::stopped_by(path),
            SubtreeError::Ephemeral(_) => ErrorCode::NoChildrenForEphemerals.into(),
            SubtreeError::Session(cause) | SubtreeError::Read(_, cause) | SubtreeError::Write(_, cause) => cause.into(),
            SubtreeError::Expires(_) => ErrorCode::NodeExists.into(),
            SubtreeError::Masked(_) => ErrorCode::NoAuth.into(),
            SubtreeError::Unsteady(_) => {
                let advice = "The result could mix values that never existed together. Stop the writers, or export from a backup with zebu shell --from, or accept a mixed state.";
                return Self::new(StatusCode::CONFLICT, "Unsteady", text).and(advice);
            }
            SubtreeError::Inherit(..) => {
                let advice = "Log in, or create the parent first and choose its access.";
                return Self {
                    text,
                    ..ErrorCode::NoAuth.into()
                }
                .and(advice);
            }
            SubtreeError::Reserved(_) | SubtreeError::Misplaced(_) | SubtreeError::Overlap(..) => {
                ErrorCode::BadArguments.into()
            }
            _ => ErrorCode::BadVersion.into(),
        };
        Self { text, ..cause }
    }
}

/// Turns the message of an error into a sentence.
pub(super) fn sentence(message: impl Display) -> String {
    let mut text = format!("{message}.");
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Self {
        let (status, text) = match error {
            ErrorCode::NoNode => (StatusCode::NOT_FOUND, "There is no znode with this path."),
            ErrorCode::NoAuth => (StatusCode::FORBIDDEN, "The ACL does not allow you to do this."),
            ErrorCode::AuthFailed => (StatusCode::UNAUTHORIZED, "The server does not accept this login."),
            ErrorCode::SessionClosedRequireSaslAuth => (
                StatusCode::FORBIDDEN,
                "This server requires that clients identify themselves in a way that the console does not support.",
            ),
            ErrorCode::NodeExists => (StatusCode::CONFLICT, "There is already a znode with this path."),
            ErrorCode::BadVersion => (StatusCode::CONFLICT, "The znode has been changed in the meantime."),
            ErrorCode::NotEmpty => (
                StatusCode::CONFLICT,
                "The znode has children now, so it was not deleted.",
            ),
            ErrorCode::NoChildrenForEphemerals => (StatusCode::CONFLICT, "Ephemeral znodes cannot have children."),
            ErrorCode::QuotaExceeded => (StatusCode::CONFLICT, "The change would exceed a quota."),
            ErrorCode::BadArguments => (
                StatusCode::BAD_REQUEST,
                "The data is larger than the server's jute.maxbuffer, or the server does not allow this change at this path.",
            ),
            ErrorCode::InvalidAcl => (
                StatusCode::BAD_REQUEST,
                "The server does not know a scheme or an id in the ACL. An entry for yourself needs a login.",
            ),
            ErrorCode::NotReadOnly => (
                StatusCode::SERVICE_UNAVAILABLE,
                "This server takes no such change now, because it lacks a leader, disk space or memory.",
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

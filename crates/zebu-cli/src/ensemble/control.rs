//! Control requests, which zebu servers answer on their client ports. The server's `ops/admin/control.rs` has the format.

use std::io::ErrorKind;

use serde_json::Value;
use zebu_client::Server;

use crate::status::Ask;

/// Why a control request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("no answer: {0}")]
    Silent(String),
    #[error("this command needs a zebu server, and this one runs Java ZooKeeper or an earlier zebu")]
    Unsupported,
    /// `status` is what the admin port would answer.
    #[error("{text}")]
    Refused { status: u64, text: String },
}

/// Sends a request, and returns the answer.
pub(crate) fn call(ask: &Ask, server: &Server, request: &Value) -> Result<Value, CallError> {
    let line = format!("zebu{request}\n");
    let bytes = ask.send(server, &line).map_err(|error| match error.kind() {
        ErrorKind::ConnectionReset => CallError::Unsupported,
        // The error may quote the request, which may contain a password.
        _ => CallError::Silent(error.to_string().replace(&line, "the request")),
    })?;
    let answer: Value = serde_json::from_slice(&bytes).map_err(|_| CallError::Unsupported)?;
    match answer["error"].as_str() {
        None => Ok(answer),
        Some(text) => Err(CallError::Refused {
            status: answer["status"].as_u64().unwrap_or_default(),
            text: printable(text),
        }),
    }
}

/// Replaces the characters with which a server's text could control a terminal.
pub(super) fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', " ")
}

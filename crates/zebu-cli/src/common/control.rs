//! Control requests, which zebu servers answer on their client ports. The server's `ops/admin/control.rs` has the format.

use std::io::{self, ErrorKind};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use zebu_client::words::Dialogue;
use zebu_client::{Login, Server};
use zebu_sasl::{ClientStep, SaslError};

use crate::common::ask::Ask;

/// The part of a SASL token that is sent in one line. A line may have 8 KiB.
const PIECE_BYTES: usize = 4 << 10;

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
    exchange(request, |line| ask.send(server, line))
}

/// Like [`call`], but logs in by SASL first if the user has such a login.
///
/// If that login is not possible, the request is sent without it: its password or the user's certificate may be enough.
pub(crate) fn call_with_login(ask: &Ask, server: &Server, request: &Value) -> Result<Value, CallError> {
    let Some(login) = &ask.protection.login else {
        return call(ask, server, request);
    };
    let failure = match log_in(ask, login, server) {
        Ok(dialogue) => return exchange(request, |line| dialogue.end_with(line)),
        Err(error @ (CallError::Silent(_) | CallError::Unsupported)) => return Err(error),
        Err(CallError::Refused { status: 404, .. }) => "the server has no users for SASL, or is an earlier zebu".into(),
        Err(CallError::Refused { text, .. }) => text,
    };
    call(ask, server, request).map_err(|error| match error {
        CallError::Refused {
            status: status @ (401 | 403),
            text,
        } => CallError::Refused {
            status,
            text: format!("{text}; {failure}"),
        },
        error => error,
    })
}

fn log_in(ask: &Ask, login: &Login, server: &Server) -> Result<Dialogue, CallError> {
    let failed = |error: SaslError| CallError::Refused {
        status: 403,
        text: format!("the login by SASL has failed: {error}"),
    };
    let mut sasl = login.exchange(server.host()).map_err(failed)?;
    let dialogue = Dialogue::open(server, ask.protection.tls.as_deref(), ask.within);
    let mut dialogue = dialogue.map_err(|error| CallError::Silent(error.to_string()))?;
    let mut received = Vec::new();
    while let ClientStep::Send(token) = sasl.step(&received).map_err(failed)? {
        received = send_token(&mut dialogue, &token)?;
    }
    Ok(dialogue)
}

/// Sends a token, and returns the server's.
fn send_token(dialogue: &mut Dialogue, mut token: &[u8]) -> Result<Vec<u8>, CallError> {
    loop {
        let (piece, rest) = token.split_at(token.len().min(PIECE_BYTES));
        let request = json!({"command": "sasl", "token": STANDARD.encode(piece), "more": !rest.is_empty()});
        let answer = exchange(&request, |line| dialogue.ask(line))?;
        if rest.is_empty() {
            let received = answer["token"].as_str().and_then(|text| STANDARD.decode(text).ok());
            return received.ok_or(CallError::Unsupported);
        }
        token = rest;
    }
}

fn exchange(request: &Value, send: impl FnOnce(&str) -> io::Result<Vec<u8>>) -> Result<Value, CallError> {
    let line = format!("zebu{request}\n");
    let bytes = send(&line).map_err(|error| match error.kind() {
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
pub(crate) fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', " ")
}

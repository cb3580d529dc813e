//! Sends control requests, after a login by SASL if the caller asks for that.

use std::io::{self, ErrorKind};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zebu_sasl::{ClientStep, SaslError};

use super::Ask;
use crate::control::Request;
use crate::words::Dialogue;
use crate::{Login, Server};

/// The part of a SASL token that is sent in one line. A line may have 8 KiB.
const PIECE_BYTES: usize = 4 << 10;

/// Why a control request failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The server cannot be reached, or has not answered in time.
    #[error("no answer: {0}")]
    Silent(String),
    /// The server knows no control requests.
    #[error("this command needs a zebu server, and this one runs Java ZooKeeper")]
    Unsupported,
    /// The answer is JSON, but not of the expected form.
    #[error("invalid answer: {0}")]
    Invalid(serde_json::Error),
    /// The status that the admin port would answer, and the server's reason.
    #[error("{1}")]
    Refused(u64, String),
}

impl Ask {
    /// Sends a control request, and returns the answer.
    pub fn call<R: Request>(&self, server: &Server, request: &R) -> Result<R::Answer, CallError> {
        exchange(&request.line(), |line| self.send(server, line))
    }

    /// Like [`Self::call`], but logs in by SASL first if the user has such a login.
    ///
    /// If that login is not possible, the request is sent without it: its password or the user's certificate may be enough.
    pub fn call_with_login<R: Request>(&self, server: &Server, request: &R) -> Result<R::Answer, CallError> {
        let Some(login) = &self.protection.login else {
            return self.call(server, request);
        };
        let failure = match log_in(self, login, server) {
            Ok(dialogue) => return exchange(&request.line(), |line| dialogue.end_with(line)),
            Err(CallError::Refused(404, _)) => "the server has no users for SASL".into(),
            Err(CallError::Refused(_, text)) => text,
            Err(error) => return Err(error),
        };
        self.call(server, request).map_err(|error| match error {
            CallError::Refused(status @ (401 | 403), text) => CallError::Refused(status, format!("{text}; {failure}")),
            error => error,
        })
    }
}

fn log_in(ask: &Ask, login: &Login, server: &Server) -> Result<Dialogue, CallError> {
    let failed = |error: SaslError| CallError::Refused(403, format!("the login by SASL has failed: {error}"));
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
        let answer: Value = exchange(&format!("zebu{request}\n"), |line| dialogue.ask(line))?;
        if rest.is_empty() {
            let received = answer["token"].as_str().and_then(|text| STANDARD.decode(text).ok());
            return received.ok_or(CallError::Unsupported);
        }
        token = rest;
    }
}

fn exchange<T: DeserializeOwned>(line: &str, send: impl FnOnce(&str) -> io::Result<Vec<u8>>) -> Result<T, CallError> {
    let bytes = send(line).map_err(|error| match error.kind() {
        ErrorKind::ConnectionReset => CallError::Unsupported,
        // The error may quote the request, which may contain a password.
        _ => CallError::Silent(error.to_string().replace(line, "the request")),
    })?;
    let answer: Value = serde_json::from_slice(&bytes).map_err(|_| CallError::Unsupported)?;
    let status = answer["status"].as_u64().unwrap_or_default();
    match answer["error"].as_str() {
        None => serde_json::from_value(answer).map_err(CallError::Invalid),
        Some(text) => Err(CallError::Refused(status, printable(text))),
    }
}

/// Replaces the characters with which a server's text could control a terminal.
pub fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', " ")
}

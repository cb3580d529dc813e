//! Prints one change, as a line of text or as an element of the JSON document.

use std::fmt::{self, Write as _};
use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use jiff::tz::TimeZone;
use serde::Serialize;
use zebu_backup::past::{Change, ChangeKind};
use zebu_proto::{AclList, Owner, Value};

use crate::common::acl::letters;
use crate::common::date::{self, Formatter};
use crate::common::json::escaped;
use crate::common::text::push_one_line;

/// Number of bytes of a value that are shown without `--full`.
const SHOWN_BYTES: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Text with shortened values.
    Short,
    Full,
    Json,
}

/// Prints changes, and keeps what the next change can use again.
pub(super) struct Entries {
    form: Form,
    times: Formatter,
    line: String,
}

impl Entries {
    pub(super) fn new(form: Form) -> Self {
        let format = if form == Form::Json {
            date::RFC_3339
        } else {
            date::MOMENT
        };
        Self {
            form,
            times: Formatter::new(TimeZone::system(), format),
            line: String::new(),
        }
    }

    pub(super) fn write(&mut self, change: &Change<'_>, out: &mut dyn Write) -> io::Result<()> {
        if self.form == Form::Json {
            let document = Document::of(change, self.times.format(change.header.time.0));
            return out.write_all(escaped(serde_json::to_string(&document)?).as_bytes());
        }
        self.line.clear();
        self.push_change(change).map_err(io::Error::other)?;
        self.line.push('\n');
        out.write_all(self.line.as_bytes())
    }

    fn push_change(&mut self, Change { header, path, kind }: &Change<'_>) -> fmt::Result {
        let (time, action) = (self.times.format(header.time.0), action(*kind));
        write!(
            self.line,
            "{time}  {}  session {}  {action:<6}  ",
            header.zxid, header.session
        )?;
        push_one_line(&mut self.line, path);
        if let ChangeKind::Created(data, ..) | ChangeKind::Data(data, _) = kind {
            self.push_value(data)?;
        }
        match *kind {
            ChangeKind::Created(.., Owner::None) | ChangeKind::Deleted => {}
            ChangeKind::Created(.., owner) => write!(self.line, " ({})", mode(owner))?,
            ChangeKind::Data(_, version) => write!(self.line, " (version {version})")?,
            ChangeKind::Acl(list, _) => push_one_line(&mut self.line, &format!("  {}", acl(list).join(","))),
            ChangeKind::SessionEnded => self.line.push_str("  (session ended)"),
            ChangeKind::Expired => self.line.push_str("  (expired)"),
        }
        Ok(())
    }

    fn push_value(&mut self, value: &Value) -> fmt::Result {
        let Some(bytes) = value.as_option() else {
            return self.line.write_str("  null");
        };
        let len = match self.form {
            Form::Short => bytes.len().min(SHOWN_BYTES),
            Form::Full | Form::Json => bytes.len(),
        };
        self.line.push_str("  '");
        for chunk in bytes[..len].utf8_chunks() {
            push_one_line(&mut self.line, chunk.valid());
            if !chunk.invalid().is_empty() {
                write!(self.line, "{}", chunk.invalid().escape_ascii())?;
            }
        }
        match len < bytes.len() {
            true => write!(self.line, "'... ({} bytes)", bytes.len()),
            false => self.line.write_str("'"),
        }
    }
}

/// The fields are in alphabetical order, as in the documents of the other commands.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Document<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
    action: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    aversion: Option<i32>,
    before: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
    /// `Some(None)` for null data.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Option<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<&'static str>,
    path: &'a str,
    session: String,
    time: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    zxid: String,
}

impl<'a> Document<'a> {
    fn of(change: &Change<'a>, time: &'a str) -> Self {
        let mut document = Self {
            time,
            zxid: change.header.zxid.to_string(),
            before: change.before().to_string(),
            session: change.header.session.to_string(),
            action: action(change.kind),
            path: change.path,
            ..Self::default()
        };
        if let ChangeKind::Created(data, ..) | ChangeKind::Data(data, _) = change.kind {
            match data.as_option().map(str::from_utf8).transpose() {
                Ok(text) => document.data = Some(text),
                Err(_) => document.data_base64 = Some(BASE64.encode(data)),
            }
        }
        if let ChangeKind::Created(_, list, _) | ChangeKind::Acl(list, _) = change.kind {
            document.acl = Some(acl(list));
        }
        match change.kind {
            ChangeKind::Created(.., owner) => document.mode = Some(mode(owner)),
            ChangeKind::Data(_, version) => document.version = Some(version),
            ChangeKind::Acl(_, version) => document.aversion = Some(version),
            ChangeKind::Deleted => document.cause = Some("client"),
            ChangeKind::SessionEnded => document.cause = Some("sessionEnded"),
            ChangeKind::Expired => document.cause = Some("expired"),
        }
        document
    }
}

/// Returns the name of the shell's command that makes such a change.
const fn action(kind: ChangeKind<'_>) -> &'static str {
    match kind {
        ChangeKind::Created(..) => "create",
        ChangeKind::Data(..) => "set",
        ChangeKind::Acl(..) => "setAcl",
        ChangeKind::Deleted | ChangeKind::SessionEnded | ChangeKind::Expired => "delete",
    }
}

const fn mode(owner: Owner) -> &'static str {
    match owner {
        Owner::None => "persistent",
        Owner::Session(_) => "ephemeral",
        Owner::Container => "container",
        Owner::Ttl(_) => "ttl",
    }
}

fn acl(list: &AclList) -> Vec<String> {
    list.to_vec()
        .iter()
        .map(|entry| format!("{}:{}:{}", entry.id.scheme, entry.id.id, letters(entry.perms)))
        .collect()
}

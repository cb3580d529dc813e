//! Formats audit log lines.
//!
//! The format matches Java ZooKeeper's, so existing parsers can read it: time and level, then tab-separated `key=value`
//! fields in a fixed order. Unlike Java ZooKeeper, zebu escapes control characters and line breaks in values, so that a
//! client cannot forge fields or lines.
//!
//! Source: `AuditEvent`, `AuditHelper`, `AuthUtil.getUsers`, `ZKUtil.aclToString`, and the appender `RFAAUDIT` in
//! `conf/logback.xml`.

use std::io::Write;

use jiff::tz::TimeZone;
use zebu_config::account;
use zebu_proto::{Acl, CreateMode, Id, Perms, RequestedAcl, SessionId, WallMillis};
use zebu_tree::access;

use super::time::TimeText;
use crate::base::java_text::Escaped;

/// The text between the timestamp and the first field of an audit line: the log level and the name of Java's audit
/// logger.
pub(super) const INFO: &str = " INFO o.a.z.a.Slf4jAuditLogger: ";
/// Like [`INFO`], but for a failed change.
pub(super) const ERROR: &str = " ERROR o.a.z.a.Slf4jAuditLogger: ";

const OPERATION: &str = "\toperation=";
const ZNODE: &str = "\tznode=";
const SUCCESS: &str = "\tresult=success\n";
const FAILURE: &str = "\tresult=failure\n";
const INVOKED: &str = "\tresult=invoked\n";

/// Client fields above this length are written in full only once. A client can invent 64 KiB of user names. Repeated
/// for each operation of a multi, they would push all other events out of the queue and the rotated files.
const FIELDS_BYTES_MAX: usize = 1024;
/// Length to which such a list of users is cut in the later lines.
const SHORT_USERS_BYTES: usize = 256;

/// Writes audit log lines.
pub(super) struct Lines {
    pub(super) text: Vec<u8>,
    time: TimeText,
    /// Name of the user who runs the server.
    account: String,
}

/// A client, as it appears in the audit log.
pub(super) struct Client {
    /// The `session`, `user` and `ip` fields.
    fields: Vec<u8>,
    /// Replaces `fields` after the first line, if they are longer than [`FIELDS_BYTES_MAX`].
    short_fields: Option<Vec<u8>>,
    /// This client's last successful operation, such as `setData`. The `success` field caches the fixed part of that
    /// operation's log line, because clients often repeat an operation.
    operation: &'static str,
    success: Vec<u8>,
}

/// The node that a client wants to change, with the details that the audit log shows.
pub(super) struct Target<'a> {
    pub(super) path: &'a [u8],
    /// The create mode, if the operation creates the node.
    pub(super) mode: Option<CreateMode>,
    /// The new ACL, if the operation sets it.
    pub(super) acl: Option<&'a RequestedAcl>,
}

/// An event that concerns the server itself.
#[derive(Clone, Copy)]
pub(crate) enum ServerEvent {
    Started,
    StartFailed,
    /// Settings have changed without a restart.
    Reloaded,
    Stopped,
}

/// A command of an operator.
#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Restore,
    Drain,
    MoveLeader,
    ListSessions,
    EndSession(SessionId),
    /// Changes of the JAAS file. Nobody knows who has made them, so the line names the user whom they concern.
    AddUser,
    RemoveUser,
    ChangePassword,
}

/// How far a command has come.
#[derive(Clone, Copy)]
pub(crate) enum CommandStage {
    /// The caller is authorized. If the server crashes during the command, this is the only trace of the changes.
    Invoked,
    Succeeded,
    /// The command was refused or interrupted.
    Failed,
}

impl Lines {
    pub(super) fn new() -> Self {
        Self {
            text: Vec::new(),
            time: TimeText::new(TimeZone::system()),
            account: account::name(),
        }
    }

    /// Sets the timestamp for subsequent lines.
    pub(super) fn set_time(&mut self, at: WallMillis) {
        self.time.set(at);
    }

    /// Adds an audit line for a successful change by a client. `target` is the text that describes the changed node, as
    /// produced by [`Target::write`].
    pub(super) fn success(&mut self, client: &mut Client, operation: &'static str, target: &[u8]) {
        self.text.extend_from_slice(self.time.text());
        self.text.extend_from_slice(client.success(operation));
        self.text.extend_from_slice(target);
        self.text.extend_from_slice(SUCCESS.as_bytes());
        client.shorten();
    }

    /// Adds an audit line for a rejected write. `target` is `None` if the request does not name a node.
    pub(super) fn failure(&mut self, client: &mut Client, operation: &str, target: Option<&[u8]>) {
        self.begin(ERROR);
        self.text.extend_from_slice(&client.fields);
        self.end(operation, target, FAILURE);
        client.shorten();
    }

    /// Adds a line for an ephemeral node that was deleted because its session ended.
    pub(super) fn ephemeral_deleted(&mut self, session: SessionId, path: &[u8]) {
        let mut target = Vec::new();
        escape(&mut target, path);
        self.begin(INFO);
        write_session(&mut self.text, session);
        field(&mut self.text, "\tuser=", &self.account);
        self.end("ephemeralZNodeDeletionOnSessionCloseOrExpire", Some(&target), SUCCESS);
    }

    pub(super) fn server(&mut self, event: ServerEvent) {
        let (level, operation, result) = match event {
            ServerEvent::Started => (INFO, "serverStart", SUCCESS),
            ServerEvent::StartFailed => (ERROR, "serverStart", FAILURE),
            ServerEvent::Reloaded => (INFO, "serverReload", SUCCESS),
            ServerEvent::Stopped => (INFO, "serverStop", INVOKED),
        };
        self.begin(level);
        field(&mut self.text, "user=", &self.account);
        self.end(operation, None, result);
    }

    /// Adds a line for a command of an operator, who has no session. Java ZooKeeper does not log it.
    pub(super) fn command(&mut self, ids: &[Id], operation: Operation, stage: CommandStage) {
        let (level, result) = match stage {
            CommandStage::Invoked => (INFO, INVOKED),
            CommandStage::Succeeded => (INFO, SUCCESS),
            CommandStage::Failed => (ERROR, FAILURE),
        };
        self.begin(level);
        let (name, target) = match operation {
            Operation::Restore => ("restore", Some(&b"/"[..])),
            Operation::Drain => ("drain", None),
            Operation::MoveLeader => ("moveLeader", None),
            Operation::ListSessions => ("listSessions", None),
            Operation::AddUser => ("addUser", None),
            Operation::RemoveUser => ("removeUser", None),
            Operation::ChangePassword => ("changePassword", None),
            Operation::EndSession(session) => {
                write_session(&mut self.text, session);
                self.text.push(b'\t');
                ("endSession", None)
            }
        };
        self.text
            .extend_from_slice(identity_fields(ids, FIELDS_BYTES_MAX).trim_ascii_start());
        self.end(name, target, result);
    }

    fn begin(&mut self, level: &str) {
        self.text.extend_from_slice(self.time.text());
        self.text.extend_from_slice(level.as_bytes());
    }

    fn end(&mut self, operation: &str, target: Option<&[u8]>, result: &str) {
        field(&mut self.text, OPERATION, operation);
        if let Some(target) = target {
            self.text.extend_from_slice(ZNODE.as_bytes());
            self.text.extend_from_slice(target);
        }
        self.text.extend_from_slice(result.as_bytes());
    }
}

impl Target<'_> {
    /// Appends the path and the fields after it.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        escape(out, self.path);
        if let Some(mode) = self.mode {
            field(out, "\tznode_type=", mode_name(mode));
        }
        if let Some(acl) = self.acl {
            out.extend_from_slice(b"\tacl=");
            write_acl(out, acl);
        }
    }
}

impl Client {
    pub(super) fn new(session: SessionId, ids: &[Id]) -> Self {
        let with_users = |bytes_max| {
            let mut fields = Vec::new();
            write_session(&mut fields, session);
            fields.extend(identity_fields(ids, bytes_max));
            fields
        };
        let fields = with_users(usize::MAX);
        Self {
            short_fields: (fields.len() > FIELDS_BYTES_MAX).then(|| with_users(SHORT_USERS_BYTES)),
            fields,
            operation: "",
            success: Vec::new(),
        }
    }

    fn shorten(&mut self) {
        if let Some(fields) = self.short_fields.take() {
            self.fields = fields;
            self.operation = "";
            self.success = Vec::new();
        }
    }

    /// Returns the text between the timestamp and the znode path in the log line for a successful operation. The text
    /// is cached for as long as the client repeats the same operation.
    fn success(&mut self, operation: &'static str) -> &[u8] {
        if self.operation != operation {
            self.operation = operation;
            let parts = [
                INFO.as_bytes(),
                &self.fields,
                OPERATION.as_bytes(),
                operation.as_bytes(),
                ZNODE.as_bytes(),
            ];
            self.success = parts.concat();
        }
        &self.success
    }
}

fn write_session(out: &mut Vec<u8>, session: SessionId) {
    // Writing to a vector never fails.
    let _ = write!(out, "session={session}");
}

/// Returns the fields `user` and `ip`, each after a TAB. A `user` field above `users_bytes_max` is cut and ends with `...`.
fn identity_fields(ids: &[Id], users_bytes_max: usize) -> Vec<u8> {
    let mut fields = Vec::new();
    write_users(&mut fields, ids);
    if fields.len() > users_bytes_max {
        let cut = str::from_utf8(&fields[..users_bytes_max]);
        fields.truncate(cut.map_or_else(|error| error.valid_up_to(), str::len));
        fields.extend_from_slice(b"...");
    }
    if let Some(address) = ids.iter().find(|id| id.scheme == access::IP) {
        field(&mut fields, "\tip=", &address.id);
    }
    fields
}

/// Appends the names of all the client's identities, with the IP address last. Java ZooKeeper writes them in no
/// particular order.
fn write_users(out: &mut Vec<u8>, ids: &[Id]) {
    let (addresses, others): (Vec<&Id>, Vec<&Id>) = ids.iter().partition(|id| id.scheme == access::IP);
    let names = others.into_iter().chain(addresses).filter_map(user_name);
    for (at, name) in names.enumerate() {
        field(out, if at == 0 { "\tuser=" } else { "," }, name);
    }
}

/// Returns an identity's name, without the scheme or password hash.
fn user_name(id: &Id) -> Option<&str> {
    let name = match id.scheme.as_str() {
        // The `digest` identity beside it has the name.
        access::SUPER | access::KNOWN_USER => return None,
        access::DIGEST => id.id.split(':').next()?,
        _ => &id.id,
    };
    (!name.trim().is_empty()).then_some(name)
}

/// Returns Java's name for a create mode, in lower case. Source: `CreateMode`.
const fn mode_name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentWithTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialWithTtl => "persistent_sequential_with_ttl",
    }
}

/// Appends an ACL's entries without separators, as Java ZooKeeper does, but without passwords and their hashes.
fn write_acl(out: &mut Vec<u8>, acl: &RequestedAcl) {
    let RequestedAcl::List(list) = acl else { return };
    let Some(entries) = list.entries() else {
        return out.extend_from_slice(b"world:anyone:cdrwa");
    };
    for Acl { perms, id } in entries {
        field(out, "", &id.scheme);
        field(out, ":", &id.without_secret());
        out.push(b':');
        let letters = [
            (Perms::CREATE, b'c'),
            (Perms::DELETE, b'd'),
            (Perms::READ, b'r'),
            (Perms::WRITE, b'w'),
            (Perms::ADMIN, b'a'),
        ];
        out.extend(
            letters
                .iter()
                .filter(|(one, _)| perms.0 & one.0 != 0)
                .map(|(_, letter)| letter),
        );
    }
}

fn field(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(name.as_bytes());
    escape(out, value.as_bytes());
}

/// Appends a value. Escapes control characters and line breaks, for example a TAB as `\u0009`.
fn escape(out: &mut Vec<u8>, value: &[u8]) {
    if is_printable_ascii(value) {
        return out.extend_from_slice(value);
    }
    // Writing to a vector never fails.
    let _ = write!(out, "{}", Escaped(&String::from_utf8_lossy(value)));
}

/// Returns whether a value is all printable ASCII and so needs no escaping. Checks eight bytes at a time, because
/// nearly every value is printable and must be scanned to the end.
fn is_printable_ascii(value: &[u8]) -> bool {
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;
    const ONES: u64 = 0x0101_0101_0101_0101;
    // Sets the high bit of each unprintable byte in an 8-byte word. Non-ASCII bytes already have that bit set, adding 1
    // sets it for 0x7f, and subtracting 0x20 sets it for bytes below 0x20. A fully printable word is never flagged,
    // because printable bytes cause no carry or borrow.
    let wrong_bits = |word: &[u8; 8]| {
        let word = u64::from_ne_bytes(*word);
        word | word.wrapping_add(ONES) | word.wrapping_sub(ONES * u64::from(b' '))
    };
    let Some(last) = value.last_chunk() else {
        return value.iter().all(|byte| (b' '..0x7f).contains(byte));
    };
    let (words, _) = value.as_chunks();
    let wrong = words
        .iter()
        .fold(wrong_bits(last), |wrong, word| wrong | wrong_bits(word));
    wrong & HIGH_BITS == 0
}

#[cfg(test)]
mod tests {
    use zebu_proto::AclList;

    use super::*;
    use crate::telemetry::audit::time::TIME_BYTES;

    const SESSION: SessionId = SessionId(0x0100_006f_3d0a_0000);

    /// Calls `write` on an empty `Lines` buffer, and returns the resulting audit log line without its timestamp.
    fn line(write: impl FnOnce(&mut Lines)) -> String {
        let mut lines = Lines::new();
        lines.account = "root".into();
        write(&mut lines);
        String::from_utf8(lines.text).unwrap().split_off(TIME_BYTES)
    }

    fn client() -> Client {
        let ids = [
            Id::new("ip", "127.0.0.1"),
            Id::new("super", ""),
            Id::new("digest", "ann:aGFzaA=="),
        ];
        Client::new(SESSION, &ids)
    }

    fn text(target: &Target<'_>) -> Vec<u8> {
        let mut text = Vec::new();
        target.write(&mut text);
        text
    }

    const fn target(path: &str) -> Target<'_> {
        Target {
            path: path.as_bytes(),
            mode: None,
            acl: None,
        }
    }

    /// The expected lines were written by a Java server.
    #[test]
    fn line_format_matches_java() {
        let created = Target {
            mode: Some(CreateMode::EphemeralSequential),
            ..target("/app/members/m-0000000000")
        };
        assert_eq!(
            line(|lines| lines.success(&mut client(), "create", &text(&created))),
            " INFO o.a.z.a.Slf4jAuditLogger: session=0x100006f3d0a0000\tuser=ann,127.0.0.1\tip=127.0.0.1\toperation=create\tznode=/app/members/m-0000000000\tznode_type=ephemeral_sequential\tresult=success\n"
        );
        let list = RequestedAcl::List(AclList::new(vec![
            Acl::new(Perms::ALL, "world", "anyone"),
            Acl::new(Perms::READ, "ip", "127.0.0.1"),
        ]));
        let with_acl = Target {
            acl: Some(&list),
            ..target("/app/cfg")
        };
        assert_eq!(
            line(|lines| lines.success(&mut client(), "setAcl", &text(&with_acl))),
            " INFO o.a.z.a.Slf4jAuditLogger: session=0x100006f3d0a0000\tuser=ann,127.0.0.1\tip=127.0.0.1\toperation=setAcl\tznode=/app/cfg\tacl=world:anyone:cdrwaip:127.0.0.1:r\tresult=success\n"
        );
        assert_eq!(
            line(|lines| lines.failure(&mut client(), "multiOperation", None)),
            " ERROR o.a.z.a.Slf4jAuditLogger: session=0x100006f3d0a0000\tuser=ann,127.0.0.1\tip=127.0.0.1\toperation=multiOperation\tresult=failure\n"
        );
        assert_eq!(
            line(|lines| lines.ephemeral_deleted(SessionId(SESSION.0 + 2), b"/app/members/gone")),
            " INFO o.a.z.a.Slf4jAuditLogger: session=0x100006f3d0a0002\tuser=root\toperation=ephemeralZNodeDeletionOnSessionCloseOrExpire\tznode=/app/members/gone\tresult=success\n"
        );
        assert_eq!(
            line(|lines| lines.server(ServerEvent::Started)),
            " INFO o.a.z.a.Slf4jAuditLogger: user=root\toperation=serverStart\tresult=success\n"
        );
        assert_eq!(
            line(|lines| lines.server(ServerEvent::StartFailed)),
            " ERROR o.a.z.a.Slf4jAuditLogger: user=root\toperation=serverStart\tresult=failure\n"
        );
        assert_eq!(
            line(|lines| lines.server(ServerEvent::Stopped)),
            " INFO o.a.z.a.Slf4jAuditLogger: user=root\toperation=serverStop\tresult=invoked\n"
        );
    }

    #[test]
    fn text_of_clients_cannot_imitate_fields_or_lines() {
        let path = "/a\tresult=success\nsession=0x1\u{2028}\u{1b}[2J\u{85}ü=\\";
        let line = line(|lines| lines.success(&mut client(), "delete", &text(&target(path))));
        assert!(line.ends_with(
            "\tznode=/a\\u0009result=success\\u000asession=0x1\\u2028\\u001b[2J\\u0085ü=\\\tresult=success\n"
        ));
    }

    #[test]
    fn printable_ascii_is_recognized_at_each_position() {
        for len in 0..20 {
            let plain = vec![b'~'; len];
            assert!(is_printable_ascii(&plain));
            for at in 0..len {
                for byte in 0..=u8::MAX {
                    let mut value = plain.clone();
                    value[at] = byte;
                    assert_eq!(is_printable_ascii(&value), (b' '..0x7f).contains(&byte), "{value:?}");
                }
            }
        }
    }
}

//! Extracts from a server's `strace` output the system calls that change files or send packets to the leader.
//!
//! Calls are listed in order of completion. `strace` logs each call before letting its thread continue, so a call
//! always appears after any call that it depends on, even from another thread. Strings are printed in hexadecimal, so
//! the parser need not handle quotation marks or commas inside them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The system calls to trace. `lseek`, `openat` and `close` are needed to find the file and offset of a `write`.
const CALLS: &str = "open,openat,creat,write,pwrite64,writev,pwritev,lseek,truncate,ftruncate,fallocate,fsync,fdatasync,\
    rename,renameat,renameat2,link,linkat,symlink,symlinkat,unlink,unlinkat,rmdir,mkdir,mkdirat,\
    connect,accept,accept4,close,fcntl,sendto,sendmsg,copy_file_range,sendfile";
/// Maximum number of bytes that `strace` records per string. This covers a server's longest write in these tests, which
/// is the block of zeros that preallocates a new log file.
const STRING_BYTES_MAX: usize = 1 << 20;

/// Wraps `command` in `strace`. With `-D`, the spawned child process is the server itself rather than `strace`.
pub(super) fn traced(command: &Command, output: &Path) -> Command {
    let mut traced = Command::new("strace");
    traced
        .args(["-D", "-f", "--seccomp-bpf", "-q", "-xx", "-e", "signal=none"])
        .args(["-s", &STRING_BYTES_MAX.to_string()])
        .args(["-e", &format!("trace={CALLS}")])
        .arg("-o")
        .arg(output)
        .arg(command.get_program())
        .args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => traced.env(name, value),
            None => traced.env_remove(name),
        };
    }
    traced
}

/// A system call that completed without an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) name: String,
    /// The call's arguments in `strace` notation, with string contents omitted.
    arguments: String,
    /// The bytes of each string argument, in order.
    strings: Vec<Vec<u8>>,
    pub(super) result: i64,
}

impl Call {
    /// Parses one of the call's arguments as an integer. Index 0 is the first argument, and -1 is the last.
    pub(super) fn number(&self, place: isize) -> Result<i64> {
        let parts: Vec<&str> = self.arguments.split(", ").collect();
        let index = if place < 0 {
            parts.len().checked_add_signed(place)
        } else {
            usize::try_from(place).ok()
        };
        let part = index.and_then(|index| parts.get(index)).copied().unwrap_or_default();
        part.parse()
            .with_context(|| format!("no number at {place} in {}({})", self.name, self.arguments))
    }

    /// Returns whether `word` occurs in the call's arguments.
    pub(super) fn has(&self, word: &str) -> bool {
        self.arguments.contains(word)
    }

    /// Returns the string argument at index `number` as a path. A relative path is resolved against `folder`.
    pub(super) fn path(&self, number: usize, folder: &Path) -> Result<PathBuf> {
        let bytes = self.strings.get(number).context("a path is missing")?;
        let path = Path::new(std::str::from_utf8(bytes).context("a path that is not UTF-8")?);
        ensure!(
            path.is_absolute() || !self.name.ends_with("at") || self.has("AT_FDCWD"),
            "a path below an open folder: {}",
            path.display()
        );
        Ok(folder.join(path))
    }

    /// Returns the bytes that the call wrote: its string arguments, concatenated and truncated to the length that the
    /// call returned.
    pub(super) fn written(&self) -> Vec<u8> {
        let mut bytes = self.strings.concat();
        bytes.truncate(usize::try_from(self.result).unwrap_or(0));
        bytes
    }

    /// Returns the TCP port of the socket address in the call's arguments, if there is one.
    pub(super) fn port(&self) -> Option<u16> {
        let (_, rest) = self.arguments.split_once("htons(")?;
        rest.split(')').next()?.parse().ok()
    }
}

/// Returns whether `strace` has recorded the given process's exit.
pub(super) fn has_ended(output: &str, process: &str) -> bool {
    output.lines().rev().any(|line| {
        // `strace` pads short process ids with spaces.
        let rest = line.strip_prefix(process);
        rest.is_some_and(|rest| rest.trim_start().starts_with("+++ "))
    })
}

/// Parses the output of `strace` and returns the calls in order of completion.
pub(super) fn calls(output: &str) -> Result<Vec<Call>> {
    const UNFINISHED: &str = " <unfinished ...>";
    const RESUMED: &str = " resumed>";
    let mut begun: HashMap<&str, &str> = HashMap::new();
    let mut calls = Vec::new();
    for line in output.lines() {
        let Some((thread, rest)) = line.split_once(' ') else {
            continue;
        };
        let rest = rest.trim_start();
        if let Some(begin) = rest.strip_suffix(UNFINISHED) {
            // Record a `close` when it starts rather than when it returns, because another thread may be given the same
            // file descriptor in between.
            if begin.starts_with("close(") {
                calls.extend(call(&format!("{begin}) = 0"))?);
            }
            begun.insert(thread, begin);
        } else if let Some((_, end)) = rest.strip_prefix("<... ").and_then(|rest| rest.split_once(RESUMED)) {
            let begin = begun.remove(thread).with_context(|| format!("no begin of {line}"))?;
            if !begin.starts_with("close(") {
                calls.extend(call(&format!("{begin}{end}"))?);
            }
        } else {
            calls.extend(call(rest)?);
        }
    }
    Ok(calls)
}

/// Parses one line of `strace` output. Returns `None` if the line contains no system call or the call failed.
fn call(line: &str) -> Result<Option<Call>> {
    let Some((head, result)) = line.rsplit_once(" = ") else {
        return Ok(None);
    };
    let Some((name, arguments)) = head.trim_end().strip_suffix(')').and_then(|head| head.split_once('(')) else {
        return Ok(None);
    };
    let result = result.split(' ').next().unwrap_or_default();
    // A non-blocking `connect` returns `EINPROGRESS` while it is still connecting. Count such a call as successful.
    let is_in_progress = name == "connect" && line.ends_with("(Operation now in progress)");
    let Some(result) = result.parse().ok().filter(|result| *result >= 0 || is_in_progress) else {
        return Ok(None);
    };
    let mut plain = String::new();
    let mut strings = Vec::new();
    for (number, part) in arguments.split('"').enumerate() {
        if number % 2 == 0 {
            ensure!(!part.starts_with("..."), "a string is longer than was recorded: {name}");
            plain.push_str(part);
        } else {
            strings.push(unescape(part)?);
        }
    }
    Ok(Some(Call {
        name: name.to_owned(),
        arguments: plain,
        strings,
        result,
    }))
}

/// Decodes a string in `strace`'s hexadecimal form: `\x68\x69` is `hi`.
fn unescape(text: &str) -> Result<Vec<u8>> {
    let digits = text.split("\\x").skip(1);
    let bytes = digits.map(|digits| u8::from_str_radix(digits, 16));
    bytes.collect::<Result<_, _>>().context("a string in another form")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_ordered_by_completion() {
        let output = r#"7 openat(AT_FDCWD, "\x2f\x61", O_RDWR|O_CREAT, 0666) = 5
7 pwrite64(5, "\x68\x69", 2, 16 <unfinished ...>
8 unlink("\x2f\x62")                 = 0
7 <... pwrite64 resumed>)             = 1
8 unlink("\x2f\x63") = -1 ENOENT (No such file or directory)
8 connect(9, {sa_family=AF_INET, sin_port=htons(2888), sin_addr=inet_addr("\x31")}, 16) = -1 EINPROGRESS (Operation now in progress)
7 close(5 <unfinished ...>
8 openat(AT_FDCWD, "\x2f\x61", O_RDWR) = 5
7 <... close resumed>) = 0
7 +++ killed by SIGKILL +++
"#;
        assert!(has_ended(output, "7"));
        assert!(!has_ended(output, "8"));
        let calls = calls(output).unwrap();
        let names: Vec<&str> = calls.iter().map(|call| &call.name[..]).collect();
        assert_eq!(names, ["openat", "unlink", "pwrite64", "connect", "close", "openat"]);
        assert_eq!(calls[0].path(0, Path::new("/")).unwrap(), Path::new("/a"));
        assert!(calls[0].has("O_CREAT"));
        assert_eq!(calls[2].written(), b"h");
        assert_eq!(calls[2].number(0).unwrap(), 5);
        assert_eq!(calls[2].number(-1).unwrap(), 16);
        assert_eq!(calls[3].port(), Some(2888));
    }
}

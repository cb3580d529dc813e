//! The text of a configuration file without its secrets, for callers of the admin port.
//!
//! A misspelt key can hold a password, so a value is shown only if its key is known to have harmless values.

use std::path::Path;

use zebu_proto::properties;

use zebu_proto::without_password;

use crate::sources::text::{Text, read_bytes};
use crate::table::nearest::nearest;
use crate::table::{by_key, is_secret};

const HIDDEN: &str = "***";

/// Returns the text of the file with `***` in place of each possible secret, or `None` if the file cannot be read.
pub fn redacted_file(path: &Path) -> Option<String> {
    // No secret would be recognized in UTF-16 without a byte-order mark.
    let text = Text::decode(read_bytes(path).ok()?).whole();
    redacted(&text).filter(|_| !text.contains('\0'))
}

fn redacted(text: &str) -> Option<String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut pairs = properties::parse(&text).ok()?.into_iter().peekable();
    let mut lines = (1..).zip(text.lines()).peekable();
    let mut shown = String::new();
    while let Some((number, line)) = lines.next() {
        let pair = pairs.next_if(|pair| pair.line == number);
        let mut whole = line.to_owned();
        // A setting that has been commented out can have several lines too.
        while let Some((_, more)) = lines.next_if(|(next, _)| match &pair {
            Some(pair) => *next <= pair.last_line,
            None => whole.ends_with('\\') && pairs.peek().is_none_or(|pair| *next < pair.line),
        }) {
            whole = whole + "\n" + more;
        }
        shown += &match pair {
            None => comment(&whole),
            // A URL hides its password from `without_password` if it has escapes or several lines.
            Some(pair) if is_harmless(&pair.key) => match without_password(&pair.value) {
                value if value == pair.value => up_to_secret(&whole),
                value => up_to_secret(&format!("{}={value}", pair.key)),
            },
            // The separator may be missing, or the line may be the rest of a password.
            Some(pair)
                if by_key(&pair.key).is_none()
                    && (!whole.contains(['=', ':']) || pair.value.trim_matches('=').is_empty()) =>
            {
                HIDDEN.to_owned()
            }
            Some(pair) => format!("{}={HIDDEN}", pair.key),
        };
        shown.push('\n');
    }
    Some(shown)
}

fn is_harmless(key: &str) -> bool {
    by_key(key).is_some() && !is_secret(key)
}

fn is_separator(c: char) -> bool {
    matches!(c, '=' | ':') || c.is_whitespace()
}

/// Keeps prose and harmless settings, and hides the values of other settings that have been commented out.
fn comment(text: &str) -> String {
    let text = without_password(text);
    let body = text.trim_start_matches(|c: char| matches!(c, '#' | '!') || c.is_whitespace());
    let key = body.split(is_separator).next().unwrap_or_default();
    let is_dotted = key.trim_end_matches('.').contains('.') && key.len() < body.len();
    match text.split_once('=') {
        _ if is_harmless(key) => up_to_secret(&text),
        _ if is_dotted => format!("{}{key}={HIDDEN}", &text[..text.len() - body.len()]),
        Some((before, value)) if !value.trim_matches('=').is_empty() => up_to_secret(&format!("{before}={HIDDEN}")),
        _ => up_to_secret(&text),
    }
}

/// Hides what follows a word such as `password`. A missing line break puts a secret into the value of another key.
fn up_to_secret(text: &str) -> String {
    let mut end = 0;
    for piece in text.split_inclusive(is_separator) {
        end += piece.len();
        let word = piece.trim_end_matches(is_separator);
        let name = word.rsplit(['.', '/']).next().unwrap_or_default();
        let announces_secret = is_secret(name) || nearest(name, ["password", "superDigest"]).is_some();
        if announces_secret && !is_harmless(word.trim_start_matches(['#', '!'])) && end < text.len() {
            return format!("{}{HIDDEN}", &text[..end]);
        }
    }
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_known_settings_are_shown_as_written() {
        let text = "# The port: see the manual.\n\n clientPort = 2181\n#maxClientCnxns=60\n# ====\n\
                    ssl.keyStore.passwordPath=/run/secrets/password\n4lw.commands.whitelist=srvr,\\\n  ruok\n";
        assert_eq!(redacted(text).unwrap(), text);
        assert_eq!(
            redacted("ssl.keyStore.pasword = x").unwrap(),
            "ssl.keyStore.pasword=***\n"
        );
    }

    #[test]
    fn secret_is_hidden_however_its_line_and_its_file_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        for lines in [
            "ssl.keyStore.password=hunter2",
            "ssl.keyStore.pasword=hunter2",
            "ssl.keyStore.pw hunter2",
            "ssl.keyStore.passwordFile=hunter2",
            "ssl.keyStore.password-hunter2",
            "ssl.keyStore.password=\nhunter2==",
            "ssl.keyStore.pass\\\n  word=a\\\n  hunter2",
            "ssl.keyStore.p\\u0061ssword=hunter2",
            "DigestAuthenticationProvider.superDigets:super:hunter2=",
            "ssl.keyStore.location=/k ssl.keyStore.pasword=hunter2",
            "ssl.keyStore.location=/k\\\nssl.keyStore.password=hunter2",
            "otlp.endpoint=http\\:\\/\\/user:hunter2@host:4318",
            "#otlp.endpoint=http://user:hunter2@host:4318",
            "# ssl.keyStore.pw: hunter2",
            "#ssl.keyStore.password=\\\n#  hunter2",
            "! was pw=hunter2",
            "# the old password is hunter2",
        ] {
            for end in ["\n", "\r\n", "\r"] {
                let text = format!("tickTime=1\n{lines}\ninitLimit=2\n").replace('\n', end);
                let utf16: Vec<u8> = format!("\u{feff}{text}")
                    .encode_utf16()
                    .flat_map(u16::to_le_bytes)
                    .collect();
                std::fs::write(&path, &utf16[2..]).unwrap();
                assert_eq!(redacted_file(&path), None);
                for bytes in [text.as_bytes(), &utf16] {
                    std::fs::write(&path, bytes).unwrap();
                    let shown = redacted_file(&path).unwrap();
                    assert!(!shown.contains("hunter2"), "{shown}");
                    assert!(
                        shown.starts_with("tickTime=1\n") && shown.ends_with("\ninitLimit=2\n"),
                        "{shown}"
                    );
                }
            }
        }
    }
}

//! Splits a command line into words.
//!
//! Words are separated by blanks. A word that starts with a quote extends to the next quote of the same kind, and may
//! contain blanks. Between double quotes, `\"` stands for a quote and `\\` for a backslash. Elsewhere, quotes and
//! backslashes are ordinary characters, as in zkCli. JSON and Windows paths therefore need no escaping: `set /a
//! {"x":1}`. Adjacent quoted parts form one word: `'it'"'"'s'`.
//!
//! A line may contain invalid UTF-8, because node data can be arbitrary bytes. Quotes, blanks and backslashes are ASCII,
//! so the line is searched byte by byte.

use memchr::{memchr, memchr_iter, memchr2, memchr3};
use thiserror::Error;

/// A word of a command line. If any part of it was quoted, the word is never treated as an option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Word {
    /// The word as text. Invalid UTF-8 is replaced by U+FFFD.
    pub(crate) text: String,
    pub(crate) quoted: bool,
    /// The word's exact bytes. Only set if the word is not valid UTF-8.
    raw: Option<Vec<u8>>,
}

impl Word {
    /// Creates a word from a command-line argument, which the system shell has already unquoted.
    pub(crate) fn plain(bytes: Vec<u8>) -> Self {
        Self::new(bytes, false)
    }

    fn new(bytes: Vec<u8>, quoted: bool) -> Self {
        let (text, raw) = match String::from_utf8(bytes) {
            Ok(text) => (text, None),
            Err(error) => {
                let text = String::from_utf8_lossy(error.as_bytes()).into_owned();
                (text, Some(error.into_bytes()))
            }
        };
        Self { text, quoted, raw }
    }

    pub(crate) const fn is_utf8(&self) -> bool {
        self.raw.is_none()
    }

    /// Returns the original bytes.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.raw.unwrap_or_else(|| self.text.into_bytes())
    }
}

/// The error for an unclosed quote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the quote {0} is not closed")]
pub(crate) struct Unclosed(pub(crate) char);

/// Splits a line into words.
///
/// # Errors
/// If a quote is not closed.
pub(crate) fn split(line: impl AsRef<[u8]>) -> Result<Vec<Word>, Unclosed> {
    let cut = cut(line.as_ref());
    match cut.open {
        None => Ok(cut.words.into_iter().map(|(_, word)| word).collect()),
        Some(quote) => Err(Unclosed(quote)),
    }
}

/// A quote that does not continue its command in the next line, although the writer may have meant that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stray {
    /// It looks like the start of a value, as in `text="a`, `'it's` and `"say "hi"`.
    Opening(char),
    /// It has no partner, as in `it's` and `5"`.
    Lone(char),
}

/// Finds a stray quote in a command.
pub(crate) fn stray_quote(command: &[u8]) -> Option<Stray> {
    memchr2(b'"', b'\'', command)?;
    let Cut { unquoted, glued, .. } = cut(command);
    let unquoted = unquoted.concat();
    let unpaired = ['"', '\''].into_iter().filter(|quote| has_odd(&unquoted, *quote));
    let opens = |quote: &char| {
        let mut pairs = unquoted.windows(2);
        pairs
            .rfind(|pair| char::from(pair[1]) == *quote)
            .is_some_and(|pair| b"=:,([{".contains(&pair[0]))
    };
    let opening = glued.or_else(|| unpaired.clone().find(opens));
    opening
        .map(Stray::Opening)
        .or_else(|| unpaired.clone().next().map(Stray::Lone))
}

pub(crate) fn has_odd(text: &[u8], quote: char) -> bool {
    memchr_iter(quote as u8, text).count() % 2 == 1
}

/// Follows the quotes of a script line by line. `quote` is the one that the lines before have left open. Returns the
/// quote that is open after `line`.
///
/// # Errors
/// If the quote of an earlier line ends within a word. That is the first quote of another value, or an apostrophe.
pub(crate) fn open_after(quote: char, line: &[u8]) -> Result<Option<char>, Unclosed> {
    let Some(rest) = take_quoted(line, quote as u8, &mut Vec::new()) else {
        return Ok(Some(quote));
    };
    match rest.first() {
        None => Ok(None),
        Some(next) if is_blank(*next) || matches!(next, b'"' | b'\'') => Ok(cut(rest).open),
        Some(_) => Err(Unclosed(quote)),
    }
}

/// The words of a line that the user is still typing.
#[derive(Debug)]
pub(crate) struct Unfinished {
    /// All words except the last one.
    pub(crate) before: Vec<Word>,
    /// The part of the last word typed so far. Empty if the line ends with whitespace.
    pub(crate) last: String,
    /// Byte offset of the last word in the line. If the word starts with a quote, this is the offset of the quote.
    pub(crate) start: usize,
}

/// Splits the part of a line before the cursor into words.
pub(crate) fn split_unfinished(line: &str) -> Unfinished {
    let cut = cut(line.as_bytes());
    let mut words = cut.words;
    let unfinished = cut.open.is_some() || !line.bytes().next_back().is_some_and(is_blank);
    let last = if unfinished { words.pop() } else { None };
    let (start, last) = last.map_or((line.len(), String::new()), |(start, word)| (start, word.text));
    Unfinished {
        before: words.into_iter().map(|(_, word)| word).collect(),
        last,
        start,
    }
}

/// Quotes `text` if necessary, so that [`split`] returns it as a single word.
pub(crate) fn quote(text: &str) -> String {
    let starts_with_quote = text.starts_with(['"', '\'']);
    if !text.is_empty() && !starts_with_quote && !text.contains(char::is_whitespace) {
        text.to_owned()
    } else if text.contains('\'') {
        format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
    } else {
        format!("'{text}'")
    }
}

struct Cut<'a> {
    /// The words and their byte offsets in the line.
    words: Vec<(usize, Word)>,
    /// The quote character that is still open at the end of the line, if any.
    open: Option<char>,
    /// The pieces of the words that are outside of quotes.
    unquoted: Vec<&'a [u8]>,
    /// A closing quote that a letter follows, or that the rest of its word repeats.
    glued: Option<char>,
}

fn cut(line: &[u8]) -> Cut<'_> {
    let (mut words, mut unquoted, mut glued) = (Vec::new(), Vec::new(), None);
    let mut rest = line;
    while let Some(blanks) = rest.iter().position(|byte| !is_blank(*byte)) {
        rest = &rest[blanks..];
        let start = line.len() - rest.len();
        let mut bytes = Vec::new();
        let mut last_quote = None;
        while let [quote @ (b'"' | b'\''), inside @ ..] = rest {
            last_quote = Some(*quote);
            let Some(after) = take_quoted(inside, *quote, &mut bytes) else {
                words.push((start, Word::new(bytes, true)));
                return Cut {
                    words,
                    unquoted,
                    glued,
                    open: Some(char::from(*quote)),
                };
            };
            rest = after;
        }
        let tail = until_blank(rest);
        rest = &rest[tail.len()..];
        bytes.extend_from_slice(tail);
        let starts_with_letter = tail
            .first()
            .is_some_and(|first| first.is_ascii_alphanumeric() || !first.is_ascii());
        glued = glued.or(last_quote
            .filter(|quote| starts_with_letter || tail.contains(quote))
            .map(char::from));
        unquoted.push(tail);
        words.push((start, Word::new(bytes, last_quote.is_some())));
    }
    Cut {
        words,
        open: None,
        unquoted,
        glued,
    }
}

/// Only the blanks of ASCII separate words. A wide or no-break space can be a part of a name.
///
/// Source: `\s` in `ZooKeeperMain.MyCommandOptions.ARGS_PATTERN`.
const fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Returns the text before the first blank.
fn until_blank(text: &[u8]) -> &[u8] {
    let mut end = 0;
    // Each search finds three kinds of blank. Without pieces, it could pass over the whole line for every word.
    for piece in text.chunks(1024) {
        let found = [
            memchr3(b' ', b'\t', b'\n', piece),
            memchr3(b'\x0b', b'\x0c', b'\r', piece),
        ];
        match found.into_iter().flatten().min() {
            Some(at) => return &text[..end + at],
            None => end += piece.len(),
        }
    }
    text
}

/// Appends `text` up to the closing quote to `bytes`. Returns what follows the quote, or `None` if it is not closed.
fn take_quoted<'a>(mut text: &'a [u8], quote: u8, bytes: &mut Vec<u8>) -> Option<&'a [u8]> {
    let find = |text| match quote {
        b'"' => memchr2(quote, b'\\', text),
        _ => memchr(quote, text),
    };
    while let Some(at) = find(text) {
        bytes.extend_from_slice(&text[..at]);
        text = match &text[at..] {
            [b'\\', kept @ (b'"' | b'\\'), rest @ ..] | [kept @ b'\\', rest @ ..] => {
                bytes.push(*kept);
                rest
            }
            _ => return Some(&text[at + 1..]),
        };
    }
    bytes.extend_from_slice(text);
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(line: &str) -> Vec<String> {
        split(line).unwrap().into_iter().map(|word| word.text).collect()
    }

    #[test]
    fn lines_are_split_into_words() {
        for (line, words) in [
            ("", &[][..]),
            ("   ", &[]),
            ("ls /", &["ls", "/"]),
            ("  ls \t -R  / ", &["ls", "-R", "/"]),
            ("set /a 'two words'", &["set", "/a", "two words"]),
            ("set /a \"two words\"", &["set", "/a", "two words"]),
            ("set /a ''", &["set", "/a", ""]),
            ("set /a {\"x\":1}", &["set", "/a", "{\"x\":1}"]),
            (r"set /a C:\dir", &["set", "/a", r"C:\dir"]),
            (r#"set /a "C:\dir""#, &["set", "/a", r"C:\dir"]),
            (r#"set /a "say \"hi\" \\""#, &["set", "/a", r#"say "hi" \"#]),
            (r"set /a 'a\'", &["set", "/a", r"a\"]),
            ("set /a it's", &["set", "/a", "it's"]),
            (r#"set /a 'it'"'"'s'"#, &["set", "/a", "it's"]),
            ("ls '/my dir'/x", &["ls", "/my dir/x"]),
            ("ls '/ä ö' ü", &["ls", "/ä ö", "ü"]),
            ("deleteall\x0b/订单\u{3000}北京", &["deleteall", "/订单\u{3000}北京"]),
            ("set /a\u{a0}b c\u{2003}", &["set", "/a\u{a0}b", "c\u{2003}"]),
        ] {
            assert_eq!(texts(line), words, "{line:?}");
        }
    }

    #[test]
    fn bytes_that_are_not_utf8_stay_as_they_are() {
        let words = split(b"set /a caf\xe9 '\xff \xfe'x \xc3\xa4").unwrap();
        let texts: Vec<&str> = words.iter().map(|word| word.text.as_str()).collect();
        assert_eq!(texts, ["set", "/a", "caf\u{fffd}", "\u{fffd} \u{fffd}x", "\u{e4}"]);
        let is_utf8: Vec<bool> = words.iter().map(Word::is_utf8).collect();
        assert_eq!(is_utf8, [true, true, false, false, true]);
        let bytes: Vec<Vec<u8>> = words.into_iter().skip(2).map(Word::into_bytes).collect();
        assert_eq!(bytes, [&b"caf\xe9"[..], b"\xff \xfex", b"\xc3\xa4"]);
    }

    #[test]
    fn every_blank_ends_a_word_of_any_length() {
        for blank in (0..=127).filter(|byte| is_blank(*byte)).map(char::from) {
            for word in [1, 1023, 1024, 1025, 5000].map(|length| "v".repeat(length)) {
                assert_eq!(texts(&format!("{word}{blank}{word} \r")), [&*word, &word], "{blank:?}");
            }
        }
    }

    #[test]
    fn unclosed_quote_is_named() {
        assert_eq!(split("set /a 'x"), Err(Unclosed('\'')));
        assert_eq!(split("set /a \"x\\\""), Err(Unclosed('"')));
    }

    #[test]
    fn a_quoted_word_is_marked() {
        assert!(split("'-x'").unwrap()[0].quoted);
        assert!(!split("-x").unwrap()[0].quoted);
    }

    #[test]
    fn quoted_text_is_split_back_into_one_word() {
        for text in ["/a", "", "two words", "it's", "it's \"big\" \\o/", "'", "\"x", "a\\ b"] {
            assert_eq!(texts(&quote(text)), [text], "{text:?}");
        }
    }

    #[test]
    fn unfinished_word_at_the_cursor_is_found() {
        for (line, before, last, start) in [
            ("", 0, "", 0),
            ("l", 0, "l", 0),
            ("ls ", 1, "", 3),
            ("ls /a", 1, "/a", 3),
            ("ls /a\u{3000}", 1, "/a\u{3000}", 3),
            ("ls '/my d", 1, "/my d", 3),
            ("ls -R \"/my ", 2, "/my ", 6),
        ] {
            let unfinished = split_unfinished(line);
            assert_eq!(
                (unfinished.before.len(), unfinished.last.as_str(), unfinished.start),
                (before, last, start),
                "{line:?}"
            );
        }
    }
}

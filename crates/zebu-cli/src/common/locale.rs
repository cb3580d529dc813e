//! Converts between the encoding of the user's locale and UTF-8, which paths have, and in which zkCli stores values.

use std::borrow::Cow;
use std::env;
use std::ffi::OsStr;
use std::io::{self, Write};
use std::sync::LazyLock;

use encoding_rs::{BIG5, EUC_JP, EUC_KR, Encoding, GBK, UTF_8};
use thiserror::Error;

/// `None` if the locale has UTF-8, or names no encoding.
static ENCODING: LazyLock<Option<&Encoding>> = LazyLock::new(|| {
    let mut names = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().flat_map(env::var);
    encoding_of(&names.find(|name| !name.is_empty())?)
});

/// Text that does not fit the locale. The field is the name of the locale's encoding.
#[derive(Debug, PartialEq, Eq, Error)]
#[error(
    "the text is not in the locale's encoding, {0}, or reads as other characters in UTF-8; for UTF-8, set \
     LC_ALL=C.UTF-8; binary data can come from a file"
)]
pub(crate) struct Unreadable(&'static str);

/// Returns the encoding in a name such as `zh_CN.GBK` or `de_DE.ISO-8859-15@euro`.
fn encoding_of(locale: &str) -> Option<&'static Encoding> {
    let locale = locale.split('@').next()?;
    let label = match locale.split_once('.').map(|(_, label)| label.to_ascii_lowercase()) {
        Some(label) => label,
        // The defaults of the GNU C library, where they are not ISO 8859-1.
        None if locale == "zh_CN" => return Some(GBK),
        None if locale == "zh_TW" => return Some(BIG5),
        None if locale == "ja_JP" => return Some(EUC_JP),
        None if locale == "ko_KR" => return Some(EUC_KR),
        None => return None,
    };
    // `locale -a` leaves the hyphens out.
    let with_hyphen = ["euc", "koi8", "big5"]
        .into_iter()
        .find_map(|start| Some(format!("{start}-{}", label.strip_prefix(start)?)));
    let mut known = [Some(label), with_hyphen].into_iter().flatten();
    let encoding = known.find_map(|label| Encoding::for_label(label.as_bytes()))?;
    (encoding != UTF_8).then_some(encoding)
}

/// Returns whether the locale has an encoding such as GBK, with several bytes for one character, other than UTF-8.
pub(crate) fn is_multi_byte() -> bool {
    ENCODING.is_some_and(|encoding| !encoding.is_single_byte())
}

/// Converts what the user has typed to UTF-8. Under a locale with UTF-8, all bytes pass.
pub(crate) fn typed(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Unreadable> {
    ENCODING.map_or(Ok(bytes.into()), |encoding| convert(bytes, encoding))
}

/// Like [`typed`], for an argument that must be text.
pub(crate) fn typed_text(argument: &OsStr) -> Result<String, String> {
    let bytes = typed(argument.as_encoded_bytes()).map_err(|error| error.to_string())?;
    String::from_utf8(bytes.into_owned())
        .map_err(|_| "the text is not UTF-8, and the locale names no other encoding".into())
}

fn convert<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Result<Cow<'a, [u8]>, Unreadable> {
    // UTF-8 often decodes without an error, and would be stored as other characters. Short words in GBK can be valid UTF-8
    // too, but hardly ever with three bytes for a character.
    let bytes_max = if encoding.is_single_byte() { 1 } else { 2 };
    let is_utf8 = str::from_utf8(bytes).is_ok_and(|text| text.chars().any(|it| it.len_utf8() > bytes_max));
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
    let text = text.filter(|_| !is_utf8).ok_or(Unreadable(encoding.name()))?;
    Ok(text.into_owned().into_bytes().into())
}

/// Writes text in the locale's encoding. Bytes that are not UTF-8 pass unchanged.
pub(crate) struct Encoded<W>(pub(crate) W);

impl<W: Write> Write for Encoded<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(encoding) = *ENCODING else {
            return self.0.write(bytes);
        };
        for chunk in bytes.utf8_chunks() {
            self.0.write_all(&encoding.encode(chunk.valid()).0)?;
            self.0.write_all(chunk.invalid())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::{GB18030, ISO_8859_15, KOI8_R, WINDOWS_1252};

    use super::*;

    #[test]
    fn encoding_is_taken_from_the_name_of_the_locale() {
        for (locale, expected) in [
            ("C", None),
            ("en_US", None),
            ("C.UTF-8", None),
            ("zh_CN.utf8", None),
            ("zh_CN", Some(GBK)),
            ("zh_CN.GB2312", Some(GBK)),
            ("zh_CN.gb18030", Some(GB18030)),
            ("zh_HK.big5hkscs", Some(BIG5)),
            ("ja_JP.eucJP", Some(EUC_JP)),
            ("ru_RU.koi8r", Some(KOI8_R)),
            ("de_DE.iso88591", Some(WINDOWS_1252)),
            ("de_DE.ISO-8859-15@euro", Some(ISO_8859_15)),
        ] {
            assert_eq!(encoding_of(locale), expected, "{locale}");
        }
    }

    #[test]
    fn text_is_converted_or_refused_but_never_read_as_other_characters() {
        let read =
            |bytes: &[u8], encoding| convert(bytes, encoding).map(|text| String::from_utf8(text.into()).unwrap());
        assert_eq!(read(b"/a", GBK).unwrap(), "/a");
        assert_eq!(read(&GBK.encode("/订单").0, GBK).unwrap(), "/订单");
        assert_eq!(read(&GBK.encode("模式").0, GBK).unwrap(), "模式");
        assert_eq!(read(b"gr\xfcn", WINDOWS_1252).unwrap(), "grün");
        for bytes in ["/中".as_bytes(), "上海".as_bytes(), b"\xff"] {
            assert_eq!(read(bytes, GBK), Err(Unreadable("GBK")));
        }
        assert_eq!(read("grün".as_bytes(), WINDOWS_1252), Err(Unreadable("windows-1252")));
    }
}

//! Detects TLS from the first bytes of a connection, for ports that accept both TLS and plain text.

/// TLS record header length.
const HEADER_BYTES: usize = 5;

/// Returns whether a connection that begins with `bytes` uses TLS, or `None` if more bytes are needed.
///
/// Plain-text ZooKeeper traffic cannot be mistaken for TLS, because it begins with either a frame length or a
/// four-letter command. A TLS record does not start with a letter, and its first bytes, read as a frame length, would
/// exceed 300 MB.
///
/// Source: Netty's `SslHandler.isEncrypted`, which Java ZooKeeper uses for this purpose.
#[must_use]
pub fn looks_like_tls(bytes: &[u8]) -> Option<bool> {
    let (&kind, rest) = bytes.split_first()?;
    let is_record = matches!(kind, 0x14..=0x18) && rest.first().is_none_or(|&major| major == 3);
    if !is_record {
        return Some(false);
    }
    let header = bytes.get(..HEADER_BYTES)?;
    Some(header[3..] != [0, 0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_is_recognized_by_its_first_record() {
        assert_eq!(looks_like_tls(&[0x16, 3, 1, 2, 0, 1]), Some(true));
        assert_eq!(looks_like_tls(&[0x16, 3, 1, 0, 0]), Some(false), "an empty record");
        assert_eq!(looks_like_tls(&[0x16, 4]), Some(false));
        for text in [&b"r"[..], b"ruok", &[0, 0, 0, 45], &[0xff; 8], &[0x5f, 0x24]] {
            assert_eq!(looks_like_tls(text), Some(false), "{text:?}");
        }
    }

    #[test]
    fn part_of_a_header_needs_more_bytes() {
        for part in [&[][..], &[0x16], &[0x16, 3], &[0x16, 3, 1, 0]] {
            assert_eq!(looks_like_tls(part), None, "{part:?}");
        }
    }
}

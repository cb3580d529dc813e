//! The certificate authority of the corpus, made by `fuzz/certificates.sh`.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;

/// The authority's certificate.
pub(crate) const AUTHORITY: &[u8] = include_bytes!("../testdata/authority.der");
/// An authority with the same name, whose key has signed nothing else and was discarded.
pub(crate) const NAMESAKE: &[u8] = include_bytes!("../testdata/namesake.der");
/// A time in the year 2065, when everything in the corpus is valid.
pub(crate) const NOW: Duration = Duration::from_secs(3_000_000_000);

/// The key of the authority, which most intermediate authorities share.
static KEY: LazyLock<Ed25519KeyPair> = LazyLock::new(|| {
    Ed25519KeyPair::from_pkcs8_maybe_unchecked(include_bytes!("../testdata/key.der")).expect("the file has a key")
});

/// Repairs the Ed25519 signatures in `bytes`. Otherwise no mutated input would get past the check of its signature.
pub(crate) fn sign_again(bytes: &[u8]) -> Vec<u8> {
    /// The bytes between signed content and its signature: the algorithm, and the head of a bit string.
    const BETWEEN: &[u8] = &[0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 65, 0];
    let mut signed = bytes.to_vec();
    let mut done = BTreeSet::new();
    for start in 0..bytes.len() {
        let length = match bytes[start..] {
            [0x30, 0x82, high, low, ..] => 4 + usize::from(u16::from_be_bytes([high, low])),
            [0x30, 0x81, length, ..] => 3 + usize::from(length),
            [0x30, length @ ..=0x7f, ..] => 2 + usize::from(length),
            _ => continue,
        };
        let (end, at) = (start + length, start + length + BETWEEN.len());
        // The last field of the content ends at the same place, and must not be taken for the content.
        if signed.get(end..at) == Some(BETWEEN)
            && let Some(signature) = signed.get_mut(at..at + 64)
            && done.insert(end)
        {
            signature.copy_from_slice(KEY.sign(&bytes[start..end]).as_ref());
        }
    }
    signed
}

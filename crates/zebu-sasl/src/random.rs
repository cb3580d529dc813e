//! Creates random nonces and keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::SaslError;

/// Number of random bytes in a nonce. This is a multiple of 3, so the Base64 text needs no padding.
const NONCE_BYTES: usize = 30;

/// Returns a random Base64 string for use as a nonce. It contains no characters that a SASL mechanism would have to
/// escape.
pub(crate) fn nonce() -> Result<String, SaslError> {
    Ok(STANDARD.encode(key::<NONCE_BYTES>()?))
}

/// Returns random bytes.
pub(crate) fn key<const N: usize>() -> Result<[u8; N], SaslError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| SaslError::NoRandom)?;
    Ok(bytes)
}

//! Fuzz target for the validation of a peer's certificates, above all by the fallback validator.

use std::time::SystemTime;

use zebu_tls::fuzzing::{accepts_chain, split};
use zebu_tls::{Validity, is_issued_for};

use crate::authority::{AUTHORITY, NAMESAKE, NOW, sign_again};

/// The input is an ASN.1 sequence of certificates, beginning with the peer's. An accepted certificate must be valid now,
/// and must be refused if the trusted authority has another key.
pub fn run(bytes: &[u8]) {
    is_accepted(bytes);
}

fn is_accepted(bytes: &[u8]) -> bool {
    let signed = sign_again(bytes);
    let chain = split(&signed);
    // A certificate that is itself in the trust store is accepted without any check.
    let Some((peer, intermediates)) = chain.split_first().filter(|(peer, _)| peer.as_ref() != NAMESAKE) else {
        return false;
    };
    assert_eq!(is_issued_for(peer, "a.corp.test"), is_issued_for(peer, "A.corp.test."));
    assert!(!accepts_chain(peer, intermediates, NAMESAKE, NOW));
    let is_accepted = accepts_chain(peer, intermediates, AUTHORITY, NOW);
    if is_accepted && let Ok(validity) = Validity::of(peer) {
        assert!((validity.not_before..=validity.not_after).contains(&(SystemTime::UNIX_EPOCH + NOW)));
    }
    is_accepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_certificates_get_past_their_signatures_to_the_constraints() {
        let mut chain = include_bytes!("../../corpus/certificate_chain/version-1-below-constraints").to_vec();
        let at = chain.windows(6).position(|window| window == b"a.corp").unwrap();
        chain[at] = b'b';
        assert!(is_accepted(&chain));
        chain[at + 2] = b'x';
        assert!(!is_accepted(&chain));
    }
}

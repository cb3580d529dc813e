//! Fuzz target for the responses of OCSP responders.

use zebu_tls::fuzzing::accepts_response;

use crate::authority::{AUTHORITY, NAMESAKE, NOW, sign_again};

/// The certificate that the responses are about, and its issuer.
const ASKED: [&[u8]; 2] = [include_bytes!("../testdata/asked.der"), AUTHORITY];
/// Serial number of that certificate.
const SERIAL: &[u8] = b"serial";

/// An accepted response must name the certificate, and must be refused if the authority has another key.
pub fn run(bytes: &[u8]) {
    is_accepted(bytes);
}

fn is_accepted(bytes: &[u8]) -> bool {
    let signed = sign_again(bytes);
    assert!(!accepts_response(&signed, ASKED, NAMESAKE, NOW));
    let is_accepted = accepts_response(&signed, ASKED, AUTHORITY, NOW);
    assert!(!is_accepted || signed.windows(SERIAL.len()).any(|window| window == SERIAL));
    is_accepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_responses_get_past_their_signatures() {
        let mut response = include_bytes!("../../corpus/ocsp_response/good-by-authority").to_vec();
        let at = response.windows(9).position(|window| window == b"authority").unwrap();
        response[at] = b'A';
        assert!(!accepts_response(&response, ASKED, AUTHORITY, NOW));
        assert!(is_accepted(&response));
        assert!(is_accepted(include_bytes!(
            "../../corpus/ocsp_response/good-by-responder"
        )));
    }
}

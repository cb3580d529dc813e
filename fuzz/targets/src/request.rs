//! Fuzz target for requests: the frames that a client sends after the handshake, without their length field.

use zebu_proto::OpCode;
use zebu_proto::client::{Request, RequestHeader, path_in_head};
use zebu_proto::jute::Reader;

/// A decoded header and record must survive a round trip.
pub fn run(frame: &[u8]) {
    let mut reader = Reader::new(frame);
    let Ok(header) = RequestHeader::decode(&mut reader) else {
        assert!(frame.len() < RequestHeader::BYTES);
        return;
    };
    let mut again = Vec::new();
    header.encode(&mut again);
    assert_eq!(again, frame[..RequestHeader::BYTES]);
    if let Some(op) = OpCode::from_i32(header.op) {
        assert_eq!(op.code(), header.op);
        check(op, reader.rest());
        // The server looks at the beginning of a request that is too long.
        let _ = path_in_head(op, reader.rest());
    }
}

fn check(op: OpCode, body: &[u8]) {
    let Ok(request) = Request::decode(op, body) else {
        return;
    };
    assert!(op.is_client_request());
    let again = encode(&request, op);
    let decoded = Request::decode(op, &again);
    assert_eq!(decoded.as_ref(), Ok(&request), "as {op:?}");
    assert_eq!(Request::decode(request.op(), &request.to_vec()).as_ref(), Ok(&request));
}

/// Encodes the record of `request` for operation `op`. A client would choose the form of `setWatches` by its watches,
/// but a server must accept both forms.
pub(crate) fn encode(request: &Request<'_>, op: OpCode) -> Vec<u8> {
    let mut out = Vec::new();
    match request {
        Request::SetWatches(watches) => watches.encode(op, &mut out),
        _ => request.encode(&mut out),
    }
    out
}

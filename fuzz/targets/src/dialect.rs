//! Fuzz target for a connection in one of ClickHouse's dialects: the handshake, and then uncompressed requests.

use zebu_proto::client::RequestFrame;
use zebu_proto::client::dialect::{Block, Dialect, Translator};

/// The translation does not depend on how the bytes are cut, never grows, and each reply gets its request's xid back.
pub fn run(bytes: &[u8]) {
    let Some(dialect) = bytes.get(4..49).and_then(Dialect::of_handshake) else {
        return;
    };
    let stream = bytes.get(49 + dialect.option_bytes()..).unwrap_or_default();
    let translate = |cut: usize| {
        let (mut translator, mut frames) = (Translator::new(dialect), Vec::new());
        let result = stream
            .chunks(cut)
            .try_for_each(|piece| translator.requests(piece, &mut frames));
        (translator, frames, result)
    };
    let (mut translator, frames, result) = translate(usize::MAX);
    assert!(frames.len() <= stream.len());
    // The length prefix of the handshake has no other use here.
    let cut = usize::from(bytes[0]) + 1;
    let (_, in_pieces, result_in_pieces) = translate(cut);
    assert_eq!((&frames, result), (&in_pieces, result_in_pieces));

    let response = [0, 0, 0, 4, 0, 0, 0, 0];
    assert_eq!(answer(&mut translator, &response, cut)[4..], bytes[4..8]);
    // A request frame serves as its own reply. Translated back, it must be what the client has sent.
    let mut unseen = stream;
    for frame in RequestFrame::all(&frames).filter(|frame| frame.op != zebu_proto::OpCode::Ping.code()) {
        let mut echo = answer(&mut translator, frame.whole, cut);
        if dialect.is_compressed() {
            echo = unpack(&echo);
        }
        let at = unseen.windows(echo.len()).position(|sent| sent == echo);
        unseen = &unseen[at.expect("the client has sent these bytes") + echo.len()..];
    }
}

fn answer(translator: &mut Translator, frame: &[u8], cut: usize) -> Vec<u8> {
    let mut out = Vec::new();
    for mut piece in frame.chunks(cut) {
        while !piece.is_empty() {
            piece = &piece[translator.replies(piece, &mut out)..];
        }
    }
    out
}

fn unpack(mut blocks: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    while !blocks.is_empty() {
        let block = Block::first(blocks)
            .ok()
            .flatten()
            .expect("the server's blocks are complete");
        block.unpack(&mut plain).expect("the server's blocks are valid");
        blocks = &blocks[block.wire_bytes()..];
    }
    plain
}

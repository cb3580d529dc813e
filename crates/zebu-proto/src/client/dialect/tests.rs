//! The captured bytes are from ClickHouse 26.11.

use alloc::vec;
use alloc::vec::Vec;

use super::*;

const AFTER_OPTIONS: &str = "0000000000000000000075300000000000000000000000100000000000000000000000000000000001";
const GET_FLAGS: &str = "000000220000000100000004000000152f6b65657065722f666561747572655f666c61677300";
const AUTH: &str = "0000001dfffffffc00000064000000000000000664696765737400000003613a62";
const TRACE: &[u8] = b"\x015c9e4a1b-0000-4000-8000-00000000abcd\n123\na=b\\nc\\\\\n1\n";

fn hex(text: &str) -> Vec<u8> {
    hex::decode(text).unwrap()
}

fn recognized(version_and_options: &str) -> Option<Dialect> {
    Dialect::of_handshake(&[hex(version_and_options), hex(AFTER_OPTIONS)].concat()[..45])
}

fn translator(version_and_options: &str) -> Translator {
    Translator::new(recognized(version_and_options).unwrap())
}

fn blocks(mut bytes: &[u8]) -> Result<Vec<Vec<u8>>, DialectError> {
    let mut all = Vec::new();
    while let Some(block) = Block::first(bytes)? {
        block.unpack(all.push_mut(Vec::new()))?;
        bytes = &bytes[block.wire_bytes()..];
    }
    assert!(bytes.is_empty());
    Ok(all)
}

fn requests(translator: &mut Translator, bytes: &[u8], cut: usize) -> Result<Vec<u8>, DialectError> {
    let mut out = Vec::new();
    bytes
        .chunks(cut)
        .try_for_each(|piece| translator.requests(piece, &mut out))?;
    Ok(out)
}

fn replies(translator: &mut Translator, bytes: &[u8], cut: usize) -> Vec<u8> {
    let mut out = Vec::new();
    for mut piece in bytes.chunks(cut) {
        while !piece.is_empty() {
            let before = out.len();
            piece = &piece[translator.replies(piece, &mut out)..];
            assert!(out.len() - before < 80 << 10);
        }
    }
    out
}

fn frame(xid: &[u8], rest: &[u8]) -> Vec<u8> {
    let len = u32::try_from(xid.len() + rest.len()).unwrap();
    [&len.to_be_bytes(), xid, rest].concat()
}

fn response(version: i32) -> Vec<u8> {
    frame(&version.to_be_bytes(), &[7; 33])
}

#[test]
fn handshakes_of_clickhouse_are_recognized_and_others_are_not() {
    let found = |start| recognized(start).map(|d| (d.option_bytes(), d.has_long_xids, d.is_compressed));
    assert_eq!(found("0000000a"), Some((0, false, true)));
    assert_eq!(found("0000000b00"), Some((1, true, false)));
    assert_eq!(found("0000000b01"), Some((1, true, true)));
    assert_eq!(found("0000000c0100"), Some((2, true, false)));
    assert_eq!(found("0000000c0001"), Some((2, false, true)));
    // The last two have the number of a dialect, but ZooKeeper's fields.
    for other in ["00000000", "0000000d", "0000002a", "0000000b", "0000000c"] {
        assert_eq!(found(other), None, "{other}");
    }
}

#[test]
fn captured_requests_become_ordinary_frames_however_they_are_cut() {
    let compressed = "5b331ad82102b38940e312b355256dd8823100000026000000f017000000220000000100000004000000152f6b6565706572\
        2f666561747572655f666c61677300";
    let long = "00000026000000000000000100000004000000152f6b65657065722f666561747572655f666c61677300";
    let traced = "000000220000000100000004000000152f6b65657065722f666561747572655f666c6167730000";
    let all = "a40337fcfea6a3c36d98adc4e79319c2822b000000260000005200000021ff010062fc00000064000100f000066469676573740000\
        0003613a6200";
    for (start, plain, expected) in [
        ("0000000a", blocks(&hex(compressed)).unwrap().concat(), GET_FLAGS),
        ("0000000b00", hex(long), GET_FLAGS),
        ("0000000c0000", hex(traced), GET_FLAGS),
        ("0000000c0101", blocks(&hex(all)).unwrap().concat(), AUTH),
    ] {
        for cut in 1..=2 * plain.len() {
            let found = requests(&mut translator(start), &plain.repeat(2), cut);
            assert_eq!(found, Ok(hex(expected).repeat(2)), "{start} {cut}");
        }
    }
}

#[test]
fn trace_context_is_left_out_and_a_wrong_one_is_refused() {
    let after = |trace: &[u8], cut| {
        let bytes = [&hex(GET_FLAGS), trace, &hex(AUTH)].concat();
        requests(&mut translator("0000000c0000"), &bytes, cut)
    };
    for cut in 1..60 {
        assert_eq!(after(TRACE, cut), Ok([hex(GET_FLAGS), hex(AUTH)].concat()));
    }
    let endless = [&b"\x01ab\n1\n"[..], &vec![b'x'; 1 << 20]].concat();
    for wrong in [&b"\x02"[..], b"\x01", b"\x01ab\nab\n\n1\n", b"\x01ab\n1\n\n", &endless] {
        assert_eq!(after(wrong, 100), Err(DialectError::TraceContext));
    }
}

#[test]
fn length_without_room_for_a_header_is_refused() {
    for (start, len) in [
        ("0000000a", 7),
        ("0000000b00", 11),
        ("0000000b00", -1),
        ("0000000b00", i32::MIN),
    ] {
        let bytes = [&len.to_be_bytes()[..], &[0; 12]].concat();
        assert_eq!(
            requests(&mut translator(start), &bytes, 5),
            Err(DialectError::Length(len))
        );
    }
}

#[test]
fn replies_get_the_xids_of_their_requests_also_beyond_32_bits() {
    let xids = [
        5,
        (1 << 31) + 5,
        1 << 31,
        (1 << 32) - 1,
        (1 << 32) - 2,
        -4,
        i64::MIN,
        i64::MAX,
    ];
    let asked = xids.map(|xid| frame(&xid.to_be_bytes(), &[0, 0, 0, 9])).concat();
    for cut in 1..30 {
        let mut translator = translator("0000000b00");
        let seen = requests(&mut translator, &asked, cut).unwrap();
        let short: Vec<i32> = seen
            .chunks(12)
            .map(|frame| i32::from_be_bytes(field(frame, 4)))
            .collect();
        assert_eq!(short, [5, 5, 0, i32::MAX, i32::MAX - 1, -4, 0, i32::MAX]);
        let (mut sent, mut expected) = (response(0), response(11));
        // One reply overtakes, and an event and a ping lie between all of them.
        for index in [4, 0, 1, 2, 3, 5, 6, 7] {
            for (short, long) in [(short[index], xids[index]), (-1, -1), (-2, -2)] {
                sent.extend(frame(&short.to_be_bytes(), &[3; 12]));
                expected.extend(frame(&long.to_be_bytes(), &[3; 12]));
            }
        }
        assert_eq!(replies(&mut translator, &sent, cut), expected);
    }
}

#[test]
fn only_requests_without_a_reply_add_up() {
    let mut translator = translator("0000000b00");
    let [ping, sync] = [11, 9].map(|op| frame(&[1; 8], &[0, 0, 0, op]));
    let sync = sync.repeat(xids::UNANSWERED_MAX);
    assert!(requests(&mut translator, &[sync.clone(), ping].concat(), 1 << 16).is_ok());
    assert_eq!(
        requests(&mut translator, &sync[..16], 16),
        Err(DialectError::Unanswered)
    );
}

#[test]
fn each_compressed_reply_ends_a_block() {
    let noise = |len: u32| Vec::from_iter((0..len).map(|n| n.wrapping_pow(3).to_le_bytes()[2]));
    let frames = [12, 12, 100_000, 12, 32 << 10, 12].map(|len| frame(&[0, 0, 0, 1], &noise(len)));
    for cut in [7, 1000, usize::MAX] {
        let sent = replies(
            &mut translator("0000000a"),
            &[response(0), frames.concat()].concat(),
            cut,
        );
        let mut blocks = blocks(sent.strip_prefix(&response(10)[..]).unwrap())
            .unwrap()
            .into_iter();
        for frame in &frames {
            let mut found = Vec::new();
            while found.len() < frame.len() {
                found.extend(blocks.next().unwrap());
            }
            assert!(found == *frame);
        }
        assert_eq!(blocks.next(), None);
    }
}

#[test]
fn bounds_of_a_block_are_checked_before_its_content_arrives() {
    let first = |packed: usize, plain: usize| {
        let sizes = [packed, plain].map(|size| u32::try_from(size).unwrap().to_le_bytes());
        Block::first(&[&[0; 16][..], &[0x82], &sizes.concat()].concat()).map(|block| block.is_some())
    };
    let (packed_max, plain_max) = (Block::WIRE_BYTES_MAX - 16, Block::PLAIN_BYTES_MAX);
    assert_eq!([first(packed_max, plain_max), first(10, 255)], [Ok(false); 2]);
    for (packed, plain) in [
        (packed_max + 1, 1),
        (packed_max, plain_max + 1),
        (9, 0),
        (0, 0),
        (10, 256),
    ] {
        assert_eq!(first(packed, plain), Err(DialectError::BlockSize { packed, plain }));
    }
}

#[test]
fn largest_blocks_fit_the_bounds() {
    let mut state = 1_u64;
    let random = core::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    });
    for plain in [
        random.take(Block::PLAIN_BYTES_MAX).collect(),
        vec![0; Block::PLAIN_BYTES_MAX],
        vec![],
    ] {
        let mut packed = Vec::new();
        Block::pack(&plain, &mut packed);
        assert!(blocks(&packed) == Ok(vec![plain]));
    }
}

#[test]
fn damaged_block_is_refused() {
    let mut block = Vec::new();
    Block::pack(&hex(AUTH), &mut block);
    let changed = |at: usize, has_checksum: bool| {
        let mut block = block.clone();
        block[at] ^= 1;
        if has_checksum {
            let sum = cityhash_rs::cityhash_102_128(&block[16..]).rotate_left(64);
            block[..16].copy_from_slice(&sum.to_le_bytes());
        }
        blocks(&block).unwrap_err()
    };
    assert_eq!(changed(16, true), DialectError::Method(0x83));
    assert_eq!([changed(0, false), changed(30, false)], [DialectError::Checksum; 2]);
    assert_eq!([changed(21, true), changed(25, true)], [DialectError::Content; 2]);
}

//! Fuzz target for the compressed blocks of ClickHouse's dialects.

use zebu_proto::client::dialect::Block;

/// A block has the announced content or none, and any content survives a round trip.
pub fn run(bytes: &[u8]) {
    unpack(bytes);
    // With the right checksum, mutations reach the decoder of LZ4.
    if let Ok(Some(block)) = Block::first(bytes) {
        let summed = &bytes[16..block.wire_bytes()];
        let sum = cityhash_rs::cityhash_102_128(summed).rotate_left(64);
        unpack(&[&sum.to_le_bytes(), summed].concat());
    }
    let (plain, mut packed) = (&bytes[..bytes.len().min(Block::PLAIN_BYTES_MAX)], Vec::new());
    Block::pack(plain, &mut packed);
    assert_eq!(unpack(&packed).as_deref(), Some(plain));
}

fn unpack(bytes: &[u8]) -> Option<Vec<u8>> {
    let block = Block::first(bytes).ok()??;
    assert!(block.wire_bytes() <= Block::WIRE_BYTES_MAX && block.plain_bytes() <= Block::PLAIN_BYTES_MAX);
    let mut plain = Vec::new();
    let result = block.unpack(&mut plain);
    assert_eq!(plain.len(), if result.is_ok() { block.plain_bytes() } else { 0 });
    result.ok().map(|()| plain)
}

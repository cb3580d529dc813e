//! Creates requests with ClickHouse Keeper's extensions, for the paths of the other requests.

use zebu_proto::client::keeper::{FEATURE_FLAGS, KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{ListDetail, ListFilter, MultiOp, MultiRequest, ReadKind, ReadRequest, Request};
use zebu_proto::jute::Reader;
use zebu_proto::{OpCode, Stat};

use super::driver::{Driver, SentAs};
use super::requests::{VERSIONS, create, is_set, path, write_element};
use crate::cursor::Cursor;

/// Sends several requests without waiting for replies.
pub(super) fn batch(driver: &mut Driver, cursor: &mut Cursor<'_>) {
    let conn = cursor.byte().into();
    let frames: Vec<_> = (0..=cursor.below(4)).map(|_| frame(cursor)).collect();
    driver.send(conn, &frames, cursor.choose(&[SentAs::Batch, SentAs::ReadsAtOnce]));
}

fn frame(cursor: &mut Cursor<'_>) -> (i32, Vec<u8>) {
    let several = |element: fn(&mut Cursor<'_>) -> MultiOp<'static>, cursor: &mut Cursor<'_>| MultiRequest {
        ops: (0..cursor.below(6)).map(|_| element(cursor)).collect(),
    };
    let request = match cursor.below(8) {
        0 => {
            let len = cursor.below(90);
            return (500 + i32::from(cursor.byte() % 10), cursor.bytes(len).to_vec());
        }
        1 => Request::MultiRead(several(read, cursor)),
        2 | 3 => Request::Multi(several(write, cursor)),
        choice => {
            let (op, mut body) = (if choice == 4 { read(cursor) } else { write(cursor) }, Vec::new());
            op.encode_body(&mut body);
            return (op.op().code(), body);
        }
    };
    (request.op().code(), request.to_vec())
}

fn write(cursor: &mut Cursor<'_>) -> MultiOp<'static> {
    let (path, version) = (path(cursor), cursor.choose(&VERSIONS));
    let kind = match cursor.below(8) {
        0 => return write_element(path, cursor),
        1 => KeeperWriteKind::CheckNotExists { version },
        2 => KeeperWriteKind::TryRemove { version },
        3 => KeeperWriteKind::RemoveRecursive {
            nodes_max: cursor.choose(&[u32::MAX, 0, 1, 2, 100]),
        },
        4 => {
            let any = Stat::decode(&mut Reader::new(&[0xff; Stat::BYTES])).unwrap_or_default();
            let stat = Stat {
                num_children: cursor.choose(&VERSIONS),
                ..any
            }
            .into();
            KeeperWriteKind::CheckStat { version, stat }
        }
        _ => return MultiOp::Create(create(OpCode::CreateIfNotExists, path, cursor)),
    };
    MultiOp::Keeper(KeeperWrite { path, kind })
}

fn read(cursor: &mut Cursor<'_>) -> MultiOp<'static> {
    let filter = cursor.choose(&[ListFilter::All, ListFilter::Persistent, ListFilter::Ephemeral]);
    let (with_stat, with_data, watch) = (is_set(cursor), is_set(cursor), is_set(cursor));
    let nodes_max = cursor.choose(&[u32::MAX, 0, 1, 3]);
    let kind = cursor.choose(&[
        ReadKind::Exists,
        ReadKind::GetData,
        ReadKind::GetChildren,
        ReadKind::GetChildren2,
        ReadKind::FilteredList(filter),
        ReadKind::ListWithStatAndData(ListDetail {
            filter,
            with_stat,
            with_data,
        }),
        ReadKind::ListRecursive { nodes_max },
    ]);
    let path = if cursor.below(8) == 7 {
        FEATURE_FLAGS.into()
    } else {
        path(cursor)
    };
    MultiOp::Read(ReadRequest { path, watch, kind })
}

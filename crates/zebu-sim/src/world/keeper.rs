//! Clients that use ClickHouse Keeper's extensions as its client does: each connection reads the flags once, and relies
//! on them from then on.

use zebu_proto::client::keeper::{FEATURE_FLAGS, Feature, Features, KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{
    CreateRequest, ListDetail, ListFilter, MultiOp, MultiRequest, ReadKind, ReadRequest, ReplyHeader,
    Request as Record, response,
};
use zebu_proto::{CreateMode, ErrorCode, OpCode, Stat};

use super::requests::{Request, What, create};
use super::*;
use crate::checker::keeper::{EPHEMERAL, PLAYGROUND};

/// The paths below [`PLAYGROUND`], parents first. There are few, so that requests in flight often concern the same ones.
const PATHS: [&str; 8] = ["", "/a", "/b", "/e", "/a/a", "/a/b", "/a/e", "/a/a/a"];

/// A request whose reply the model checks.
pub(super) enum Modelled {
    Flags,
    Request(OpCode, Vec<u8>),
}

impl World {
    pub(super) fn ask_for_flags(&mut self, number: usize) {
        let record = Record::GetData {
            path: FEATURE_FLAGS.into(),
            watch: false,
        };
        self.ask(
            number,
            vec![Request {
                modelled: Some(Modelled::Flags),
                ..Request::new(What::Other, &record)
            }],
        );
    }

    /// Returns a request with the extensions in `features`, if there are any.
    pub(super) fn keeper_request(&mut self, features: Features) -> Option<Request> {
        let data = self.random.next().to_be_bytes();
        let count = self.random.between(1, 4);
        let is_alone = count == 1;
        let (what, record) = if features.has(Feature::RemoveRecursive) && !self.random.once_in(3) {
            let mut ops: Vec<_> = (0..count).map(|_| self.keeper_write(&data)).collect();
            if !is_alone && self.random.once_in(2) {
                // Builds a part of the tree, before or between the other operations.
                let (at, end) = (self.index_below(ops.len()), self.index_below(PATHS.len()));
                ops.splice(
                    at..at,
                    PATHS[..=end]
                        .iter()
                        .map(|path| creation(OpCode::CreateIfNotExists, path, &data)),
                );
            }
            let has_data = ops.iter().any(|op| op.op().is_create());
            let record = match ops.as_slice() {
                [MultiOp::Create(create)] => Record::Create(create.clone()),
                [MultiOp::Keeper(write)] => Record::KeeperWrite(write.clone()),
                _ => Record::Multi(MultiRequest { ops }),
            };
            (What::write(has_data.then_some(&data), false), record)
        } else if features.has(Feature::MultiRead) {
            let reads: Vec<_> = (0..count).map(|_| self.keeper_read()).collect();
            let record = match reads.as_slice() {
                [read] if read.kind.op().is_keeper() => Record::KeeperRead(read.clone()),
                _ => Record::MultiRead(MultiRequest {
                    ops: reads.into_iter().map(MultiOp::Read).collect(),
                }),
            };
            (What::Other, record)
        } else {
            return None;
        };
        let modelled = Some(Modelled::Request(record.op(), record.to_vec()));
        Some(Request {
            modelled,
            ..Request::new(what, &record)
        })
    }

    fn index_below(&mut self, end: usize) -> usize {
        usize::try_from(self.random.below(end as u64)).unwrap_or(0)
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        crate::swarm::one_of(&mut self.random, choices)
    }

    fn keeper_write<'a>(&mut self, data: &'a [u8]) -> MultiOp<'a> {
        let (below, version) = (self.one_of(&PATHS), self.one_of(&[-1, -1, 0, 1]));
        let path = format!("{PLAYGROUND}{below}").into();
        let kind = match self.random.below(12) {
            0 => return MultiOp::Delete { path, version: -1 },
            1 => return creation(OpCode::Create, below, data),
            2..5 => return creation(OpCode::CreateIfNotExists, below, data),
            5 => KeeperWriteKind::CheckNotExists { version },
            6 => {
                let any = Stat::decode(&mut zebu_proto::jute::Reader::new(&[0xff; Stat::BYTES])).unwrap_or_default();
                let stat = Stat {
                    num_children: self.one_of(&[0, 0, 1, 3]),
                    ..any
                }
                .into();
                KeeperWriteKind::CheckStat { version, stat }
            }
            7 | 8 => KeeperWriteKind::TryRemove { version },
            _ => KeeperWriteKind::RemoveRecursive {
                nodes_max: self.one_of(&[1, 3, 100, 100]),
            },
        };
        MultiOp::Keeper(KeeperWrite { path, kind })
    }

    fn keeper_read(&mut self) -> ReadRequest<'static> {
        let filter = self.one_of(&[ListFilter::All, ListFilter::Persistent, ListFilter::Ephemeral]);
        let (with_stat, with_data) = (self.random.once_in(2), self.random.once_in(2));
        let nodes_max = self.one_of(&[0, 2, 4, 100]);
        let kind = self.one_of(&[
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
        // The checks of events know only watches on data.
        let watch = matches!(kind, ReadKind::Exists | ReadKind::GetData) && self.random.once_in(2);
        let path = format!("{PLAYGROUND}{}", self.one_of(&PATHS)).into();
        ReadRequest { path, watch, kind }
    }

    /// Checks a reply against the model. Returns the paths on which the request has set a watch.
    pub(super) fn judge_by_model(
        &mut self,
        number: usize,
        modelled: &Modelled,
        header: ReplyHeader,
        body: &[u8],
    ) -> Result<Vec<String>, String> {
        let Modelled::Request(op, record) = modelled else {
            let flags = response::data(body).ok().and_then(|(data, _)| data);
            self.clients[number].features = Features::from_bytes(&flags.unwrap_or_default());
            return Ok(Vec::new());
        };
        let (ops, is_multi) = match Record::decode(*op, record).map_err(|error| error.to_string())? {
            Record::Create(create) => (vec![MultiOp::Create(create)], false),
            Record::KeeperWrite(write) => (vec![MultiOp::Keeper(write)], false),
            Record::KeeperRead(read) => (vec![MultiOp::Read(read)], false),
            Record::Multi(multi) | Record::MultiRead(multi) => (multi.ops, true),
            other => unreachable!("{other:?} is not modelled"),
        };
        // The ordinary checks of writes judge these refusals.
        if op.is_write()
            && [ErrorCode::SessionExpired, ErrorCode::NotReadOnly]
                .map(ErrorCode::code)
                .contains(&header.err)
        {
            return Ok(Vec::new());
        }
        self.report.keeper_replies += 1;
        if op.is_write() {
            self.report.subtrees_removed += self.checker.keeper_write_answered(&ops, is_multi, header, body)?;
            return Ok(Vec::new());
        }
        let reads = ops.into_iter().filter_map(|op| match op {
            MultiOp::Read(read) => Some(read),
            _ => None,
        });
        self.checker
            .keeper_read_answered(&reads.collect::<Vec<_>>(), is_multi, header, body)
    }
}

fn creation<'a>(op: OpCode, below: &str, data: &'a [u8]) -> MultiOp<'a> {
    let mode = if below.ends_with(EPHEMERAL) {
        CreateMode::Ephemeral
    } else {
        CreateMode::Persistent
    };
    let path = format!("{PLAYGROUND}{below}").into();
    MultiOp::Create(CreateRequest {
        op,
        path,
        ..create("", mode, data)
    })
}

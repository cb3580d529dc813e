//! Searches the log files for the changes of one path, newest file first.
//!
//! A file can only be read forwards, so the search keeps the newest changes in it that fit the page. Every search begins at
//! the present and ends at the first gap, whichever page is asked for. What lies before a gap may never have been committed,
//! and the gap may hide a change of the ACL.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use zebu_proto::txn::{TxnHeader, TxnRecord};
use zebu_proto::{AclList, Owner, Value, Zxid};
use zebu_recovery::past::{ChangeKind, Found, LogReader, for_each_change};
use zebu_store::{Disk, LogFile, SnapshotFile, StoreError};

use crate::ops::console::nodes::DATA_BYTES_MAX;
use crate::state::gate::Reach;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::console::versions";

const ENTRIES_MAX: usize = 50;
/// A search ends if nobody has asked for it for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(3);
/// How often a search that waits looks whether it is still wanted.
const WAIT: Duration = Duration::from_millis(100);
/// A search works for this long, and then rests three times as long. A low priority alone would not do: the work would still
/// use up the CPU quota of a container.
const STEP: Duration = Duration::from_micros(250);
/// Linux lets even a thread of the lowest priority finish its time slice, so a search offers its core this often.
const YIELD_EVERY: Duration = Duration::from_micros(15);
/// On a machine without idle time, each offer costs the search a long wait, so it would never end. It stops offering after a
/// wait of this length.
const STARVED_AFTER: Duration = Duration::from_millis(20);
const REST_MAX: Duration = Duration::from_millis(10);

/// Everything that the result of a search depends on.
#[derive(PartialEq, Eq)]
pub(super) struct Question {
    pub(super) path: String,
    pub(super) before: Zxid,
    pub(super) reach: Reach,
    /// Whether to list only the entries that say which ACL the node got.
    pub(super) only_acls: bool,
    /// Changes when the server replaces its tree, and with it perhaps its history.
    pub(super) generation: u64,
}

/// The last change that one transaction has made to the path. No client has seen its earlier ones.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) header: TxnHeader,
    pub(super) what: What,
}

#[derive(Clone)]
pub(super) enum What {
    Value {
        /// Set if the same transaction has created the node.
        creation: Option<Creation>,
        version: i32,
        bytes: usize,
        /// `None` if the data is longer than the console shows.
        data: Option<Value>,
    },
    Acl(AclList),
    Deleted,
}

#[derive(Clone)]
pub(super) struct Creation {
    pub(super) acl: AclList,
    pub(super) owner: Owner,
}

impl What {
    fn of(kind: ChangeKind<'_>, creation: Option<Creation>) -> Self {
        let value = |version, data: &Value| Self::Value {
            creation,
            version,
            bytes: data.len(),
            data: (data.len() <= DATA_BYTES_MAX).then(|| data.clone()),
        };
        match kind {
            ChangeKind::Created(data, ..) => value(0, data),
            ChangeKind::Data(data, version) => value(version, data),
            ChangeKind::Acl(acl, _) => Self::Acl(acl.clone()),
            ChangeKind::Deleted | ChangeKind::SessionEnded | ChangeKind::Expired => Self::Deleted,
        }
    }

    /// Returns the ACL that the change gives the node.
    fn acl(&self) -> Option<&AclList> {
        match self {
            Self::Value { creation, .. } => creation.as_ref().map(|creation| &creation.acl),
            Self::Acl(acl) => Some(acl),
            Self::Deleted => None,
        }
    }

    fn memory_bytes(&self) -> usize {
        let data = match self {
            Self::Value { data, .. } => data.as_ref().map_or(0, Value::len),
            Self::Acl(_) | Self::Deleted => 0,
        };
        let entries = self.acl().and_then(AclList::entries).unwrap_or_default();
        // An entry takes the most while the answer is built.
        data + entries.iter().map(|entry| 512 + entry.id.id.len()).sum::<usize>()
    }
}

/// Why a page has no older entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Full,
    Created,
    AclChanged,
    Gap,
    Damage,
    OldestLog,
}

#[derive(Clone, Default)]
pub(super) struct Page {
    /// Newest first.
    pub(super) entries: Vec<Entry>,
    /// `None` while the search is running.
    pub(super) end: Option<End>,
    /// The zxid before which the next page begins, if the visitor can see further back.
    pub(super) older: Option<Zxid>,
    /// The page has all changes from this transaction on.
    pub(super) since: Option<TxnHeader>,
    /// How many transactions have been read.
    pub(super) searched: u64,
}

pub(super) struct Search {
    pub(super) question: Question,
    /// The last transaction in the tree when the search began. The log may have later ones, which need not be committed.
    last: Zxid,
    page_bytes_max: usize,
    page: watch::Sender<Page>,
    /// When a visitor last asked. `None` once the search is no longer wanted.
    asked: Mutex<Option<Instant>>,
}

/// A listing of the data directory.
struct Files {
    disk: Arc<dyn Disk>,
    snapshots: Vec<SnapshotFile>,
    logs: Vec<LogFile>,
    record_bytes_max: usize,
}

/// No visitor waits for the search.
struct Abandoned;

impl Search {
    pub(super) fn new(question: Question, last: Zxid, page_bytes_max: usize) -> Self {
        Self {
            question,
            last,
            page_bytes_max,
            page: watch::Sender::default(),
            asked: Mutex::new(Some(Instant::now())),
        }
    }

    pub(super) fn progress(&self) -> watch::Receiver<Page> {
        self.page.subscribe()
    }

    /// Keeps the search going. Returns `false` if it has been given up already.
    pub(super) fn renew(&self) -> bool {
        self.asked
            .lock()
            .as_mut()
            .map(|asked| *asked = Instant::now())
            .is_some()
    }

    pub(super) fn dismiss(&self) {
        *self.asked.lock() = None;
    }

    fn check_wanted(&self) -> Result<(), Abandoned> {
        let mut asked = self.asked.lock();
        asked.take_if(|asked| asked.elapsed() > ABANDONED_AFTER);
        asked.map(drop).ok_or(Abandoned)
    }

    /// Searches, and returns when the result has been fetched or is no longer wanted. Takes `reader` for each file. The
    /// server is held only for moments, so that it can stop and free its data directory.
    pub(super) fn run(&self, server: &Weak<Shared>, reader: &Mutex<()>) {
        // Ignore errors: the search rests in any case.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), 19);
        while self.check_wanted().is_ok() {
            if self.page.borrow().end.is_none() {
                let Some(files) = server.upgrade().map(|shared| self.list(&shared)) else {
                    return;
                };
                let end = files.map_or_else(|error| Ok(Some(damage(&error))), |files| self.search(&files, reader));
                let Ok(end) = end else { return };
                self.page.send_modify(|page| page.end = end);
            }
            thread::sleep(WAIT);
        }
    }

    fn list(&self, shared: &Shared) -> Result<Files, StoreError> {
        let store = &shared.storage.store;
        // The snapshots come first: the log then reaches at least as far.
        let (snapshots, mut logs) = (store.snapshots()?, store.logs()?);
        logs.retain(|file| file.first <= self.last);
        Ok(Files {
            disk: store.disk().clone(),
            snapshots,
            logs,
            record_bytes_max: store.options().record_bytes_max,
        })
    }

    /// Returns `None`, and leaves the page empty, if the log lags behind the tree. That can happen on a follower.
    fn search(&self, files: &Files, reader: &Mutex<()>) -> Result<Option<End>, Abandoned> {
        let is_in_snapshot = |zxid| (files.snapshots.iter()).any(|file| file.has_final_name() && file.zxid >= zxid);
        let mut next = None;
        for (index, file) in files.logs.iter().enumerate().rev() {
            let turn = loop {
                self.check_wanted()?;
                if let Some(turn) = reader.try_lock_for(5 * WAIT) {
                    break turn;
                }
            };
            // The reader also checks how the next file continues this one.
            let pair = &files.logs[index..files.logs.len().min(index + 2)];
            let part = self.read(files, pair, next)?;
            MutexGuard::unlock_fair(turn);
            // The server keeps only the files in the page cache that a restart reads.
            if pair.get(1).is_some_and(|newer| is_in_snapshot(newer.first)) {
                files.disk.evict(&file.path);
            }
            match (part.is_joined, part.end, next) {
                (true, ..) => {}
                (false, Some(End::Damage), _) => return Ok(Some(End::Damage)),
                (false, _, None) if !is_in_snapshot(self.last) => return Ok(None),
                (false, ..) => return Ok(Some(End::Gap)),
            }
            next = part.since.map(|header| header.zxid).or(next);
            if let Some(end) = self.append(part) {
                return Ok(Some(end));
            }
        }
        Ok((next.is_some() || self.last <= Zxid::ZERO || is_in_snapshot(self.last)).then_some(End::OldestLog))
    }

    /// Reads until the transaction `next`, with which the newer files begin. Without one, reads all committed transactions.
    fn read(&self, files: &Files, logs: &[LogFile], next: Option<Zxid>) -> Result<Part<'_>, Abandoned> {
        let reader = LogReader {
            disk: &files.disk,
            snapshots: &files.snapshots,
            record_bytes_max: files.record_bytes_max,
        };
        let (mut part, goal) = (Part::new(self), next.unwrap_or(self.last));
        let (mut began, mut yielded, mut unreported) = (Instant::now(), Duration::ZERO, 0);
        let mut is_starved = false;
        let flow = reader.scan(logs, |found| {
            match found {
                Found::Gap { .. } | Found::PossibleGap => part.begin_again(End::Gap, None),
                Found::Damage(error) => part.begin_again(damage(&error), None),
                Found::Txn(record) => {
                    let zxid = record.header.zxid;
                    if zxid < goal || zxid == goal && next.is_none() {
                        part.add(&record);
                    }
                    if zxid >= goal {
                        part.is_joined = zxid == goal;
                        return ControlFlow::Break(Ok(()));
                    }
                    unreported += 1;
                }
            }
            let worked = began.elapsed();
            if worked >= STEP {
                is_starved |= worked >= STARVED_AFTER;
                self.count(std::mem::take(&mut unreported));
                thread::sleep((3 * worked).min(REST_MAX));
                (began, yielded) = (Instant::now(), Duration::ZERO);
                if let Err(abandoned) = self.check_wanted() {
                    return ControlFlow::Break(Err(abandoned));
                }
            } else if !is_starved && worked >= yielded + YIELD_EVERY {
                thread::yield_now();
                yielded = worked;
            }
            ControlFlow::Continue(())
        });
        self.count(unreported);
        flow.break_value().unwrap_or(Ok(())).map(|()| part)
    }

    fn count(&self, transactions: u64) {
        // Progress alone wakes no request.
        self.page.send_if_modified(|page| {
            page.searched += transactions;
            false
        });
    }

    /// Adds the entries of an older file to the page. Returns why the page ends there, if it does.
    fn append(&self, part: Part<'_>) -> Option<End> {
        self.page.send_modify(|page| {
            page.entries.extend(part.entries.into_iter().rev());
            page.since = part.since.or(page.since);
            let has_older = match part.end {
                Some(End::Full) => true,
                Some(End::Created) => self.question.reach == Reach::Everything,
                _ => false,
            };
            if let Some(oldest) = page.entries.last().filter(|_| has_older) {
                (page.since, page.older) = (Some(oldest.header), Some(oldest.header.zxid));
            }
        });
        part.end
    }
}

fn damage(error: &StoreError) -> End {
    // A purge may have removed the file since it was listed. Real damage is reported by the guard of the files.
    tracing::debug!(target: LOG_TARGET, %error, "the history of a znode ends at a log that cannot be read");
    End::Damage
}

/// What one file adds to a page.
struct Part<'a> {
    question: &'a Question,
    /// Oldest first.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// What the newer files have left of the page.
    entries_max: usize,
    bytes_max: usize,
    /// The first transaction after which nothing hides a change.
    since: Option<TxnHeader>,
    /// Why the page cannot go on in an older file.
    end: Option<End>,
    /// Whether the file leads to the transaction with which the newer ones begin.
    is_joined: bool,
}

impl<'a> Part<'a> {
    fn new(search: &'a Search) -> Self {
        let page = search.page.borrow();
        let taken: usize = page.entries.iter().map(|entry| entry.what.memory_bytes()).sum();
        Self {
            question: &search.question,
            entries: VecDeque::new(),
            bytes: 0,
            entries_max: ENTRIES_MAX - page.entries.len(),
            bytes_max: search.page_bytes_max.saturating_sub(taken),
            since: None,
            end: None,
            is_joined: false,
        }
    }

    /// Drops everything older, which this page must not show.
    fn begin_again(&mut self, end: End, since: Option<TxnHeader>) {
        self.entries.clear();
        (self.bytes, self.end, self.since) = (0, Some(end), since);
    }

    fn add(&mut self, record: &TxnRecord) {
        let (
            header,
            Question {
                path, before, reach, ..
            },
        ) = (record.header, self.question);
        self.since.get_or_insert(header);
        let (mut last, mut creation) = (None, None);
        let _ = for_each_change(&header, &record.txn, &mut |change| {
            if change.path == path {
                if let ChangeKind::Created(_, acl, owner) = change.kind {
                    creation = Some(Creation {
                        acl: acl.clone(),
                        owner,
                    });
                }
                last = Some(What::of(change.kind, creation.clone()));
            }
            ControlFlow::<()>::Continue(())
        });
        let Some(what) = last else { return };
        let (is_on_page, is_created) = (header.zxid < *before, creation.is_some());
        // What limits a reader also counts if it is newer than the page.
        match *reach {
            Reach::UnderAcl { czxid, .. } if header.zxid < czxid => return self.begin_again(End::Created, None),
            Reach::UnderAcl { .. } if matches!(what, What::Acl(_)) => {
                return self.begin_again(End::AclChanged, Some(header));
            }
            Reach::UnderAcl { .. } if is_created => self.begin_again(End::Created, Some(header)),
            Reach::Everything if is_created && is_on_page => self.begin_again(End::Created, Some(header)),
            Reach::UnderAcl { .. } | Reach::Everything => {}
        }
        if is_on_page && (!self.question.only_acls || what.acl().is_some()) {
            self.push(Entry { header, what });
        }
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry.what.memory_bytes();
        self.entries.push_back(entry);
        // A page needs one entry, however large.
        let entries_min = usize::from(self.entries_max == ENTRIES_MAX);
        while self.entries.len() > self.entries_max || self.bytes > self.bytes_max && self.entries.len() > entries_min {
            self.bytes -= self.entries.pop_front().map_or(0, |oldest| oldest.what.memory_bytes());
            self.end = Some(End::Full);
        }
    }
}

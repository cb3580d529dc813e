//! Four-letter words: short text commands for monitoring.
//!
//! A client sends one of 18 four-letter words as the first four bytes of a connection. The server replies with text and
//! closes the connection.
//!
//! No command delays other clients. Most commands read only a few numbers and are answered immediately. The others are
//! slow, because their replies grow with the number of connections, sessions, watches or files. These replies are
//! built on separate threads: at most one for commands that read files, and one for commands that produce long lists.
//! The threads hold each lock only briefly. A long reply is therefore not a consistent snapshot: changes made in the
//! meantime may be missing.
//!
//! Source: `org.apache.zookeeper.server.command`. Differences from the replies of Java ZooKeeper 3.9:
//!
//! * dates are in UTC; Java uses the time zone of the machine;
//! * lists are sorted (connections by age, sessions by id, paths by name); Java uses the order of its hash tables;
//! * control characters and line breaks in paths are escaped;
//! * under the default whitelist, a stranger from another machine gets no clients and no names of znodes;
//! * `dump` lists connections on a port with TLS too; Java lists them only on a port without TLS;
//! * `mntr` reports 0 for stages that zebu does not have (`metrics::table`);
//! * `envi` shows `<NA>` for properties of a JVM, and reports the memory of the process and the machine.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zebu_config::FourLetterWords;
use zebu_node::{Close, Connection as _};
use zebu_proto::client::keeper::API_VERSION_TEXT;
use zebu_proto::jute::Write as _;

use self::listing::{Order, Part};
use crate::connection::conn::{Conn, ConnHandle};
use crate::connection::outbox::Flushed;
use crate::ops::metrics::{self, conditions};
use crate::state::gate::{self, Origin};
use crate::state::shared::{ServerRole, Shared};

pub(crate) mod connections;
pub(crate) mod dump;
pub(crate) mod environment;
pub(crate) mod files;
pub(crate) mod keeper;
pub(crate) mod listing;
pub(crate) mod overview;
mod roles;
mod watches;

pub(crate) use environment::host_name;

const LOG_TARGET: &str = "zebu_server::words";

/// A four-letter word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Word {
    Conf,
    Cons,
    Crst,
    Dirs,
    Dump,
    Envi,
    Gtmk,
    Hash,
    Isro,
    Mntr,
    Ruok,
    Srst,
    Srvr,
    Stat,
    /// Sets the trace mask to the number that the client sends after `stmk`.
    Stmk(i64),
    Wchc,
    Wchp,
    Wchs,
    /// One of ClickHouse Keeper's words, which exist only with `keeper.enable`.
    Keeper(keeper::Word),
    /// The bytes telnet sends when the user presses Ctrl-C.
    TelnetClose,
}

impl Word {
    /// Returns the four-letter word that these bytes spell.
    pub(crate) const fn from_bytes(bytes: [u8; 4]) -> Option<Self> {
        Some(match &bytes {
            b"conf" => Self::Conf,
            b"cons" => Self::Cons,
            b"crst" => Self::Crst,
            b"dirs" => Self::Dirs,
            b"dump" => Self::Dump,
            b"envi" => Self::Envi,
            b"gtmk" => Self::Gtmk,
            b"hash" => Self::Hash,
            b"isro" => Self::Isro,
            b"mntr" => Self::Mntr,
            b"ruok" => Self::Ruok,
            b"srst" => Self::Srst,
            b"srvr" => Self::Srvr,
            b"stat" => Self::Stat,
            b"stmk" => Self::Stmk(0),
            b"wchc" => Self::Wchc,
            b"wchp" => Self::Wchp,
            b"wchs" => Self::Wchs,
            b"\xff\xf4\xff\xfd" => Self::TelnetClose,
            _ => return None,
        })
    }

    /// Returns the name that Java ZooKeeper uses for this four-letter word.
    const fn name(self) -> &'static str {
        match self {
            Self::Conf => "conf",
            Self::Cons => "cons",
            Self::Crst => "crst",
            Self::Dirs => "dirs",
            Self::Dump => "dump",
            Self::Envi => "envi",
            Self::Gtmk => "gtmk",
            Self::Hash => "hash",
            Self::Isro => "isro",
            Self::Mntr => "mntr",
            Self::Ruok => "ruok",
            Self::Srst => "srst",
            Self::Srvr => "srvr",
            Self::Stat => "stat",
            Self::Stmk(_) => "stmk",
            Self::Wchc => "wchc",
            Self::Wchp => "wchp",
            Self::Wchs => "wchs",
            Self::Keeper(word) => word.name(),
            Self::TelnetClose => "telnet close",
        }
    }

    /// Returns whether this four-letter word is answered only while the server is serving clients. Source:
    /// `AbstractFourLetterCommand` and the commands that call `isZKServerRunning`.
    const fn needs_service(self) -> bool {
        !matches!(
            self,
            Self::Envi | Self::Gtmk | Self::Stmk(_) | Self::Isro | Self::Ruok | Self::TelnetClose
        )
    }

    /// Returns how many argument bytes to read after the four-letter word. The result is 0 if the server will refuse
    /// the command.
    pub(crate) fn argument_bytes(self, allowed: &FourLetterWords) -> usize {
        match self {
            Self::Stmk(_) if allowed.allows(self.name()) => size_of::<i64>(),
            _ => 0,
        }
    }

    /// Parses the bytes that follow the four-letter word as its argument, if it has one.
    pub(crate) fn with_argument(self, argument: &[u8]) -> Self {
        match (self, argument.first_chunk()) {
            (Self::Stmk(_), Some(mask)) => Self::Stmk(i64::from_be_bytes(*mask)),
            (word, _) => word,
        }
    }
}

/// The server closes the connection if the client stops reading its reply for this long, or for
/// `nio.sessionlessCnxnTimeout` if that is shorter.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers a four-letter word. The caller must flush the outbox afterwards.
pub(crate) async fn serve(shared: &Arc<Shared>, conn: &Arc<Conn>, word: Word) {
    shared.stats.received.add(1);
    conn.outbox.peek().stats.received += 1;
    let answer = tokio::select! {
        biased;
        answer = answer(shared, conn, word) => answer,
        () = until_closed(conn) => None,
    };
    let Some(mut part) = answer else { return };
    tracing::debug!(target: LOG_TARGET, peer = %conn.peer, word = word.name(), bytes = part.text.len(), "answered a four-letter word");
    shared.stats.sent.add(1);
    while send(shared, conn, part.text).await {
        let Some(rest) = part.rest else { return };
        let Some(next) = rest.next_part(shared).await else {
            break;
        };
        part = next;
    }
    conn.close(Close::Now);
}

/// Returns whether the socket has taken all of `text`.
async fn send(shared: &Shared, conn: &Conn, text: String) -> bool {
    // Copy a long reply to the outbox in chunks, to avoid holding two full copies in memory.
    for piece in shared.clients.words.unsent.keep(text.into()) {
        let Ok(piece) = piece else { return false };
        conn.word_sent_at.store(shared.clock.mono().0, Ordering::Relaxed);
        conn.outbox.lock().rope.put(&piece);
        loop {
            match conn.outbox.flush(&shared.clients.limits) {
                Flushed::Done => break,
                Flushed::Broken => return false,
                Flushed::Blocked => {}
            }
            let writable = tokio::time::timeout(STALL_TIMEOUT, conn.outbox.writable()).await;
            if writable.is_err() || conn.closing() == Some(Close::Now) {
                return false;
            }
        }
    }
    true
}

async fn until_closed(conn: &Conn) {
    while conn.closing().is_none() {
        conn.wake.notified().await;
    }
}

/// Returns the refusal message for a four-letter word, or `None` if the server will run the command.
fn refusal(word: Word, allowed: &FourLetterWords, serves_clients: bool) -> Option<String> {
    let name = word.name();
    if !allowed.allows(name) && !is_telnet_close_allowed(allowed, word) {
        return Some(format!("{name} is not executed because it is not in the whitelist.\n"));
    }
    let is_refused = !serves_clients && word.needs_service();
    is_refused.then(|| "This ZooKeeper instance is not currently serving requests\n".into())
}

/// Handles a four-letter word while the server is still loading its data. Only `ruok`, `isro` and `envi` work at this
/// stage. For other commands, returns an error message, or `None` if there is no reply.
pub(crate) fn answer_while_loading(word: Word, allowed: &FourLetterWords) -> Option<String> {
    refusal(word, allowed, false).or_else(|| match word {
        Word::Ruok => Some("imok".into()),
        Word::Isro => Some("null".into()),
        Word::Envi => Some(environment::environment()),
        _ => None,
    })
}

/// Returns the reply to a four-letter word, or `None` if there is no reply.
async fn answer(shared: &Arc<Shared>, conn: &Arc<Conn>, word: Word) -> Option<Part> {
    let allowed = &shared.current_config().four_letter_words;
    if let Some(mut refusal) = refusal(word, allowed, shared.serves_clients()) {
        if matches!(word, Word::Srvr) && allowed.allows(word.name()) {
            roles::append_without_roles(&mut refusal, |lines| conditions::append_data_conditions(shared, lines));
        }
        return Some(refusal.into());
    }
    let desk = &shared.clients.words;
    let hides_lists =
        allowed.is_default() && gate::is_stranger(shared, Origin::of(conn.is_local), &ConnHandle(conn.clone()).ids());
    let text = match word {
        Word::Ruok => "imok".into(),
        Word::Isro if !shared.serves_clients() => "null".into(),
        Word::Isro if shared.role() == ServerRole::ReadOnly => "ro".into(),
        Word::Isro => "rw".into(),
        Word::Gtmk => overview::trace_mask(shared),
        Word::Stmk(mask) => overview::set_trace_mask(shared, mask),
        Word::Srvr => overview::server(shared),
        Word::Srst => {
            // `srst` also resets the proposal statistics. The equivalent admin server command does not reset them.
            if shared.role() == ServerRole::Leader {
                shared.ensemble.leader_stats.reset_proposals();
            }
            overview::reset(shared)
        }
        Word::Hash => overview::digests(shared),
        Word::Wchs => watches::summary(shared),
        Word::Envi => assemble(&desk.files, shared, |_| environment::environment()).await?,
        Word::Conf => assemble(&desk.files, shared, files::configuration).await?,
        Word::Dirs if shared.config.keeper_enabled => assemble(&desk.files, shared, keeper::sizes).await?,
        Word::Dirs => assemble(&desk.files, shared, files::sizes).await?,
        Word::Mntr if hides_lists => assemble(&desk.files, shared, metrics::mntr_without_names).await?,
        Word::Mntr => assemble(&desk.files, shared, metrics::mntr).await?,
        Word::Stat if hides_lists => overview::with_clients(shared, None),
        Word::Stat => {
            let conn = conn.clone();
            assemble(&desk.listings, shared, move |shared| {
                overview::with_clients(shared, Some(&conn))
            })
            .await?
        }
        Word::Cons => {
            let conn = conn.clone();
            assemble(&desk.listings, shared, move |shared| {
                connections::details(shared, &conn)
            })
            .await?
        }
        Word::Crst => {
            let conn = conn.clone();
            assemble(&desk.listings, shared, move |shared| {
                connections::reset_neighbours(shared, &conn)
            })
            .await?
        }
        Word::Wchc => return watches::list(Order::BySession).next_part(shared).await,
        Word::Wchp => return watches::list(Order::ByPath).next_part(shared).await,
        Word::Dump => {
            let turn = wait_for_turn(&desk.listings).await?;
            let sessions = dump::Sessions::gather(shared).await?;
            let conn = conn.clone();
            let write = move |shared: &Shared| dump::dump(shared, &sessions, &conn).write_part(shared);
            return on_another_thread(turn, shared, write).await;
        }
        Word::Keeper(keeper::Word::Apiv) => API_VERSION_TEXT.into(),
        Word::Keeper(keeper::Word::Ftfl) => keeper::flags(shared),
        Word::Keeper(keeper::Word::Lgif) => assemble(&desk.files, shared, keeper::log_positions).await?,
        Word::TelnetClose => return None,
    };
    Some(text.into())
}

/// Returns whether `word` is telnet's Ctrl-C sequence and is whitelisted. Ctrl-C closes the connection without a reply.
/// As in Java ZooKeeper, the only way to whitelist it is to allow all four-letter words.
fn is_telnet_close_allowed(allowed: &FourLetterWords, word: Word) -> bool {
    word == Word::TelnetClose && *allowed == FourLetterWords::all()
}

/// Acquires the given semaphore, then builds the reply to a slow command on another thread. Commands that share a
/// semaphore run one at a time.
async fn assemble(
    turns: &Arc<Semaphore>,
    shared: &Arc<Shared>,
    gather: impl FnOnce(&Shared) -> String + Send + 'static,
) -> Option<String> {
    on_another_thread(wait_for_turn(turns).await?, shared, gather).await
}

pub(crate) async fn wait_for_turn(turns: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    // Waiting for a permit cannot fail, because the semaphore is never closed.
    turns.clone().acquire_owned().await.ok()
}

/// Runs a slow command on another thread. The semaphore permit is held until the command finishes, even if the client
/// disconnects first. This keeps the next slow command from starting early.
pub(crate) async fn on_another_thread<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    shared: &Arc<Shared>,
    gather: impl FnOnce(&Shared) -> T + Send + 'static,
) -> Option<T> {
    let shared = shared.clone();
    let work = move || {
        let answer = gather(&shared);
        drop(turn);
        answer
    };
    // `spawn_blocking` panics if it cannot start a thread. Catch the panic, so that it does not stop the server.
    let spawned = std::panic::catch_unwind(AssertUnwindSafe(|| tokio::task::spawn_blocking(work)));
    let Ok(spawned) = spawned else {
        tracing::error!(target: LOG_TARGET, "cannot answer a four-letter word: the system refused to start another thread");
        return None;
    };
    match spawned.await {
        Ok(answer) => Some(answer),
        Err(error) => {
            // The task was cancelled by a shutdown, or it panicked. Logging the error is enough, because such a panic
            // affects only this command.
            tracing::error!(target: LOG_TARGET, %error, "cannot answer a four-letter word");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_configurable_word_is_parsed() {
        let all = FourLetterWords::all();
        let mut count = 0;
        for name in all.iter() {
            let bytes = name.as_bytes().try_into().unwrap();
            assert_eq!(Word::from_bytes(bytes).unwrap().name(), name);
            count += 1;
        }
        assert_eq!(count, 18);
        assert_eq!(Word::from_bytes(*b"RUOK"), None);
        assert_eq!(Word::from_bytes([0, 0, 0, 45]), None);
    }

    #[test]
    fn stmk_reads_its_mask_only_if_it_is_allowed() {
        let stmk = Word::from_bytes(*b"stmk").unwrap();
        assert_eq!(stmk.argument_bytes(&FourLetterWords::all()), 8);
        assert_eq!(stmk.argument_bytes(&FourLetterWords::harmless()), 0);
        assert_eq!(stmk.with_argument(&(-5i64).to_be_bytes()), Word::Stmk(-5));
        assert_eq!(Word::Ruok.with_argument(&[0; 8]), Word::Ruok);
    }
}

//! The ensemble of one part.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use crate::suites::java::admin::SUPER_DIGEST;

/// Number of voters, and the index of the observer.
pub(super) const VOTERS: usize = 3;
pub(super) const COUNT: usize = VOTERS + 1;
pub(super) const SESSION_MS: i32 = 30_000;
/// Time limit for whatever has to happen, even with JVMs on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

pub(super) struct Servers {
    pub(super) ensemble: Ensemble,
    pub(super) clients: Vec<SocketAddr>,
}

impl Servers {
    /// Starts three voters and an observer.
    pub(super) fn start(
        workspace: &Workspace,
        folder: &Path,
        product: Product,
        places: &[Place],
        lines: &[String],
    ) -> Result<Self> {
        let own = [
            "maxClientCnxns=0".to_owned(),
            "preAllocSize=1024".to_owned(),
            format!("DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"),
        ];
        let setup = Setup {
            observers: [VOTERS].into(),
            lines: [&own, lines].concat(),
            ..Setup::default()
        };
        Self::start_with(workspace, folder, product, &places[..COUNT], &setup)
    }

    /// Starts a server at each place.
    pub(super) fn start_with(
        workspace: &Workspace,
        folder: &Path,
        product: Product,
        places: &[Place],
        setup: &Setup,
    ) -> Result<Self> {
        let mut ensemble = Ensemble::prepare(workspace, folder, setup, &vec![product; places.len()], places)?;
        ensemble.start()?;
        ensemble.wait_until_all_serve(PATIENCE)?;
        let clients = ensemble.clients();
        Ok(Self { ensemble, clients })
    }

    /// Waits until every server carries out writes, and returns the index of the leader.
    pub(super) fn settle(&mut self) -> Result<usize> {
        side_by_side(&self.clients, |address| {
            until("all servers write", || {
                let mut session = Session::open(*address, SESSION_MS)?;
                // Opening and closing a local session are no writes.
                session.must(&Op::set("/", "", -1))?;
                Ok(session.close()?)
            })
        })?;
        self.ensemble.wait_until_all_serve(PATIENCE)
    }

    /// Returns the epoch of a new write.
    pub(super) fn epoch(&self) -> Result<i64> {
        let (reply, _) = Session::open(self.clients[0], SESSION_MS)?.call(&Op::Close)?;
        Ok(reply.zxid >> 32)
    }
}

/// Does the work for each item in a thread of its own. Returns the results in the order of the items.
pub(super) fn side_by_side<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?)
            .collect()
    })
}

/// Repeats an attempt until it succeeds.
pub(super) fn until<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < PATIENCE => thread::sleep(Duration::from_millis(20)),
            result => return result.with_context(|| format!("waiting until {what}")),
        }
    }
}

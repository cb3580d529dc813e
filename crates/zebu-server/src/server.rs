//! Starts and stops a server.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zebu_config::{Config, SnapshotCompression};
use zebu_http::HttpThread;
use zebu_node::auth::AuthConfig;
use zebu_node::{ContainerConfig, Node, NodeConfig, Replica};
use zebu_proto::{Id, OwnerRules, Sid};
use zebu_recovery::Loaded;
use zebu_store::{Compression, Disk, Guard, RealDisk, Store, StoreOptions};
use zebu_tree::{Remark, Remarks, Settings, access};

use crate::base::activity::{self, Activity};
use crate::base::clock::Clock;
use crate::base::exit::Fatal;
use crate::base::random::random_seed;
use crate::base::start_error::StartError;
use crate::clients::client_port::{self, ClientPorts};
use crate::clients::worker;
use crate::connection::users::Users;
use crate::ensemble;
use crate::node::node_start::{StartingAlone, prepare_disk, start_writers};
use crate::node::node_thread;
use crate::ops::admin::AdminPort;
use crate::ops::console::Console;
use crate::ops::late_ports::LatePorts;
use crate::ops::metrics::MetricsPorts;
use crate::ops::report;
use crate::state::logins;
use crate::state::memory_limit::MemoryLimit;
use crate::state::reload::{Reloaded, reload};
use crate::state::shared::{ServerRole, Shared};
use crate::state::thread::guarded;
use crate::storage::recovery;
use crate::storage::room_thread::RoomThread;
use crate::telemetry::audit::{self, AuditThreads, ServerEvent};
use crate::telemetry::remarks::RemarkLog;
use crate::telemetry::stats::QuotaRefusals;

const LOG_TARGET: &str = "zebu_server::server";

/// Time limit for remaining threads to release the data directory after the server has stopped.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// A running server. Dropping it stops the server.
pub struct Server {
    pub(crate) shared: Arc<Shared>,
    pub(crate) console: Arc<Console>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// The thread that serves the admin and metrics ports, if any are open.
    http: Mutex<Option<Arc<HttpThread>>>,
    admin_address: Option<SocketAddr>,
    /// The threads that write the audit log. They stop after all other threads.
    audit: Mutex<Option<AuditThreads>>,
    room: Mutex<Option<RoomThread>>,
    metrics_address: Option<SocketAddr>,
}

impl Server {
    /// Recovers the data directory and opens the client ports. Returns once clients can connect.
    ///
    /// # Errors
    /// If the data directory is damaged or in use, or a port is already in use. Any threads already started are
    /// stopped.
    pub fn start(config: Config) -> Result<Self, StartError> {
        let audit = config.audit.clone();
        let started = Self::start_on(Arc::new(RealDisk), config);
        if started.is_err() {
            audit::log_failed_start(&audit);
        }
        started
    }

    pub(crate) fn start_on(disk: Arc<dyn Disk>, config: Config) -> Result<Self, StartError> {
        let _loading = activity::during(Activity::LoadData);
        let started = Instant::now();
        let tls = client_port::tls(&config)?.inspect(|tls| tls.fetch_lists());
        // Open the admin port before the data is loaded, so that health checks are answered in the meantime.
        let needs_http = config.admin.enabled || config.metrics.is_enabled;
        let http = needs_http.then(HttpThread::new).transpose()?.map(Arc::new);
        let late = LatePorts::find(&config);
        let for_admin = http.as_ref().filter(|_| config.admin.enabled && !late.admin);
        let admin = for_admin.and_then(|thread| AdminPort::open(&config, thread));
        let clock = Clock::new();
        let users = Users::read(&config)?;
        let (guard, dirs) = Guard::open(disk, store_options(&config))?;
        let store = guard.store().clone();
        if !store.is_exclusive() {
            tracing::warn!(
                target: LOG_TARGET,
                data_dir = %config.data_dir.display(),
                "the file system has no locks: make sure that no other server uses this data directory"
            );
        }
        // Bind the client ports before reading the data, so that startup fails early if a server with the same
        // configuration is still running. The directory lock is not enough, because Java servers do not take it. If
        // recovery ran alongside such a server, it could delete a log record that is still being written.
        let ports = ClientPorts::open(&config, tls)?;
        let addresses = ports.addresses()?;
        config.write_my_id()?;
        let memory = MemoryLimit::new(&config);
        let bounds = recovery::bounds(&config, memory.shares.get());
        let (quota_refusals, remark_log) = (Arc::<QuotaRefusals>::default(), Arc::<RemarkLog>::default());
        let settings = tree_settings(&config, quota_refusals.clone(), remark_log.clone());
        let load = || recovery::load_at_start(&store, settings, &bounds, &config);
        // Loading can take a while, so start a thread that rejects clients in the meantime. Skip this for a new data
        // directory, which loads faster than a thread can start.
        let Loaded {
            tree,
            recovered,
            recent,
            damage,
        } = match store.is_new() {
            true => load()?,
            false => ports.turn_away_during(&config, load)?,
        };
        let load_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        for cut in &recovered.cuts {
            tracing::warn!(target: LOG_TARGET, file = %cut.path.display(), offset = cut.offset, kept = cut.kept.as_ref().and_then(|path| path.to_str()), "removed an incomplete record at the end of the log, left by an interrupted write; it was never acknowledged");
        }
        for cut in &recovered.rejoined {
            tracing::warn!(target: LOG_TARGET, file = %cut.path.display(), offset = cut.offset, kept = cut.kept.as_ref().and_then(|path| path.to_str()), "removed a partial record left by a full disk; the complete record follows it");
        }
        for damaged in &recovered.damaged_snapshots {
            tracing::warn!(target: LOG_TARGET, %damaged, "skipped a damaged snapshot; the state was restored from an older one and the log");
        }
        if damage.is_none() {
            tracing::info!(
                target: LOG_TARGET,
                data_dir = %config.data_dir.display(),
                zxid = %recovered.last_zxid,
                nodes = tree.node_count(),
                txns_replayed = recovered.txns,
                "data directory loaded"
            );
            if !recovered.trustworthy && config.is_distributed() {
                recovery::log_missing_data(&store, &recovered);
            }
        }
        let mut replica = Replica::new(tree);
        if config.keeper_enabled {
            replica.enable_keeper(config.keeper_availability_zone.as_deref().unwrap_or_default());
        }
        let now = clock.now();
        let is_distributed = config.is_distributed();
        replica.set_serving(!is_distributed);
        let node = if is_distributed {
            Node::in_ensemble(node_config(&config), &replica, now)
        } else {
            Node::new(node_config(&config), &replica, now)
        };
        let metrics_ports = match late.metrics {
            true => crate::ops::metrics::check_files(&config).map(|()| MetricsPorts::default())?,
            false => MetricsPorts::open(&config)?,
        };
        let auth = auth_config(&config);
        let mut shared = Shared::new(config, auth, users, clock, guard, memory, replica);
        let sightings = shared.config.data_dir.join("member-addresses");
        shared.ensemble.names.sightings.keep_in(sightings);
        shared.stats.quota_refusals = quota_refusals;
        shared.remark_log = remark_log;
        shared.clients.tls.clone_from(&ports.tls);
        *shared.clients.open_ports.get_mut() = addresses;
        let shared = Arc::new(shared);
        let _ = shared.clients.addresses.set(addresses);
        let console = Arc::<Console>::default();
        shared.certificates.lock().extend(ports.tls.clone());
        shared.stats.startup.load_ms.add(load_ms, 1);
        shared.stats.startup.txns.add(recovered.txns, 1);
        // Recovery has already logged any mismatches between the tree and the digests in the transaction log. Here they
        // only need to be added to the statistics.
        let (divergences, _) = node.divergences();
        shared
            .ensemble
            .leader_stats
            .divergences
            .store(divergences, Ordering::Relaxed);
        // With `db.autocreate=false`, an empty snapshot would hide the loss of the data from the next start.
        let needs_snapshot = recovered.needs_snapshot && (recovered.trustworthy || shared.config.storage.db_autocreate);
        let start_threads = || -> Result<_, StartError> {
            let start_audit =
                |log| AuditThreads::start(log, &shared.config.audit, |name, work| guarded(&shared, name, work));
            let audit = shared.audit.clone().map(start_audit).transpose()?;
            if !is_distributed {
                let (thread, starting) = StartingAlone::begin(&shared, node, needs_snapshot, dirs)?;
                return Ok((audit, thread, None, Some(starting)));
            }
            dirs.sync()?;
            let room = RoomThread::start(&shared)?;
            prepare_disk(&shared, needs_snapshot)?;
            let host = start_writers(&shared)?;
            let directory = ensemble::read_directory(&shared, &recovered, damage)?;
            let driver = ensemble::start(node, host, directory, recent)?;
            let of_thread = shared.clone();
            let thread = guarded(&shared, "zebu-node", move || node_thread::run(&of_thread, driver))?;
            Ok((audit, thread, room, None))
        };
        let (audit, node, room, starting) = start_threads().inspect_err(|_| wait_for_release(&shared))?;
        // If an error is returned after this point, `server` is dropped, which stops the threads started so far.
        let mut server = Self {
            shared,
            console,
            threads: Mutex::new(vec![node]),
            http: Mutex::new(http),
            admin_address: admin.as_ref().map(|port| reachable(port.address)),
            audit: Mutex::new(audit),
            room: Mutex::new(room),
            metrics_address: None,
        };
        // Redeclare `starting` so that, on an error, it is dropped before `server`. Dropping `starting` lets the node
        // thread exit, and dropping `server` waits for that thread, so the opposite order would deadlock.
        let starting = starting;
        if let Some(audit) = &server.shared.audit {
            audit.server(ServerEvent::Started);
        }
        if let Some(thread) = server.http.get_mut() {
            let addresses = metrics_ports.serve(&server.shared, thread)?;
            server.metrics_address = addresses.first().copied().map(reachable);
        }
        let workers = worker::start(&server.shared, &server.console, ports)?;
        server.threads.lock().extend(workers);
        if let Some(starting) = starting {
            *server.room.get_mut() = RoomThread::start(&server.shared)?;
            starting.finish(start_writers(&server.shared)?)?;
        }
        if let Some(port) = admin {
            port.serve(&server.shared, &server.console);
        }
        if let Some(thread) = server.http.get_mut() {
            late.open_later(&server.shared, &server.console, thread)?;
        }
        let elapsed_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let [address, secure] = addresses.map(|address| address.map(tracing::field::display));
        if is_distributed {
            // Do not log "serving clients" for an ensemble member, which may still be looking for a leader. The node
            // thread logs that message once the member really is serving.
            tracing::info!(target: LOG_TARGET, address, secure, elapsed_ms, "the client port is open");
        } else {
            tracing::info!(target: LOG_TARGET, address, secure, elapsed_ms, role = %ServerRole::Standalone, "serving clients");
        }
        Ok(server)
    }

    /// Address for clients to connect to: the plain port if it is open, otherwise the secure port. If the server
    /// listens on all addresses, this is the loopback address.
    #[must_use]
    pub fn client_address(&self) -> SocketAddr {
        let [plain, secure] = self.addresses();
        // The fallback to port 0 is never used, because `Server::start` opens at least one port.
        plain.or(secure).unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
    }

    /// Address of the TLS-only client port, if it is open.
    #[must_use]
    pub fn secure_client_address(&self) -> Option<SocketAddr> {
        self.addresses()[1]
    }

    /// Address of the admin server, if its port is open.
    #[must_use]
    pub const fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// Address of the Prometheus metrics port, if it is open. If two are open, returns the one without TLS.
    #[must_use]
    pub const fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    fn addresses(&self) -> [Option<SocketAddr>; 2] {
        let addresses = self.shared.clients.addresses.get().copied().unwrap_or_default();
        addresses.map(|address| address.map(reachable))
    }

    /// Asks the server to stop, and returns immediately. The server completes the requests that it has accepted,
    /// flushes the log and closes all connections; sessions stay valid. [`Server::wait`] returns once it has stopped.
    pub fn request_stop(&self) {
        self.shared.stop();
    }

    /// Puts those settings of `config` into force that need no restart.
    ///
    /// # Errors
    /// If the settings are in force, but the thread that measures memory and disk space cannot be started.
    #[doc(hidden)]
    pub fn reload(&self, config: &Config) -> std::io::Result<Reloaded> {
        let mut room = self.room.lock();
        let reloaded = reload(&self.shared, config);
        logins::read_users_again(&self.shared);
        if room.is_none() && !self.shared.is_stopping() {
            *room = RoomThread::start(&self.shared)?;
        }
        Ok(reloaded)
    }

    /// Describes the server to an operator: its role, and its most severe condition if it has any.
    #[must_use]
    pub fn status(&self) -> String {
        let role = self.shared.role();
        match crate::ops::metrics::conditions::current(&self.shared).first() {
            Some(condition) => format!("{role}: {condition}"),
            None => role.to_string(),
        }
    }

    /// Logs what this server and its threads are doing, at level `info`, with the target `zebu_server::report`.
    ///
    /// This function never waits for other threads or the disk, so it works even when the server is stuck.
    pub fn log_report(&self) {
        report::log_server(&self.shared);
        report::log_threads();
    }

    /// Waits until the server has stopped.
    ///
    /// # Errors
    /// If the server stopped because of a fatal error.
    pub fn wait(&self) -> Result<(), Fatal> {
        for thread in self.threads.lock().drain(..) {
            // Ignore a panic here, because `guarded` has already reported it.
            let _ = thread.join();
        }
        self.http.lock().take();
        drop(self.room.lock().take());
        let audit = self.audit.lock().take();
        if let Some(log) = self.shared.audit.as_ref().filter(|_| audit.is_some()) {
            log.server(ServerEvent::Stopped);
        }
        drop(audit);
        wait_for_release(&self.shared);
        self.shared.end().borrow().clone().unwrap_or(Ok(()))
    }

    /// Stops the server, and waits until it has stopped.
    pub fn stop(self) {
        self.request_stop();
        let _ = self.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.request_stop();
        let _ = self.wait();
    }
}

/// Waits until no other thread holds the shared state. That state owns the lock on the data directory, so the next
/// server cannot open the directory until the state is dropped.
///
/// A thread can keep running briefly after the server stops or fails to start, for example if it is still receiving a
/// snapshot or freeing memory.
fn wait_for_release(shared: &Arc<Shared>) {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while Arc::strong_count(shared) > 1 && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Reads all key and password files that [`Server::start`] would read, such as key stores and the JAAS file. Does not
/// modify anything, open any ports, or connect to other machines.
///
/// # Errors
/// The error that [`Server::start`] would return for an unusable key or password file.
pub fn check_files(config: &Config) -> Result<(), StartError> {
    client_port::tls(config)?;
    Users::read(config)?;
    crate::ops::metrics::check_files(config)?;
    crate::ops::admin::check_files(config);
    match config.is_distributed() {
        true => zebu_link::protection::check_files(config).map_err(StartError::of_links),
        false => Ok(()),
    }
}

/// Verifies the snapshot, the logs and the markers that [`Server::start`] would load. See [`Store::check_start`].
///
/// # Errors
/// What recovery would fail on.
pub fn check_data(config: &Config) -> Result<Option<zebu_store::StoreError>, zebu_store::StoreError> {
    Store::check_start(Arc::new(RealDisk), store_options(config))
}

/// Replaces a wildcard address with the loopback address, so that local clients can connect to it.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())),
        false => address,
    }
}

fn store_options(config: &Config) -> StoreOptions {
    let storage = &config.storage;
    let frame_bytes_max = config.limits.jute_max_buffer_bytes as usize;
    let defaults = StoreOptions::new(&config.data_dir);
    StoreOptions {
        log_dir: config.data_log_dir.clone(),
        prealloc_bytes: storage.pre_alloc_bytes.map_or(0, std::num::NonZeroU64::get),
        force_sync: storage.force_sync,
        reads_ahead: std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1),
        compression: match storage.snapshot_compression {
            SnapshotCompression::None => Compression::None,
            SnapshotCompression::Gz => Compression::Gz,
            SnapshotCompression::Snappy => Compression::Snappy,
        },
        log_size_limit_bytes: storage.txn_log_size_limit_bytes.map_or(0, std::num::NonZeroU64::get),
        write_last_zxid_section: storage.serialize_last_processed_zxid,
        record_bytes_max: zebu_proto::quorum::QuorumPacket::record_bytes_max(frame_bytes_max),
        trust_empty: storage.snapshot_trust_empty,
        auto_create_dir: storage.datadir_autocreate,
        // A standalone server may create an empty database, because it has no other server to copy the data from.
        auto_create_db: config.storage.db_autocreate || !config.is_distributed(),
        is_member: config.is_distributed(),
        ..defaults
    }
}

fn tree_settings(config: &Config, quota_refusals: Arc<QuotaRefusals>, log: Arc<RemarkLog>) -> Settings {
    Settings {
        owner_rules: OwnerRules {
            extended_types: config.znodes.extended_types,
            emulate_353: config.znodes.emulate_353_ttl_nodes,
        },
        skip_acl: config.auth.skip_acl,
        inherits_acls: config.auth.inherits_acls,
        digest_scheme: config.auth.digest_enabled,
        sasl_scheme: config.sasl.acl_scheme,
        x509_scheme: config.auth.x509_scheme || config.secure_client.is_some() || config.client_tls.port_unification,
        any_sasl_user: config
            .sasl
            .any_user_id
            .as_deref()
            .map(|id| Id::new(access::SASL, id).into()),
        enforce_quota: config.znodes.enforce_quota,
        remarks: Remarks::new(move |remark| match remark {
            Remark::QuotaRefused(path) => {
                quota_refusals.add(path);
                log.hard_quotas.add(path);
            }
            Remark::SoftQuotaExceeded(path) => log.soft_quotas.add(path),
            Remark::MissingScheme(scheme) => log.missing_schemes.add(scheme),
        }),
        digest: config.storage.digest,
        close_session_txn: config.storage.close_session_txn,
        create2_txns_in_multi: config.storage.create2_txns_in_multi,
        txn_bytes_max: config.limits.jute_max_buffer_bytes as usize,
        hash_seed: random_seed(),
    }
}

pub(crate) fn node_config(config: &Config) -> NodeConfig {
    let timeout = |ms: u32| i32::try_from(ms).unwrap_or(i32::MAX);
    let container = &config.znodes.container;
    let [low, high, ..] = random_seed().to_le_bytes();
    NodeConfig {
        sid: config.server_id.unwrap_or(Sid(1)),
        session_salt: u16::from_le_bytes([low, high]),
        tick_ms: u64::from(config.tick_time_ms),
        session_timeout_ms_min: timeout(config.sessions.min_timeout_ms),
        session_timeout_ms_max: timeout(config.sessions.max_timeout_ms),
        local_sessions: config.sessions.local,
        local_session_upgrading: config.sessions.local_upgrading,
        reconfig_enabled: config.ensemble.reconfig_enabled,
        standalone_enabled: config.ensemble.standalone_enabled,
        several_addresses: config.ensemble.multi_address,
        containers: ContainerConfig {
            check_interval_ms: u64::from(container.check_interval_ms),
            per_minute_max: u64::from(container.max_per_minute),
            never_used_ms_max: container
                .max_never_used_ms
                .map_or(0, |ms| i64::try_from(ms.get()).unwrap_or(i64::MAX)),
        },
    }
}

fn auth_config(config: &Config) -> AuthConfig {
    AuthConfig {
        algorithm: config.auth.digest_algorithm,
        digest_disabled: !config.auth.digest_enabled,
        super_digest: config
            .auth
            .super_digest
            .as_ref()
            .map(|digest| digest.as_str().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::mpsc::{Receiver, channel};

    use zebu_store::sim_disk::{Fault, SimDisk};
    use zebu_testkit::client::Session;

    use super::*;
    use crate::state::leftovers;

    /// Simulates a large value that takes a long time to free: `drop` blocks until the test sends a message.
    struct Large(Receiver<()>, Arc<AtomicBool>);

    impl Drop for Large {
        fn drop(&mut self) {
            let _ = self.0.recv();
            self.1.store(true, Ordering::Release);
        }
    }

    /// Some startup disk operations run on the node thread. Their errors must reach the caller too.
    #[test]
    fn start_fails_if_any_of_its_disk_operations_fails() {
        let dir = tempfile::tempdir().unwrap();
        let start = |disk: &SimDisk| Server::start_on(Arc::new(disk.clone()), Config::for_test(dir.path()));
        let disk = SimDisk::new(1);
        let server = start(&disk).unwrap();
        let operations = disk.operations();
        server.stop();
        assert!(operations > 5, "{operations}");
        for operation in 0..operations {
            let disk = SimDisk::new(1);
            disk.fail_at(operation, Fault::Error);
            assert!(matches!(start(&disk), Err(StartError::Store(_))), "{operation}");
        }
    }

    /// Startup must not repair a log that another server is still writing. The repair would mistake a half-written
    /// record for crash damage, and remove it.
    #[test]
    fn log_is_not_repaired_while_another_server_has_the_client_port() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.storage.pre_alloc_bytes = std::num::NonZeroU64::new(64 << 10);
        let server = Server::start(config).unwrap();
        drop(Session::new(server.client_address(), 30_000));
        server.stop();
        let entries = std::fs::read_dir(dir.path().join("version-2")).unwrap();
        let mut files = entries.map(|entry| entry.unwrap().path());
        let log = files.find(|path| path.file_name().unwrap().to_string_lossy().starts_with("log."));
        let log = log.unwrap();
        let mut bytes = std::fs::read(&log).unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes[end] = 0;
        std::fs::write(&log, &bytes).unwrap();

        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = Config::for_test(dir.path());
        config.client.as_mut().unwrap().port = other.local_addr().unwrap().port();
        let refused = Server::start(config).map(|_| ()).unwrap_err();
        assert!(matches!(refused, StartError::Bind { .. }), "{refused}");
        assert!(std::fs::read(&log).unwrap() == bytes, "the log has changed");
        drop(Server::start(Config::for_test(dir.path())).unwrap());
        assert!(
            std::fs::read(&log).unwrap() != bytes,
            "the incomplete record is removed"
        );
    }

    #[test]
    fn data_directory_is_free_after_stop() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..3 {
            let server = Server::start(Config::for_test(dir.path())).unwrap();
            let (free, freeing) = channel();
            let is_freed = Arc::new(AtomicBool::new(false));
            leftovers::free(&server.shared, Large(freeing, is_freed.clone()));
            let stopping = std::thread::spawn(move || server.stop());
            free.send(()).unwrap();
            stopping.join().unwrap();
            assert!(is_freed.load(Ordering::Acquire));
        }
    }
}

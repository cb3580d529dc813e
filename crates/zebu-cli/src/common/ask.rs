//! Queries servers, with time and size limits on each response.

use std::collections::BTreeSet;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use zebu_client::words::{self, Configured, Digests, Mode, Monitored, Refusal, Served, clean};
use zebu_client::{Client, ClientConfig, Protection, Server};
use zebu_proto::Sid;
use zebu_proto::quorum::QuorumConfig;

use super::protection::{ProtectionError, ProtectionOptions};
use super::verdict::{self, Known, trees};

/// Maximum size, in bytes, of the ensemble membership list that is stored in the [`CONFIG`] node.
const NODE_BYTES_MAX: usize = 1 << 20;
/// Polling interval for a server that has not caught up with the leader yet.
const PAUSE: Duration = Duration::from_millis(50);
/// Path of the node that contains the server list.
const CONFIG: &str = "/zookeeper/config";

/// Maximum number of servers to query in addition to those named on the command line.
const ASKED_MAX: usize = 64;

/// One server's responses.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) server: Server,
    pub(crate) served: Result<Served, Refusal>,
    pub(crate) monitored: Result<Monitored, Refusal>,
    pub(crate) configured: Result<Configured, Refusal>,
    pub(crate) digests: Result<Digests, Refusal>,
}

/// How to query servers.
pub(crate) struct Ask {
    /// TLS and SASL settings.
    pub(crate) protection: Protection,
    /// Time limit for each four-letter command.
    pub(crate) within: Duration,
}

impl Ask {
    /// Queries all servers in parallel.
    pub(crate) fn query_all(&self, servers: &[Server]) -> Vec<Seen> {
        thread::scope(|scope| {
            let asked: Vec<_> = servers
                .iter()
                .map(|server| scope.spawn(move || self.query(server)))
                .collect();
            let seen = asked.into_iter().filter_map(|thread| thread.join().ok());
            seen.collect()
        })
    }

    fn query(&self, server: &Server) -> Seen {
        let served = self.word(server, "srvr").and_then(|text| words::srvr(&text));
        if let Err(refusal @ (Refusal::Silent(_) | Refusal::Nonsense(_))) = &served {
            // The server did not send a usable response to `srvr`. Skip the other commands, because they would fail in
            // the same way.
            let refusal = refusal.clone();
            return Seen {
                server: server.clone(),
                served,
                monitored: Err(refusal.clone()),
                configured: Err(refusal.clone()),
                digests: Err(refusal),
            };
        }
        Seen {
            server: server.clone(),
            served,
            monitored: self.word(server, "mntr").and_then(|text| words::mntr(&text)),
            configured: self.word(server, "conf").and_then(|text| words::conf(&text)),
            digests: self.word(server, "hash").and_then(|text| words::hash(&text)),
        }
    }

    /// Polls each server that has not applied `zxid` yet, until it catches up or the `within` timeout expires.
    pub(crate) fn wait_for_zxid(&self, zxid: words::Zxid, seen: &mut [Seen]) {
        let deadline = Instant::now() + self.within;
        thread::scope(|scope| {
            for seen in seen {
                scope.spawn(move || {
                    while seen.served.as_ref().is_ok_and(|served| served.zxid < zxid) && Instant::now() < deadline {
                        thread::sleep(PAUSE);
                        if let Ok(served) = self.word(&seen.server, "srvr").and_then(|text| words::srvr(&text)) {
                            seen.served = Ok(served);
                        }
                    }
                });
            }
        });
    }

    /// Queries the numbers of nodes again, and forgets those that have changed. A Java server does not read its zxid and
    /// its number of nodes at the same moment, so the two belong together only while both stand still.
    pub(crate) fn confirm_node_counts(&self, seen: &mut [Seen]) {
        thread::sleep(PAUSE);
        for one in seen {
            let Ok(served) = &mut one.served else { continue };
            let again = self.word(&one.server, "srvr").and_then(|text| words::srvr(&text));
            if !again.is_ok_and(|again| (again.zxid, again.nodes) == (served.zxid, served.nodes)) {
                served.nodes = None;
            }
        }
    }

    /// Fetches the tree digests (checksums) again. Skips the servers whose previous `hash` query failed.
    pub(crate) fn query_digests_again(&self, seen: &mut [Seen]) {
        thread::scope(|scope| {
            for seen in seen.iter_mut().filter(|seen| seen.digests.is_ok()) {
                scope.spawn(move || {
                    seen.digests = self.word(&seen.server, "hash").and_then(|text| words::hash(&text));
                });
            }
        });
    }

    /// Connects as a client and reads the server list from the configuration node.
    ///
    /// # Errors
    /// If no session can be opened or the node cannot be read. The string contains the reason.
    pub(crate) fn list_of(&self, server: &Server) -> Result<QuorumConfig, String> {
        let config = ClientConfig {
            servers: vec![server.clone()],
            timeout: self.within.max(Duration::from_secs(1)),
            read_only: true,
            frame_bytes_max: NODE_BYTES_MAX,
            protection: self.protection.clone(),
        };
        let client = Client::start(config, |_| {}).map_err(|error| error.to_string())?;
        let read = client.wait_connected().and_then(|()| client.data(CONFIG, false));
        client.close();
        let (data, _) = read.map_err(|error| error.to_string())?;
        QuorumConfig::from_bytes(&data.unwrap_or_default()).map_err(|error| clean(&error.to_string()))
    }

    /// Sends a four-letter command and returns the response.
    pub(crate) fn word(&self, server: &Server, word: &str) -> Result<String, Refusal> {
        let answered = self.send(server, word);
        let bytes = answered.map_err(|error| Refusal::Silent(clean(&error.to_string())))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Sends a four-letter command and returns the raw response.
    ///
    /// # Errors
    /// See [`words::send`].
    pub(crate) fn send(&self, server: &Server, word: &str) -> io::Result<Vec<u8>> {
        words::send(server, self.protection.tls.as_deref(), word, self.within)
    }
}

impl Ask {
    /// Prepares for queries that may need a session. Loads the keys, certificates and passwords, and logs in to
    /// Kerberos if configured. `timeout_ms` is the timeout for each response.
    pub(crate) fn with_login(options: &ProtectionOptions, timeout_ms: u32) -> Result<Self, ProtectionError> {
        Ok(Self {
            protection: options.protection(&options.java_properties()?)?,
            within: Duration::from_millis(timeout_ms.into()),
        })
    }

    /// Prepares to send four-letter words and HTTP requests. They need no login, so they work even if Kerberos is down.
    pub(crate) fn without_login(options: &ProtectionOptions, timeout_ms: u32) -> Result<Self, ProtectionError> {
        Ok(Self {
            protection: options.without_login()?,
            within: Duration::from_millis(timeout_ms.into()),
        })
    }

    /// Returns what the servers that do not serve say about the cause. Most say nothing.
    pub(crate) fn reasons_for_not_serving(&self, seen: &[Seen]) -> Vec<String> {
        let idle = seen.iter().filter(|one| matches!(one.served, Err(Refusal::NotServing)));
        idle.flat_map(|one| {
            let conditions = words::conditions(&self.word(&one.server, "srvr").unwrap_or_default());
            conditions
                .into_iter()
                .map(|condition| format!("{}: {}", one.server, condition.text))
        })
        .collect()
    }

    /// Queries the named servers and the other members of their ensemble. Returns the list of servers and the responses.
    pub(crate) fn discover(&self, named: &[Server]) -> (QuorumConfig, Vec<Seen>) {
        let mut seen = self.query_all(named);
        let list = self.newest_list(&seen);
        let others = unqueried_members(&list, &seen, self.protection.tls.is_some());
        seen.extend(self.query_all(&others));
        (list, seen)
    }

    /// Asks again where responses may differ only because they were given at different moments. Returns the zxid that
    /// the leader reported, which the other servers have had time to reach.
    pub(crate) fn settle(&self, seen: &mut [Seen]) -> Option<words::Zxid> {
        let target = verdict::leader(seen).map(|(_, served)| served.zxid);
        if let Some(target) = target.filter(|target| target.counter() > 0) {
            self.wait_for_zxid(target, seen);
            self.query_digests_again(seen);
        }
        if trees::node_counts_differ(seen) {
            self.confirm_node_counts(seen);
        }
        target
    }

    /// Returns the newest ensemble membership list that any server reported. Returns an empty list if no server
    /// reported one, which is normal for a standalone server.
    pub(crate) fn newest_list(&self, seen: &[Seen]) -> QuorumConfig {
        let lists = seen.iter().filter_map(|one| Some(&one.configured.as_ref().ok()?.list));
        if let Some(newest) = lists.max_by_key(|list| (list.version, list.members.len()))
            && !newest.members.is_empty()
        {
            return newest.clone();
        }
        let serving = seen.iter().filter(|one| {
            let served = one.served.as_ref();
            served.is_ok_and(|served| !matches!(served.mode, Mode::Standalone)) && one.configured.is_err()
        });
        serving
            .filter_map(|one| self.list_of(&one.server).ok())
            .max_by_key(|list| list.version)
            .unwrap_or_default()
    }
}

/// Returns the members that have not been queried yet and whose client address is known or can be guessed.
pub(crate) fn unqueried_members(list: &QuorumConfig, seen: &[Seen], uses_tls: bool) -> Vec<Server> {
    let asked: BTreeSet<Sid> = (0..seen.len())
        .filter_map(|index| verdict::member_of(list, seen, index))
        .collect();
    let missing = list.members.keys().copied().filter(|sid| !asked.contains(sid));
    let first = seen.first().map(|one| Known {
        sid: verdict::member_of(list, seen, 0),
        port: one.server.port(),
    });
    let likely = verdict::likely_clients(list, missing, first, uses_tls);
    // A wildcard stands for the server that has sent the list, which is not recognized unless it answers `conf`.
    let is_same = |one: &Seen, server: &Server| {
        one.server == *server || (one.configured.is_err() && verdict::is_wildcard(server.host()))
    };
    let is_new = |server: &Server| !seen.iter().any(|one| is_same(one, server));
    likely.into_iter().filter(is_new).take(ASKED_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::net::TcpListener;

    const PATIENCE: Duration = Duration::from_secs(20);

    fn ask(within: Duration) -> Ask {
        Ask {
            protection: Protection::default(),
            within,
        }
    }

    /// Starts a server that sends `times` copies of `chunk` and closes the connection.
    fn talker(chunk: Vec<u8>, times: usize) -> (Server, thread::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server::new("127.0.0.1", listener.local_addr().unwrap().port());
        let thread = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            for _ in 0..times {
                if socket.write_all(&chunk).is_err() {
                    return;
                }
            }
        });
        (server, thread)
    }

    #[test]
    fn endless_answer_is_cut_off_at_the_limit() {
        let (server, thread) = talker(vec![b'x'; 64 << 10], usize::MAX);
        let refusal = ask(PATIENCE).word(&server, "srvr").unwrap_err();
        let text = format!("the answer to srvr is longer than {} bytes", words::ANSWER_BYTES_MAX);
        assert_eq!(refusal, Refusal::Silent(text));
        thread.join().unwrap();
    }

    #[test]
    fn query_to_a_silent_server_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server::new("127.0.0.1", listener.local_addr().unwrap().port());
        let refusal = ask(Duration::from_millis(30)).word(&server, "srvr").unwrap_err();
        assert_eq!(refusal, Refusal::Silent("no answer in time".to_owned()));
    }

    #[test]
    fn bytes_that_are_not_text_are_refused_as_nonsense() {
        let (server, thread) = talker(vec![0xff, 0x1b, b'[', 0], 1);
        let seen = ask(PATIENCE).query(&server);
        assert!(matches!(seen.served, Err(Refusal::Nonsense(_))), "{seen:?}");
        thread.join().unwrap();
    }
}

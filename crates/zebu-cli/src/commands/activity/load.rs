//! Adds up the load of all members.
//!
//! A zebu server reports rates. Any other server has only counters of packets, so its rates need two rounds.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use serde::Serialize;
use zebu_client::control::{Activity, ClientLoad, Connection, GetActivity, PathLoad, Rates};
use zebu_client::ensemble::Seen;
use zebu_client::words::{self, Refusal, Served};

use super::Ensemble;

/// How often the list of members is read again.
const MEMBERS_EVERY: Duration = Duration::from_secs(30);

#[derive(Clone, Default, Serialize)]
pub(super) struct Report {
    pub(super) servers: Vec<ServerLoad>,
    pub(super) paths: Vec<PathLoad>,
    pub(super) clients: Vec<ClientRow>,
    /// What is missing, and why.
    pub(super) notes: Vec<String>,
}

#[derive(Clone, Default, Serialize)]
pub(super) struct ServerLoad {
    pub(super) id: Option<i64>,
    pub(super) address: String,
    /// `None` if the server does not serve.
    pub(super) role: Option<&'static str>,
    #[serde(flatten)]
    pub(super) rates: Rates,
}

#[derive(Clone, Serialize)]
pub(super) struct ClientRow {
    pub(super) server: String,
    #[serde(flatten)]
    pub(super) load: ClientLoad,
}

/// The packets that a member without statistics has received.
struct Counters {
    at: Instant,
    total: Option<u64>,
    clients: Result<Vec<Connection>, String>,
}

/// Measures an ensemble again and again.
pub(super) struct Meter {
    ensemble: Ensemble,
    found_at: Instant,
    /// The counters of the last round, by server.
    counters: HashMap<String, Counters>,
}

impl Meter {
    pub(super) fn new(ensemble: Ensemble) -> Self {
        Self {
            ensemble,
            found_at: Instant::now(),
            counters: HashMap::new(),
        }
    }

    /// Returns whether some rates come from the difference between two rounds.
    pub(super) fn uses_counters(&self) -> bool {
        !self.counters.is_empty()
    }

    pub(super) fn measure(&mut self) -> Report {
        let asks_again = self.found_at.elapsed() >= MEMBERS_EVERY;
        if asks_again {
            self.ensemble.find_members();
            self.found_at = Instant::now();
        }
        let mut report = Report {
            notes: self.ensemble.notes(),
            ..Report::default()
        };
        let mut paths = BTreeMap::<String, Rates>::new();
        let mut notes = BTreeMap::<String, Vec<String>>::new();
        let mut counted = HashMap::new();
        for (member, answer) in self.ensemble.each(|member| self.ask(member, asks_again)) {
            let address = member.server.to_string();
            let (role, activity) = match answer {
                Ok((served, activity, counters)) => {
                    counted.extend(counters.map(|counters| (address.clone(), counters)));
                    (Some(served.mode.name()), activity)
                }
                Err(why) => (
                    None,
                    Activity {
                        notes: vec![why],
                        ..Activity::default()
                    },
                ),
            };
            for PathLoad { path, rates } in activity.paths {
                add(paths.entry(path).or_default(), rates);
            }
            for note in activity.notes {
                notes.entry(note).or_default().push(address.clone());
            }
            let clients = activity.clients.into_iter();
            report.clients.extend(clients.map(|load| ClientRow {
                server: address.clone(),
                load,
            }));
            report.servers.push(ServerLoad {
                id: member.sid.map(|sid| sid.0),
                address,
                role,
                rates: activity.rates,
            });
        }
        self.counters = counted;
        report
            .paths
            .extend(paths.into_iter().map(|(path, rates)| PathLoad { path, rates }));
        report.notes.extend(
            notes
                .into_iter()
                .map(|(note, servers)| format!("{}: {note}", servers.join(", "))),
        );
        report
    }

    /// Asks one member. A member that had no statistics gets another control request only if `asks_again`.
    fn ask(&self, member: &Seen, asks_again: bool) -> Result<(Served, Activity, Option<Counters>), String> {
        let ensemble = &self.ensemble;
        let text = ensemble.ask.word(&member.server, "srvr").map_err(explain)?;
        let (served, at) = (words::srvr(&text).map_err(explain)?, Instant::now());
        let before = self.counters.get(&member.server.to_string());
        if (asks_again || before.is_none())
            && let Some(activity) = ensemble.call(member, &GetActivity::default())?
        {
            return Ok((served, activity, None));
        }
        let counters = Counters {
            at,
            total: words::field(&text, "Received").and_then(|count| count.parse().ok()),
            clients: ensemble
                .connections(member)
                .or_else(|why| ensemble.by_word(member, "stat")?.ok_or(why)),
        };
        Ok((served, counters.since(before), Some(counters)))
    }
}

impl Counters {
    fn since(&self, before: Option<&Self>) -> Activity {
        let mut activity = Activity::default();
        activity.notes.push("Java servers tell no paths".to_owned());
        activity.notes.extend(self.clients.as_ref().err().cloned());
        let Some(before) = before else { return activity };
        let seconds = (self.at - before.at).as_secs_f64();
        // After a restart or a reset, a counter is lower than before and its rate is unknown.
        #[allow(clippy::cast_precision_loss, reason = "rates for people")]
        let rate = |now: u64, then: u64| Some(rounded(now.checked_sub(then)? as f64 / seconds));
        activity.rates.requests = self.total.zip(before.total).and_then(|(now, then)| rate(now, then));
        let earlier: HashMap<_, _> = before
            .clients
            .iter()
            .flatten()
            .map(|client| (&client.address, client.requests))
            .collect();
        let clients = self.clients.iter().flatten().filter_map(|client| {
            let requests = rate(client.requests, *earlier.get(&client.address)?).filter(|rate| *rate > 0.0)?;
            Some(ClientLoad {
                address: client.address.clone(),
                session: client.session.clone(),
                user: None,
                rates: Rates {
                    requests: Some(requests),
                    ..Rates::default()
                },
                watches: client.watches,
            })
        });
        activity.clients.extend(clients);
        activity
    }
}

fn add(sum: &mut Rates, more: Rates) {
    let plus = |sum: Option<f64>, more: Option<f64>| Some(rounded(sum.unwrap_or(0.0) + more.unwrap_or(0.0)));
    sum.requests = plus(sum.requests, more.requests);
    sum.reads = plus(sum.reads, more.reads);
    sum.writes = plus(sum.writes, more.writes);
}

fn rounded(rate: f64) -> f64 {
    (rate * 100.0).round() / 100.0
}

fn explain(refusal: Refusal) -> String {
    match refusal {
        Refusal::Silent(why) => why,
        Refusal::NotServing => "does not serve clients".to_owned(),
        Refusal::NotAllowed => "does not allow srvr (4lw.commands.whitelist)".to_owned(),
        Refusal::Nonsense(_) => refusal.advice(),
    }
}

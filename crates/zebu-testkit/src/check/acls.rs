//! Checks that each version of a node's ACL was set by some request, and that ACL versions never decrease.

use std::collections::BTreeMap;

use super::{History, Property, describe};
use crate::client::Stat;
use crate::history::{Answer, Outcome, Record, Request};

/// A reply that reveals a node's ACL version.
struct Sight<'a> {
    zxid: i64,
    stat: Stat,
    /// The user named in the ACL that the server returned. `None` if the reply contains only the node's Stat.
    user: Option<&'a str>,
    record: &'a Record,
}

/// Checks every node's ACL contents and versions.
pub(super) fn check(history: &mut History<'_>) {
    let mut sights: BTreeMap<&str, Vec<Sight<'_>>> = BTreeMap::new();
    for record in history.records {
        let Outcome::Done { zxid, answer } = &record.outcome else {
            continue;
        };
        let (stat, user) = match (&record.request, answer) {
            (Request::SetAcl { user, .. }, Answer::Stat(stat)) => (stat, Some(user.as_str())),
            (_, Answer::Acl { user, stat }) => (stat, Some(user.as_str())),
            (_, Answer::Stat(stat) | Answer::Data { stat, .. } | Answer::Children { stat, .. }) => (stat, None),
            _ => continue,
        };
        if let Some(path) = record.request.path() {
            sights.entry(path).or_default().push(Sight {
                zxid: *zxid,
                stat: *stat,
                user,
                record,
            });
        }
    }
    let mut found = Vec::new();
    for sights in sights.values_mut() {
        sights.sort_by_key(|sight| (sight.stat.czxid, sight.zxid, sight.stat.aversion));
        // The user named in each version of a node's ACL, keyed by the node's czxid and the ACL version.
        let mut users = BTreeMap::new();
        for pair in sights.windows(2) {
            let is_same_node = pair[0].stat.czxid == pair[1].stat.czxid;
            if is_same_node && pair[0].stat.aversion > pair[1].stat.aversion {
                found.push((pair[1].record, pair[0].record));
            }
        }
        for sight in sights.iter() {
            let Some(user) = sight.user else { continue };
            let version = (sight.stat.czxid, sight.stat.aversion);
            let (known, record) = *users.entry(version).or_insert((user, sight.record));
            if known != user || user.is_empty() != (sight.stat.aversion == 0) {
                found.push((sight.record, record));
            }
        }
    }
    for (record, other) in found {
        let text = format!("{} does not fit {}", describe(record), describe(other));
        history.violation(Property::Acls, text);
    }
}

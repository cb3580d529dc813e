//! Decides whether a whole tree comes from the ensemble of a backup. ZooKeeper has no id for an ensemble.

use zebu_tree::Tree;

use crate::archive::{Mark, Origin, Witness};

const WITNESSES_MAX: usize = 32;

/// Picks the nodes by which a later tree is recognized. The children of the root live longest.
pub(super) fn witnesses(tree: &Tree) -> Vec<Witness> {
    top_nodes(tree).take(WITNESSES_MAX).collect()
}

fn top_nodes(tree: &Tree) -> impl Iterator<Item = Witness> {
    let names = tree
        .node("/")
        .into_iter()
        .flat_map(|root| root.children())
        .filter(|name| *name != "zookeeper");
    let stats = names.filter_map(|name| Some(tree.node(&format!("/{name}"))?.stored_stat()));
    stats.map(|stat| Witness {
        czxid: stat.czxid,
        ctime: stat.ctime,
    })
}

/// Checks that `tree`, read from `now`, can be a later state of the backup that ends with `last`.
pub(super) fn check(stored: &Origin, last: Mark, now: &Origin, tree: &Tree) -> Result<(), String> {
    let zxid = tree.last_zxid();
    let shares_server = stored.servers.iter().any(|server| now.servers.contains(server));
    let elsewhere = || {
        Err(format!(
            "the backup is of {:?}",
            stored.data_dir.clone().unwrap_or_else(|| stored.servers.join(", "))
        ))
    };
    // Such an ensemble may have been restored from this very backup, for a trial.
    if !shares_server && !stored.servers.is_empty() && !now.servers.is_empty() {
        return elsewhere();
    }
    if zxid < last.zxid {
        return Err(format!(
            "the backup ends at zxid {}, and the servers are only at {zxid}",
            last.zxid
        ));
    }
    if zxid == last.zxid && tree.digest() != last.digest {
        return Err(format!("both are at zxid {zxid}, with different data"));
    }
    if top_nodes(tree).any(|node| stored.witnesses.contains(&node)) {
        return Ok(());
    }
    // Clients may have deleted all witnesses. But that changes the root, and cannot bring nodes from the past.
    let is_root_unchanged = tree.node("/").is_some_and(|root| root.stored_stat().pzxid <= last.zxid);
    let has_strangers = stored.witnesses.len() < WITNESSES_MAX && top_nodes(tree).any(|node| node.czxid <= last.zxid);
    if has_strangers || is_root_unchanged && !stored.witnesses.is_empty() {
        return Err(format!(
            "the nodes below / at zxid {} are not those in the backup",
            last.zxid
        ));
    }
    match shares_server || stored.servers.is_empty() && stored.data_dir == now.data_dir {
        true => Ok(()),
        false => elsewhere(),
    }
}

//! `tree`, `find` and `du`.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use indicatif::ProgressBar;
use jiff::Timestamp;
use serde_json::json;
use zebu_client::Client;
use zebu_client::subtree::{Entry, Reads, Walk};
use zebu_proto::Acl;

use super::command::acls::EntryPattern;
use super::command::trees::{Filter, Survey, View};
use super::error::ShellError;
use super::outcome::Outcome;
use super::prune::Chosen;
use super::sink::Sink;
use super::subtree::Denied;
use crate::common::acl::letters;
use crate::common::options::progress;
use crate::common::path::Chroot;
use crate::common::size::size;
use crate::common::text::one_line;

/// Shows what can be read, and then fails if some nodes could not.
pub(super) fn run(client: &Client, chroot: &Chroot, survey: &Survey, sink: &mut Sink<'_>) -> Result<(), ShellError> {
    let is_usage = matches!(survey.view, View::Usage { .. });
    let reads = Reads {
        data: matches!(&survey.view, View::Find(filter) if filter.data.is_some()),
        acl: matches!(&survey.view, View::Find(filter) if filter.acl.is_some() || filter.prints_acl),
        depth_max: survey.depth.filter(|_| !is_usage),
        ..Reads::default()
    };
    // Results that appear on the terminal show the progress themselves.
    let bar = match is_usage || !io::stdout().is_terminal() {
        true => progress("znodes read:", None),
        false => ProgressBar::hidden(),
    };
    let mut denied = Denied::default();
    let entries = bar
        .wrap_iter(Walk::new(client, &chroot.full(&survey.path), reads))
        .map(|entry| {
            let mut entry = entry?;
            entry.path = chroot.strip(&entry.path).to_owned();
            denied.note(&entry);
            Ok(entry)
        });
    match &survey.view {
        View::Tree => tree(entries, sink)?,
        View::Find(filter) => {
            let (now_ms, mut chosen) = (Timestamp::now().as_millisecond(), Chosen::default());
            for entry in entries {
                match entry? {
                    entry if !matches(&entry, filter, now_ms) => {}
                    entry if filter.deletes => chosen.add(&entry, chroot, filter.is_ephemeral == Some(true)),
                    entry if filter.prints_acl => sink.put(&with_acl(&entry))?,
                    entry => sink.put(&Outcome::Path(entry.path))?,
                }
            }
            match filter.prints_acl {
                true => sink.expect_nodes(),
                false => sink.expect_paths(),
            }
            if filter.deletes {
                bar.finish_and_clear();
                chosen.delete(client, chroot, &chroot.full(&survey.path), filter.is_forced, sink)?;
            }
        }
        View::Usage { with_units } => {
            let format = if *with_units {
                size
            } else {
                |bytes: u64| bytes.to_string()
            };
            sink.put(&usage_report(&usage(entries, survey.depth.unwrap_or(1))?, format))?;
        }
    }
    denied.check(str::to_owned)
}

fn tree(entries: impl Iterator<Item = Result<Entry, ShellError>>, sink: &mut Sink<'_>) -> Result<(), ShellError> {
    let mut margins = Vec::new();
    for entry in entries {
        let entry = entry?;
        let (branch, margin, name) = match (entry.depth, entry.is_last) {
            (0, _) => ("", "", entry.path.as_str()),
            (_, true) => ("└── ", "    ", name(&entry)),
            (_, false) => ("├── ", "│   ", name(&entry)),
        };
        let remark = match is_ephemeral(&entry) {
            None => " (no permission)",
            Some(true) => " (ephemeral)",
            Some(false) => "",
        };
        margins.truncate(entry.depth);
        let text = format!("{}{branch}{name}{remark}", margins.concat());
        margins.push(margin);
        let json = json!({
            "path": entry.path,
            "depth": entry.depth,
            "ephemeral": is_ephemeral(&entry),
            "dataLength": entry.stat.map(|stat| stat.data_length),
            "numChildren": entry.stat.map(|stat| stat.num_children),
        });
        sink.put(&Outcome::Node { text, json })?;
    }
    Ok(())
}

/// Shows a node of `find -printacl`. The hashes stay out, because the list is meant to be passed on.
fn with_acl(entry: &Entry) -> Outcome {
    let masked = |entry: &Acl| Acl::new(entry.perms, &entry.id.scheme, &entry.id.without_secret());
    let acl = Vec::from_iter(entry.acl.iter().map(masked));
    let texts = acl
        .iter()
        .map(|Acl { perms, id }| format!("{}:{}:{}", id.scheme, id.id, letters(*perms)));
    let shown = entry.stat.map(|_| one_line(&Vec::from_iter(texts).join(",")));
    Outcome::Node {
        text: format!("{}  {}", shown.as_deref().unwrap_or("?"), entry.path),
        json: json!({ "path": entry.path, "acl": entry.stat.map(|_| super::json::acl(&acl)) }),
    }
}

fn matches(entry: &Entry, filter: &Filter, now_ms: i64) -> bool {
    let data = String::from_utf8_lossy(entry.data.as_deref().unwrap_or_default());
    // The clock of the leader may be ahead of this one.
    let age_of = |mtime| Duration::from_millis(now_ms.saturating_sub(mtime).try_into().unwrap_or(0));
    let age = entry.stat.map(|stat| age_of(stat.mtime));
    let has_entry = |pattern: &EntryPattern| entry.acl.iter().any(|own| pattern.matches(own));
    entry.depth >= filter.depth_min
        && filter.acl.as_ref().is_none_or(has_entry)
        && filter
            .name
            .as_ref()
            .is_none_or(|pattern| pattern.0.is_match(name(entry)))
        && filter
            .data
            .as_ref()
            .is_none_or(|pattern| entry.stat.is_some() && pattern.0.is_match(&data))
        && filter
            .is_ephemeral
            .is_none_or(|wanted| is_ephemeral(entry) == Some(wanted))
        && filter.older.is_none_or(|bound| age.is_some_and(|age| age > bound))
        && filter.newer.is_none_or(|bound| age.is_some_and(|age| age <= bound))
        && (!filter.is_childless || entry.stat.is_some_and(|stat| stat.num_children == 0))
}

/// The totals of a subtree, including its root.
struct Usage {
    path: String,
    nodes: u64,
    bytes: u64,
}

/// Returns the totals of the subtrees down to `depth`, children before their parent.
fn usage(entries: impl Iterator<Item = Result<Entry, ShellError>>, depth: usize) -> Result<Vec<Usage>, ShellError> {
    let (mut open, mut closed) = (Vec::new(), Vec::new());
    for entry in entries {
        let Entry {
            path,
            depth: level,
            stat,
            ..
        } = entry?;
        if level <= depth {
            closed.extend(open.drain(level..).rev());
            open.push(Usage {
                path,
                nodes: 0,
                bytes: 0,
            });
        }
        for usage in &mut open {
            usage.nodes += 1;
            usage.bytes += stat.map_or(0, |stat| u64::from(stat.data_length.unsigned_abs()));
        }
    }
    closed.extend(open.into_iter().rev());
    Ok(closed)
}

fn usage_report(rows: &[Usage], format: fn(u64) -> String) -> Outcome {
    let mut text = format!("{:>12} {:>10}  PATH", "BYTES", "NODES");
    let mut subtrees = Vec::new();
    for Usage { path, nodes, bytes } in rows {
        text.push_str(&format!("\n{:>12} {nodes:>10}  {path}", format(*bytes)));
        subtrees.push(json!({ "path": path, "nodes": nodes, "bytes": bytes }));
    }
    let mut json = subtrees.pop().unwrap_or_default();
    json["subtrees"] = subtrees.into();
    Outcome::Report { text, json }
}

fn name(entry: &Entry) -> &str {
    entry.path.rsplit('/').next().unwrap_or_default()
}

fn is_ephemeral(entry: &Entry) -> Option<bool> {
    entry.stat.map(|stat| stat.ephemeral_owner != 0)
}

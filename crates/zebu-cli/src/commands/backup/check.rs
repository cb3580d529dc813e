//! `zebu backup list` and `zebu backup verify`.

use serde_json::{Value, json};
use zebu_backup::archive::{Archive, Depth, Part, Span};
use zebu_backup::past::{Moment, Source};
use zebu_backup::verify::{self, Findings};

use super::{failed, moment, moment_json, print, target};
use crate::common::exit_codes::Failure;
use crate::common::json::escaped;
use crate::common::options::progress;
use crate::common::size::size;
use crate::common::source::{note, warn_about};
use crate::common::store::StoreAccess;
use crate::common::text::visible_text;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// A folder or s3://bucket/prefix.
    target: String,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreAccess,
}

/// What `verify` has loaded.
#[derive(serde::Serialize)]
struct Verified {
    transactions: u64,
    /// Of the newest tree that was loaded.
    nodes: usize,
    digest: String,
}

impl Options {
    pub(super) fn list(&self) -> Result<(), Failure> {
        let archive = self.open()?;
        let findings = verify::examine(&archive, Depth::Lengths, |_| (), |_| ()).map_err(unreadable)?;
        self.report(&archive, findings, None)
    }

    pub(super) fn verify(&self) -> Result<(), Failure> {
        let archive = self.open()?;
        let bar = progress("verifying bytes", Some(bytes(archive.parts())));
        let shown = bar.clone();
        let findings = verify::examine(
            &archive,
            Depth::Contents,
            move |_| shown.tick(),
            |part| bar.inc(part.bytes()),
        );
        drop(bar);
        let findings = findings.map_err(unreadable)?;
        let (nodes, digest) = findings.newest.unzip();
        let verified = Verified {
            transactions: findings.txns,
            nodes: nodes.unwrap_or(0),
            digest: digest.map(|digest| format!("{digest:#x}")).unwrap_or_default(),
        };
        self.report(&archive, findings, Some(verified))
    }

    fn open(&self) -> Result<Archive, Failure> {
        let target = target(&self.target, self.store.options())?;
        warn_about(&target);
        Archive::open(&target).map_err(|error| {
            // Without a manifest, the error of a restore names what is left.
            let restored = error
                .is_damage()
                .then(|| Source::of_backup(&target)?.load(Moment::Latest));
            restored.and_then(Result::err).map_or_else(|| failed(error), failed)
        })
    }

    fn report(&self, archive: &Archive, findings: Findings, verified: Option<Verified>) -> Result<(), Failure> {
        let Findings {
            spans, sound, damage, ..
        } = findings;
        for warning in archive.unlisted_parts().map_err(unreadable)? {
            note(format_args!("warning: {warning}"));
        }
        let rows = rows(&spans);
        if self.json {
            let of = |kind| Vec::from_iter(rows.iter().filter(|row| row.kind == kind).map(Row::json));
            let parts = sound.iter().map(|part| {
                json!({
                    "name": part.name,
                    "from": moment_json(part.first.time_ms, part.first.zxid),
                    "to": moment_json(part.until_ms, part.last.zxid),
                    "bytes": part.bytes(),
                    "hasSnapshot": part.has_snapshot(),
                })
            });
            print(escaped(
                json!({ "restorable": of(RESTORABLE), "gaps": of(GAP), "parts": Value::from_iter(parts), "damaged": damage, "verified": verified }),
            ))?;
        } else {
            for Row { kind, from, to } in rows {
                print(format_args!(
                    "{kind:<10}  {}  to  {}",
                    moment(from.0, from.1),
                    moment(to.0, to.1)
                ))?;
            }
            for (name, why) in &damage {
                print(format_args!("damaged     {name}: {}", visible_text(why)))?;
            }
            print(format_args!(
                "snapshots: {}, size: {}",
                sound.iter().filter(|part| part.has_snapshot()).count(),
                size(bytes(&sound))
            ))?;
            if let Some(Verified {
                transactions,
                nodes,
                digest,
            }) = verified.filter(|_| damage.is_empty() && !sound.is_empty())
            {
                print(format_args!(
                    "verified: {transactions} transactions; the last tree has {nodes} znodes and the digest {digest}"
                ))?;
            }
        }
        match damage.len() {
            0 if sound.is_empty() => Err(failed(
                "the retention removed all parts while they were read; try again",
            )),
            0 => Ok(()),
            count => Err(failed(format!(
                "the backup is damaged in {count} of {} parts; {}; `zebu backup save` adds a sound part",
                archive.parts().len(),
                spans.last().map_or_else(
                    || "no moment can be restored".to_owned(),
                    |span| format!("its last good moment is --zxid {}", span.last.zxid)
                )
            ))),
        }
    }
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    failed(format_args!("the backup was not checked: {error}"))
}

const RESTORABLE: &str = "restorable";
const GAP: &str = "gap";

/// A span, or the gap between two. The ends are a time and a zxid.
struct Row {
    kind: &'static str,
    from: (i64, zebu_proto::Zxid),
    to: (i64, zebu_proto::Zxid),
}

impl Row {
    fn json(&self) -> Value {
        json!({ "from": moment_json(self.from.0, self.from.1), "to": moment_json(self.to.0, self.to.1) })
    }
}

fn rows(spans: &[Span]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for span in spans {
        let from = (span.first.time_ms, span.first.zxid);
        rows.extend(rows.last().map(|before| Row {
            kind: GAP,
            from: before.to,
            to: from,
        }));
        rows.push(Row {
            kind: RESTORABLE,
            from,
            to: (span.until_ms, span.last.zxid),
        });
    }
    rows
}

fn bytes(parts: &[Part]) -> u64 {
    parts.iter().map(Part::bytes).fold(0, u64::saturating_add)
}

//! `zebu backup list` and `zebu backup verify`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zebu_backup::archive::{Archive, Part, Span};
use zebu_backup::past::Progress;
use zebu_backup::verify::{self, VerifyError};

use super::{failed, moment, moment_json, print, target};
use crate::common::exit_codes::Failure;
use crate::common::options::progress;
use crate::common::size::size;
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
#[derive(Default, serde::Serialize)]
struct Verified {
    transactions: u64,
    /// Of the newest sound part's last tree.
    nodes: usize,
    digest: String,
}

impl Options {
    pub(super) fn list(&self) -> Result<(), Failure> {
        let archive = Archive::open(&target(&self.target, self.store.options())?).map_err(failed)?;
        let damage = archive.check_lengths().map_err(failed)?;
        self.report(
            &archive,
            damage
                .into_iter()
                .map(|(name, error)| (name, error.to_string()))
                .collect(),
            None,
        )
    }

    pub(super) fn verify(&self) -> Result<(), Failure> {
        let archive = Archive::open(&target(&self.target, self.store.options())?).map_err(failed)?;
        let bar = progress("verifying bytes", Some(bytes(archive.parts())));
        let (mut damage, mut verified) = (BTreeMap::new(), Verified::default());
        for part in archive.parts() {
            let (shown, end) = (bar.clone(), bar.position().saturating_add(part.bytes()));
            let show = move |progress| match progress {
                Progress::Read(bytes) => shown.inc(bytes),
                Progress::Fetched(_) => shown.tick(),
            };
            match verify::part(&archive, part, show) {
                Ok((tree, txns)) => {
                    verified = Verified {
                        transactions: verified.transactions + txns,
                        nodes: tree.node_count(),
                        digest: format!("{:#x}", tree.digest()),
                    };
                }
                Err(VerifyError::Archive(error)) if error.is_transient() => return Err(failed(error)),
                Err(error) => _ = damage.insert(part.name.clone(), error.to_string()),
            }
            bar.set_position(end);
        }
        drop(bar);
        self.report(&archive, damage, Some(verified))
    }

    fn report(
        &self,
        archive: &Archive,
        mut damage: BTreeMap<String, String>,
        verified: Option<Verified>,
    ) -> Result<(), Failure> {
        let (unsound, sound): (Vec<_>, Vec<_>) = archive
            .parts()
            .iter()
            .cloned()
            .partition(|part| damage.contains_key(&part.name));
        for part in unsound.iter().take_while(|part| archive.has_expired(part)) {
            damage.remove(&part.name);
        }
        let rows = rows(&Span::of(&sound));
        if self.json {
            let of = |kind| Vec::from_iter(rows.iter().filter(|row| row.kind == kind).map(Row::json));
            let parts = sound.iter().map(|part| {
                json!({
                    "name": part.name,
                    "from": moment_json(part.first.time_ms, part.first.zxid),
                    "to": moment_json(part.until_ms, part.last.zxid),
                    "bytes": part.bytes(),
                })
            });
            print(
                json!({ "restorable": of(RESTORABLE), "gaps": of(GAP), "parts": Value::from_iter(parts), "damaged": damage, "verified": verified }),
            )?;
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
                sound.len(),
                size(bytes(&sound))
            ))?;
            if let Some(Verified {
                transactions,
                nodes,
                digest,
            }) = verified.filter(|_| damage.is_empty() && !sound.is_empty())
            {
                print(format_args!(
                    "verified: {transactions} transactions; the last tree has {nodes} nodes and the digest {digest}"
                ))?;
            }
        }
        match damage.len() {
            0 if sound.is_empty() => Err(failed(
                "the retention removed all parts while they were read; try again",
            )),
            0 => Ok(()),
            count => Err(failed(format!(
                "the backup is damaged in {count} of {} parts; `zebu backup save` adds a sound one",
                count + sound.len()
            ))),
        }
    }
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

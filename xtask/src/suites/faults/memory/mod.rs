//! `cargo xtask memory`: everything that a server can do, at its largest size, under a memory limit.
//!
//! The servers' share for data is 70 % full (`shapes`). The sweep then walks the product's tables (`tables`) of opcodes
//! (`requests`) and of commands for operators (`operators`). It adds crowds at the console (`visitors`), and what happens
//! without a request (`events`). After each entry:
//!
//! - no server has been larger than its limit;
//! - every server has returned to about its earlier size;
//! - a modest client of each server has kept its connection, unless the entry is meant to end it.
//!
//! The entries with crowds of slow clients (`neighbours`) measure times, and so are a walk of their own.

mod events;
mod neighbours;
mod operators;
mod requests;
mod shapes;
mod site;
mod tables;
mod visitors;

use std::fmt;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use zebu_testkit::random::Random;

use self::shapes::Shape;
use self::site::Site;
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};
use crate::harness::surroundings::{self, Surroundings};

/// Options of `cargo xtask memory`. Every combination of the lists is run.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Memory limits, in MiB
    #[arg(long, value_delimiter = ',', default_value = "64,256")]
    mib: Vec<u64>,
    /// Numbers of servers
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = clap::value_parser!(u8).range(1..=5))]
    servers: Vec<u8>,
    /// What fills the memory [default: each]
    #[arg(long, value_delimiter = ',')]
    shapes: Vec<Shape>,
    /// Speeds of the disks
    #[arg(long, value_delimiter = ',', default_value = "fast,slow")]
    disks: Vec<Disk>,
    /// Run only the entries whose names contain this text
    #[arg(long, default_value = "")]
    only: String,
    /// Walk through the entries with a healthy client beside slow ones, instead of the others
    #[arg(long)]
    neighbours: bool,
    /// Put a link with a round trip of 20 ms between clients and servers
    #[arg(long)]
    far: bool,
    /// Run only this many of the combinations, chosen at random [default: all]
    #[arg(long, value_name = "COUNT")]
    sample: Option<NonZeroUsize>,
    /// Seed for the choice of --sample
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Ask for transparent huge pages in the servers, as if the machine's setting were `always`
    #[arg(long)]
    huge_pages: bool,
    /// Let the kernel enforce the limit: each server gets a new control group below this one
    #[arg(long, value_name = "FOLDER")]
    control_group: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Disk {
    /// An fsync takes no time.
    Fast,
    /// An fsync takes 50 ms.
    Slow,
}

/// The conditions of one walk through all entries.
#[derive(Clone, Copy, Debug)]
struct Setting<'a> {
    limit_mib: u64,
    servers: usize,
    shape: Shape,
    disk: Disk,
    has_huge_pages: bool,
    control_group: Option<&'a Path>,
}

impl fmt::Display for Setting<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shape, disk, .. } = self;
        write!(out, "{} x {} MiB, {shape:?}, {disk:?}", self.servers, self.limit_mib)?;
        out.write_str(if self.has_huge_pages { ", huge pages" } else { "" })
    }
}

/// One thing that the servers are made to do.
struct Entry {
    name: String,
    run: Box<Action>,
}

type Action = dyn Fn(&mut Site) -> Result<()>;

impl Entry {
    fn new(name: impl Into<String>, run: impl Fn(&mut Site) -> Result<()> + 'static) -> Self {
        Self {
            name: name.into(),
            run: Box::new(run),
        }
    }
}

impl Options {
    const fn surroundings(&self) -> Surroundings {
        if self.far {
            Surroundings::Far
        } else {
            Surroundings::Plain
        }
    }
}

impl Suite for Options {
    const NAME: &str = "memory";

    fn needs(&self) -> Vec<Need> {
        self.surroundings().needs(&[Need::CCompiler])
    }

    fn is_isolated(&self) -> bool {
        self.far
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let _link = surroundings::Site::enter(context, self.surroundings())?;
        let shapes = match &self.shapes[..] {
            [] => Shape::value_variants(),
            chosen => chosen,
        };
        let mut settings = Vec::new();
        for &limit_mib in &self.mib {
            for (&servers, &shape) in self.servers.iter().flat_map(|n| shapes.iter().map(move |s| (n, s))) {
                settings.extend(self.disks.iter().map(|&disk| Setting {
                    limit_mib,
                    servers: servers.into(),
                    shape,
                    disk,
                    has_huge_pages: self.huge_pages,
                    control_group: self.control_group.as_deref(),
                }));
            }
        }
        Random::new(self.seed).thin_out(&mut settings, self.sample.map_or(usize::MAX, usize::from));
        let mut entries = match self.neighbours {
            true => neighbours::entries(),
            false => largest_entries(context)?,
        };
        entries.retain(|entry| entry.name.contains(&self.only));
        ensure!(!entries.is_empty(), "no entry has {:?} in its name", self.only);
        sweep(context, &settings, &entries)
    }
}

/// Runs the short form, as a step of `cargo xtask test`.
///
/// # Errors
/// When the run cannot be prepared.
pub fn step(context: &Context) -> Result<Tally> {
    let small = Setting {
        limit_mib: 64,
        servers: 1,
        shape: Shape::Small,
        disk: Disk::Fast,
        has_huge_pages: true,
        control_group: None,
    };
    let ephemeral = Setting {
        shape: Shape::LargeSessions,
        has_huge_pages: false,
        ..small
    };
    sweep(context, &[small, ephemeral], &largest_entries(context)?)
}

fn largest_entries(context: &Context) -> Result<Vec<Entry>> {
    let root = context.workspace().root();
    let mut entries = requests::entries(root)?;
    entries.extend(operators::entries(root)?);
    entries.extend(visitors::entries());
    entries.extend(events::entries());
    Ok(entries)
}

fn sweep(context: &Context, settings: &[Setting<'_>], entries: &[Entry]) -> Result<Tally> {
    site::compile_libraries(context)?;
    let run = |setting: &Setting<'_>| {
        launch::case(context, &setting.to_string(), |folder| {
            walk(context, Site::start(context.workspace(), setting, folder)?, entries)
        })
    };
    Ok(settings.iter().map(run).sum())
}

/// Goes on after an entry has broken a rule, so that one walk shows all such entries.
fn walk(context: &Context, mut site: Site, entries: &[Entry]) -> Result<String> {
    let (began, mut findings, mut highest) = (Instant::now(), Vec::new(), (0, ""));
    for Entry { name, run } in entries {
        let (entry_began, failed) = (Instant::now(), || format!("{} at {name}", findings.join("; ")));
        shapes::fill(&mut site, site::LONG_TIMEOUT_MS).with_context(failed)?;
        let outcome = site.observe(run).with_context(failed)?;
        let (peak_mib, took) = (outcome.peak_mib, entry_began.elapsed());
        context.say(&format!(
            "  {name}: {peak_mib} MiB, {took:.1?} {}",
            outcome.faults.join("; ")
        ));
        highest = highest.max((peak_mib, name));
        findings.extend(outcome.faults.iter().map(|fault| format!("{name}: {fault}")));
    }
    ensure!(findings.is_empty(), "\n  {}", findings.join("\n  "));
    let ((peak_mib, name), took) = (highest, began.elapsed());
    Ok(format!(
        "{} entries in {took:.0?}, at most {peak_mib} MiB ({name})",
        entries.len()
    ))
}

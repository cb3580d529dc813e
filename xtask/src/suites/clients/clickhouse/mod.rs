//! Two real ClickHouse servers replicate through an ensemble: through faults, on the way from Java and back, and after
//! their znodes were moved, restored or lost. No acknowledged row may be lost or doubled.

mod faults;
mod features;
mod load;
mod replica;
mod site;
mod ways;

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum as _;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;

use self::faults::Fault;
use self::site::Site;
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};

const NEEDS: &[Need] = &[Need::ClickHouse, Need::Iproute2, Need::Namespaces];

const JAVA: Product = Product::Java(JavaVersion::Maven39);

/// Options of `cargo xtask clickhouse`.
#[derive(clap::Args)]
pub struct Options {
    /// Run only these parts
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// Number of faults in the part `faults`
    #[arg(long, default_value_t = 100)]
    faults: usize,
    /// Number of restarts in the part `restarts`
    #[arg(long, default_value_t = 20)]
    restarts: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Each feature, and each fault of one member once
    Short,
    /// Leaders are moved, killed, stopped and paused, and all members are restarted, while both replicas insert
    Faults,
    /// Only restarts of all members
    Restarts,
    /// The manual's steps from Java to the extensions, and back
    Java,
    /// The subtree is moved to another ensemble, deleted and restored
    Copies,
    /// The manual's way from Keeper: ClickHouse rebuilds its znodes on an empty ensemble
    Rebuild,
}

impl Suite for Options {
    const NAME: &str = "clickhouse";

    fn needs(&self) -> Vec<Need> {
        let has_java = self.has(Part::Java) || self.has(Part::Copies);
        let java = [Need::Java, Need::MavenZooKeeper].into_iter().filter(|_| has_java);
        NEEDS.iter().copied().chain(java).collect()
    }

    /// ClickHouse asks the metadata services of clouds, and can send crash reports.
    fn is_isolated(&self) -> bool {
        true
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let parts = Part::value_variants().iter().filter(|part| self.has(**part));
        Ok(parts.map(|part| self.run_part(context, *part)).sum())
    }
}

impl Options {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn run_part(&self, context: &Context, part: Part) -> Tally {
        let on = |name: &str, product, run: &dyn Fn(&mut Site<'_>) -> Result<String>| {
            launch::case(context, name, |folder: &Path| {
                let mut site = Site::start(context, folder, product)?;
                let result = run(&mut site).and_then(|said| site.check_logs().map(|()| said));
                result.map_err(|error| site.keep_evidence(name, error))
            })
        };
        let endure = |name, kinds: &[Fault], count| on(name, Product::Zebu, &|site| faults::endure(site, kinds, count));
        match part {
            Part::Short => endure("short", Fault::OF_ONE_MEMBER, Fault::OF_ONE_MEMBER.len()),
            Part::Faults => endure("faults", &Fault::ALL, self.faults),
            Part::Restarts => endure("restarts", &[Fault::RestartAll], self.restarts),
            Part::Java => on("from Java and back", JAVA, &ways::from_java_and_back),
            Part::Copies => [
                on("moved without counters", Product::Zebu, &ways::move_without_counters),
                on("moved to zebu", Product::Zebu, &|site| ways::copy(site, Product::Zebu)),
                on("moved to Java", Product::Zebu, &|site| ways::copy(site, JAVA)),
            ]
            .into_iter()
            .sum(),
            Part::Rebuild => on("rebuilt by ClickHouse", Product::Zebu, &ways::rebuild),
        }
    }
}

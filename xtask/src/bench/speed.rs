//! Throughput, latency and CPU time under load.
//!
//! Both servers keep running throughout, so the JVM stays warm. One server idles while the other is measured.

use anyhow::Result;

use super::generator::{Generator, Target, Workload};
use super::procfs::settle;
use super::report::{Better, Metric, Results};
use super::{Bench, Seat, say};

/// Workloads with one request in flight measure latency; those with 3200 in flight measure throughput.
const WORKLOADS: [Workload; 4] = [
    Workload {
        name: "get 1 KB, 1 x 1",
        op: "get",
        data_bytes: 1024,
        connections: 1,
        outstanding: 1,
    },
    Workload {
        name: "set 100 B, 1 x 1",
        op: "set",
        data_bytes: 100,
        connections: 1,
        outstanding: 1,
    },
    Workload {
        name: "get 1 KB, 32 x 100",
        op: "get",
        data_bytes: 1024,
        connections: 32,
        outstanding: 100,
    },
    Workload {
        name: "set 100 B, 32 x 100",
        op: "set",
        data_bytes: 100,
        connections: 32,
        outstanding: 100,
    },
];

/// Runs every workload against each of the two servers in turn.
///
/// # Errors
/// When a server fails or sends a wrong reply.
pub fn measure(bench: &Bench, results: &mut Results) -> Result<()> {
    let mut baseline = bench.start(Seat::Baseline)?;
    let mut contender = bench.start(Seat::Contender)?;
    let targets = [&mut baseline, &mut contender].map(|server| Target {
        address: server.address(),
        pid: server.process().pid(),
    });
    compare(bench, &bench.generator, &targets, &WORKLOADS, results)?;
    baseline.stop()?;
    contender.stop()?;
    Ok(())
}

/// Runs the given workloads against two running servers. The first server is the baseline.
///
/// # Errors
/// When a server fails or sends a wrong reply.
pub(super) fn compare(
    bench: &Bench,
    generator: &Generator,
    targets: &[Target; 2],
    workloads: &[Workload],
    results: &mut Results,
) -> Result<()> {
    let plan = bench.plan;
    let pids = targets.map(|target| target.pid);
    say("warming up");
    for Target { address, pid } in targets {
        for workload in workloads {
            generator.load(workload, &[*address], &[*pid], 0, plan.first_warm_up_seconds)?;
        }
    }
    for workload in workloads {
        for pair in 0..plan.speed_pairs {
            for seat in Seat::order(pair) {
                let Target { address, pid } = targets[seat.index()];
                settle(&pids)?;
                let outcome = generator.load(workload, &[address], &[pid], plan.warm_up_seconds, plan.seconds)?;
                say(&format!(
                    "{}, pair {}, {}: {:.0} ops/s, p50 {:.0} us, p99 {:.0} us, CPU us/op: server {:.2}, generator {:.2}, {}",
                    workload.name,
                    pair + 1,
                    bench.product(seat).name(),
                    outcome.ops_per_second,
                    outcome.latency_us.p50,
                    outcome.latency_us.p99,
                    outcome.server_cpu_us_per_op,
                    outcome.generator_cpu_us_per_op,
                    outcome.tls.as_deref().unwrap_or("plain text"),
                ));
                let mut add = |name, unit, better, value| {
                    results.add(
                        seat,
                        Metric {
                            group: workload.name.to_owned(),
                            name,
                            unit,
                            better,
                        },
                        value,
                    );
                };
                add("throughput", "ops/s", Better::Higher, outcome.ops_per_second);
                add("latency p50", "us", Better::Lower, outcome.latency_us.p50);
                add("latency p99", "us", Better::Lower, outcome.latency_us.p99);
                add("latency p99.9", "us", Better::Lower, outcome.latency_us.p99_9);
                add("latency max", "us", Better::Lower, outcome.latency_us.max);
                add(
                    "server CPU per operation",
                    "us",
                    Better::Lower,
                    outcome.server_cpu_us_per_op,
                );
                add(
                    "generator CPU per operation",
                    "us",
                    Better::Neither,
                    outcome.generator_cpu_us_per_op,
                );
            }
        }
    }
    Ok(())
}

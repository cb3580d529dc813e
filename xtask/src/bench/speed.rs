//! Throughput, latency and CPU time under load.
//!
//! Both servers keep running throughout, so the JVM stays warm. One server idles while the other is measured.

use anyhow::Result;

use super::generator::{Generator, Target, Workload};
use super::procfs::settle;
use super::report::{Better, Results};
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
    let targets = [&mut baseline, &mut contender].map(|server| Target::one(server.address(), server.process().pid()));
    compare(bench, &bench.generator, &targets, &WORKLOADS, results)?;
    baseline.stop()?;
    contender.stop()?;
    Ok(())
}

/// Runs the given workloads against two running servers or ensembles. The first one is the baseline.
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
    let pids: Vec<u32> = targets.iter().flat_map(|target| target.pids.clone()).collect();
    say("warming up");
    for target in targets {
        for workload in workloads {
            generator.load(workload, target, 0.0, plan.first_warm_up_seconds)?;
        }
    }
    for workload in workloads {
        for pair in 0..plan.speed_pairs {
            for seat in Seat::order(pair) {
                settle(&pids)?;
                let outcome = generator.load(workload, &targets[seat.index()], plan.warm_up_seconds, plan.seconds)?;
                say(&format!(
                    "{}, pair {}, {}: {:.0} ops/s, p50 {:.0} us, p99 {:.0} us, CPU us/op: server {:.2}, generator {:.2}, {}",
                    workload.name,
                    pair + 1,
                    bench.name(seat),
                    outcome.ops_per_second,
                    outcome.latency_us.p50,
                    outcome.latency_us.p99,
                    outcome.server_cpu_us_per_op,
                    outcome.generator_cpu_us_per_op,
                    outcome.tls.as_deref().unwrap_or("plain text"),
                ));
                let mut add = |name, unit, better, value| results.add(seat, workload.name, (name, unit, better), value);
                add("throughput", "ops/s", Better::Higher, outcome.ops_per_second);
                add("latency p50", "us", Better::Lower, outcome.latency_us.p50);
                add("latency p99", "us", Better::Lower, outcome.latency_us.p99);
                add("latency p99.9", "us", Better::Lower, outcome.latency_us.p99_9);
                add("latency max", "us", Better::Lower, outcome.latency_us.max);
                let (server_us, generator_us) = (outcome.server_cpu_us_per_op, outcome.generator_cpu_us_per_op);
                add("server CPU per operation", "us", Better::Lower, server_us);
                add("generator CPU per operation", "us", Better::Neither, generator_us);
            }
        }
    }
    Ok(())
}

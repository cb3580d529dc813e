//! Throughput, latency and CPU time with TLS, and the number of clients that can connect per second.
//!
//! The servers and the load generator all authenticate with certificates, as ZooKeeper requires by default. TLS
//! sessions are never resumed.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use zebu_testkit::ports;
use zebu_testkit::server::Server;

use super::generator::{Generator, Target, Workload};
use super::procfs::settle;
use super::report::{Better, Results};
use super::{Bench, Seat, say, speed};
use crate::certificates::{Authority, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};

const WORKLOADS: [Workload; 2] = [
    Workload {
        name: "TLS, get 1 KB, 32 x 100",
        op: "get",
        data_bytes: 1024,
        connections: 32,
        outstanding: 100,
    },
    Workload {
        name: "TLS, set 100 B, 32 x 100",
        op: "set",
        data_bytes: 100,
        connections: 32,
        outstanding: 100,
    },
];

/// Runs all TLS benchmarks.
///
/// # Errors
/// When a server fails or sends a wrong reply.
pub fn measure(bench: &Bench, results: &mut Results) -> Result<()> {
    let folder = bench.folder.join("certificates");
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let authority = Authority::new("authority of the benchmark")?;
    write(&folder, "ca.pem", &authority.pem())?;
    // The generator shares the machine with the servers, so give it an ECDSA key, which needs less CPU time than an RSA
    // key.
    write(&folder, "client.pem", &authority.issue(&PKCS_ECDSA_P256_SHA256)?)?;
    let generator = bench.generator.with_tls(&folder);
    // Most ZooKeeper servers have RSA keys, because `keytool` and Kubernetes operators create them by default.
    let kinds: [(&SignatureAlgorithm, &str); 2] = [
        (&PKCS_RSA_SHA256, "TLS, new connections, RSA key of 2048 bits"),
        (&PKCS_ECDSA_P256_SHA256, "TLS, new connections, ECDSA key of 256 bits"),
    ];
    for (index, (kind, group)) in kinds.into_iter().enumerate() {
        write(&folder, "server.pem", &authority.issue(kind)?)?;
        let (baseline, of_baseline) = start(bench, Seat::Baseline, &folder)?;
        let (contender, of_contender) = start(bench, Seat::Contender, &folder)?;
        let targets = [of_baseline, of_contender];
        // The server's key type affects only handshakes, so measure throughput and latency with just one type.
        if index == 0 {
            speed::compare(bench, &generator, &targets, &WORKLOADS, results)?;
        }
        arrivals(bench, &generator, &targets, group, results)?;
        baseline.stop()?;
        contender.stop()?;
    }
    Ok(())
}

fn write(folder: &Path, name: &str, text: &str) -> Result<()> {
    let path = folder.join(name);
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Starts a server that accepts TLS connections.
fn start(bench: &Bench, seat: Seat, certificates: &Path) -> Result<(Server, Target)> {
    let port = ports::free_port()?;
    let certificates = certificates.display();
    let config = bench
        .config()?
        // Java ZooKeeper supports TLS only with Netty.
        .line("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory")
        .line(format!("secureClientPort={port}"))
        .line("secureClientPortAddress=127.0.0.1")
        .line(format!("ssl.keyStore.location={certificates}/server.pem"))
        .line(format!("ssl.trustStore.location={certificates}/ca.pem"));
    let mut server = bench.start_with(seat, &config)?;
    let target = Target::one(ports::loopback(port), server.process().pid());
    Ok((server, target))
}

/// Measures how many clients can connect per second.
fn arrivals(
    bench: &Bench,
    generator: &Generator,
    targets: &[Target; 2],
    group: &str,
    results: &mut Results,
) -> Result<()> {
    let plan = bench.plan;
    let pids: Vec<u32> = targets.iter().flat_map(|target| target.pids.clone()).collect();
    say("warming up");
    for target in targets {
        generator.arrivals(target, 0.0, plan.first_warm_up_seconds)?;
    }
    for pair in 0..plan.speed_pairs {
        for seat in Seat::order(pair) {
            let target = &targets[seat.index()];
            settle(&pids)?;
            let outcome = generator.arrivals(target, plan.warm_up_seconds, plan.seconds)?;
            say(&format!(
                "{group}, pair {}, {}: {:.0} per second, p50 {:.0} us, p99 {:.0} us, CPU us each: server {:.0}, generator {:.0}, {}",
                pair + 1,
                bench.name(seat),
                outcome.arrivals_per_second,
                outcome.latency_us.p50,
                outcome.latency_us.p99,
                outcome.server_cpu_us_per_arrival,
                outcome.generator_cpu_us_per_arrival,
                outcome.tls.as_deref().unwrap_or("plain text"),
            ));
            let mut add = |name, unit, better, value| results.add(seat, group, (name, unit, better), value);
            add("connections", "per second", Better::Higher, outcome.arrivals_per_second);
            add("latency p50", "us", Better::Lower, outcome.latency_us.p50);
            add("latency p99", "us", Better::Lower, outcome.latency_us.p99);
            let (server_us, generator_us) = (outcome.server_cpu_us_per_arrival, outcome.generator_cpu_us_per_arrival);
            add("server CPU per connection", "us", Better::Lower, server_us);
            add("generator CPU per connection", "us", Better::Neither, generator_us);
        }
    }
    Ok(())
}

//! Throughput, latency and CPU time with TLS, and the number of clients that can connect per second.
//!
//! The servers and the load generator all authenticate with certificates, as ZooKeeper requires by default. TLS
//! sessions are never resumed.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use zebu_testkit::ports;
use zebu_testkit::server::Server;

use super::generator::Target;
use super::report::Results;
use super::speed::Pair;
use super::{Bench, Seat, loads};
use crate::harness::certificates::{Authority, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};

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
        (&PKCS_RSA_SHA256, "TLS, RSA key of 2048 bits"),
        (&PKCS_ECDSA_P256_SHA256, "TLS, ECDSA key of 256 bits"),
    ];
    for (index, (kind, setting)) in kinds.into_iter().enumerate() {
        write(&folder, "server.pem", &authority.issue(kind)?)?;
        let (baseline, of_baseline) = start(bench, Seat::Baseline, &folder)?;
        let (contender, of_contender) = start(bench, Seat::Contender, &folder)?;
        // The server's key type affects only handshakes, so measure throughput and latency with just one type.
        let mut workloads = if index == 0 { loads::TLS.to_vec() } else { Vec::new() };
        workloads.push(loads::SESSIONS);
        let pair = Pair {
            bench,
            generator: &generator,
            setting,
            targets: [of_baseline, of_contender],
            ceilings: None,
        };
        pair.compare(&workloads, results)?;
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

//! zebu accepts no certificate chain that Java refuses.
//!
//! Each seed gives a trust store and a peer's certificates. `testdata/chains-in-java.txt` has Java's verdicts on the
//! first seeds, so the test needs no Java. They are those of JDK 17.0.21. Older updates fail with an exception when they
//! compare an IPv4 address with a constraint for IPv6. With such a JDK or a later one in `PATH`:
//!
//! - `ZEBU_TEST_SEEDS=4000..100000 cargo test -p zebu-tls --test chains` asks Java about later seeds.
//! - `ZEBU_RECORD=1` writes the file again, after a change of the generator or of what zebu accepts.

#![allow(clippy::unwrap_used)]

mod certificate;
mod invent;

use std::io::{Seek as _, Write as _};
use std::ops::Range;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use aws_lc_rs::digest::{Context, SHA256};
use zebu_tls::fuzzing::check_peer;

use crate::certificate::Certificate;
use crate::invent::Case;

const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");
const RECORDED_SEEDS: Range<u64> = 0..4000;
/// The time of all verdicts, in 2030.
const NOW: Duration = Duration::from_secs(1_900_000_000);

/// Who accepts a chain, as it is written in the file.
const BOTH: char = 'B';
const ONLY_JAVA: char = 'J';
const NEITHER: char = '-';

/// A case in its encoded form, and zebu's verdict.
struct Judged {
    seed: u64,
    /// The input for `Chains.java`.
    line: String,
    verdict: Result<(), String>,
}

/// Returns zebu's verdicts, and a digest of the cases.
fn judge(seeds: Range<u64>, with_lines: bool) -> (Vec<Judged>, String) {
    let mut digest = Context::new(&SHA256);
    let judged = Vec::from_iter(seeds.map(|seed| {
        let case = invent::case(seed);
        let all = case.trusted.iter().chain(&case.sent);
        all.for_each(|certificate| digest.update(&certificate.content()));
        judge_case(seed, &case, with_lines)
    }));
    (judged, hex::encode(digest.finish()))
}

fn judge_case(seed: u64, case: &Case, with_line: bool) -> Judged {
    let [trusted, sent] = [&case.trusted, &case.sent].map(|list| Vec::from_iter(list.iter().map(Certificate::signed)));
    let listed = |list: &[Vec<u8>]| Vec::from_iter(list.iter().map(hex::encode)).join(",");
    let role = if case.is_client { "client" } else { "server" };
    Judged {
        seed,
        line: match with_line {
            true => format!("{role} {} {}\n", listed(&trusted), listed(&sent)),
            false => String::new(),
        },
        verdict: check_peer(&sent, trusted, case.is_client, NOW),
    }
}

/// Returns Java's verdicts, one a line.
fn ask_java(judged: &[Judged]) -> String {
    let mut input = tempfile::tempfile().unwrap();
    for case in judged {
        input.write_all(case.line.as_bytes()).unwrap();
    }
    input.rewind().unwrap();
    let mut java = Command::new("java");
    java.arg(format!("{TESTDATA}/Chains.java"));
    let output = java.arg(NOW.as_secs().to_string()).stdin(input).output();
    let output = output.expect("seeds without a recorded verdict need `java`, 17.0.21 or later");
    let verdicts = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        verdicts.lines().count(),
        judged.len(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    verdicts
}

/// Returns whether Java accepts the chain under the name constraints of each authority alone, as RFC 5280 demands. When the
/// JDK merges two lists of several permitted names, it loses some of them. zebu does not imitate that.
fn fails_only_by_merging(seed: u64) -> bool {
    let variants = invent::with_one_constraint(seed);
    let judged = Vec::from_iter(variants.iter().map(|case| judge_case(seed, case, true)));
    judged.len() > 1 && ask_java(&judged).lines().all(|verdict| verdict == "accepted")
}

/// Returns whether the JDK has crashed on an empty domain in a certificate without which both accept the chain.
fn crashes_beside_the_path(seed: u64, of_java: &str) -> bool {
    let without = |index| {
        let mut case = invent::case(seed);
        case.sent.remove(index);
        judge_case(seed, &case, true)
    };
    let mut variants = (1..invent::case(seed).sent.len()).map(without);
    of_java.starts_with("java.lang.StringIndexOutOfBoundsException")
        && variants.any(|variant| variant.verdict.is_ok() && ask_java(&[variant]).trim() == "accepted")
}

/// Returns who accepts each chain. Panics if only zebu accepts one.
fn compare_with_java(judged: &[Judged]) -> String {
    let verdicts = ask_java(judged);
    let (mut marks, mut only_zebu) = (String::new(), Vec::new());
    for (Judged { seed, verdict, .. }, of_java) in judged.iter().zip(verdicts.lines()) {
        match (verdict, of_java == "accepted") {
            (Ok(()), true) => marks.push(BOTH),
            (Ok(()), false) if *seed >= RECORDED_SEEDS.end && fails_only_by_merging(*seed) => {
                println!("seed {seed}: the JDK cannot merge the name constraints");
            }
            (Ok(()), false) if *seed >= RECORDED_SEEDS.end && crashes_beside_the_path(*seed, of_java) => {
                println!("seed {seed}: the JDK crashes on a certificate that is not needed");
            }
            (Ok(()), false) => only_zebu.push(format!("seed {seed}: only zebu accepts: {of_java}")),
            (Err(cause), true) => {
                println!("seed {seed}: only Java accepts: {cause}");
                marks.push(ONLY_JAVA);
            }
            (Err(_), false) => marks.push(NEITHER),
        }
    }
    println!("both accept {} chains", marks.matches(BOTH).count());
    assert!(only_zebu.is_empty(), "{}", only_zebu.join("\n"));
    marks
}

#[test]
fn zebu_accepts_no_chain_that_java_refuses() {
    let (file, records) = (
        format!("{TESTDATA}/chains-in-java.txt"),
        env::var_os("ZEBU_RECORD").is_some(),
    );
    let seeds = match records {
        true => RECORDED_SEEDS,
        false => zebu_seeds::range(RECORDED_SEEDS.end),
    };
    let (judged, digest) = judge(seeds.start..seeds.end.min(RECORDED_SEEDS.end), records);
    if records {
        let lines = Vec::from_iter(compare_with_java(&judged).as_bytes().chunks(100).map(<[u8]>::to_vec));
        fs::write(&file, [digest.as_bytes(), b"\n", &lines.join(&b'\n'), b"\n"].concat()).unwrap();
    }
    let recorded = fs::read_to_string(file).unwrap();
    let (recorded_digest, marks) = recorded.split_once('\n').unwrap();
    let marks = marks.replace('\n', "");
    assert_eq!(marks.len(), RECORDED_SEEDS.count());
    if judged.len() == marks.len() {
        assert_eq!(
            digest, recorded_digest,
            "the cases have changed: run with ZEBU_RECORD=1"
        );
    }
    for Judged { seed, verdict, .. } in &judged {
        let mark = char::from(marks.as_bytes()[usize::try_from(*seed).unwrap()]);
        assert_eq!(
            verdict.is_ok(),
            mark == BOTH,
            "seed {seed}, recorded as {mark}: {verdict:?}"
        );
    }
    // A generator whose chains are nearly all valid, or nearly all invalid, would prove little.
    for mark in [BOTH, NEITHER] {
        assert!(marks.matches(mark).count() > marks.len() / 4, "{mark}");
    }
    let later = seeds.start.max(RECORDED_SEEDS.end)..seeds.end;
    if !later.is_empty() {
        compare_with_java(&judge(later, true).0);
    }
}

/// The nightly run has found these cases. The first has an `inhibitAnyPolicy` that is not critical. In the others, the
/// certificates are out of order, and Java's search for a path gives up.
#[test]
fn chains_that_only_java_used_to_refuse_are_refused() {
    for seed in [151_309_002, 151_302_918, 151_310_256, 151_322_472, 151_348_679] {
        assert!(judge(seed..seed + 1, false).0[0].verdict.is_err(), "{seed}");
    }
}

//! Upgrades an ensemble with TLS and SASL between its servers from an older zebu: one server at a time, under load, and
//! with unchanged files. No session may be lost.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::matrix::{self, CLIENTS, OPEN, SERVES_WITHIN};
use crate::harness::certificates::{Authority, PKCS_ECDSA_P256_SHA256};
use crate::harness::context::Context;
use crate::harness::protection::{Protection, Sasl};
use zebu_testkit::ensemble::{Ensemble, Place};
use zebu_testkit::load::{Load, Progress};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::tree;

const STOP_WITHIN: Duration = Duration::from_secs(20);
/// Number of requests that clients must complete before the next server is restarted.
const REQUESTS: u64 = 300;
/// Each server has its own key store in its working directory.
const KEY_STORE: &str = "key.pem";

/// An ensemble of three. The servers are upgraded in the order of their ids, and the last one leads at first.
pub(super) struct Case {
    sasl: Sasl,
}

pub(super) const CASES: [Case; 2] = [Case { sasl: Sasl::Password }, Case { sasl: Sasl::Kerberos }];

impl Case {
    pub(super) fn name(&self) -> String {
        format!("an upgrade and back{}", self.protection().name())
    }

    const fn protection(&self) -> Protection {
        Protection {
            tls: true,
            sasl: self.sasl,
        }
    }

    /// Returns the problems found.
    ///
    /// # Errors
    /// When a server does not come back, or clients make no progress.
    pub(super) fn run(&self, context: &Context, [old, new]: &[PathBuf; 2], dir: &Path) -> Result<Vec<String>> {
        let (mut setup, places) = (matrix::setup(false), Place::loopback_free(3)?);
        let _kdc = self.protection().add_to(&mut setup, &places, dir)?;
        // With `fips-mode=false`, the default for host names would not apply.
        setup
            .lines
            .retain(|line| !line.starts_with("fips-mode") && !line.starts_with("ssl.quorum."));
        setup.lines.push(format!("ssl.quorum.keyStore.location={KEY_STORE}"));
        setup
            .lines
            .push("ssl.quorum.trustStore.location=../authority.pem".to_owned());
        let authority = Authority::new("authority of the ensemble")?;
        fs::write(dir.join("authority.pem"), authority.pem())?;

        let installed = dir.join("zebu");
        symlink(old, &installed)?;
        let workspace = context.workspace().with_zebu_binary(installed.clone());
        let mut ensemble = Ensemble::prepare(&workspace, dir, &setup, &[Product::Zebu; 3], &places)?;
        for member in ensemble.members() {
            fs::write(
                member.folder().join(KEY_STORE),
                authority.issue(&PKCS_ECDSA_P256_SHA256)?,
            )?;
        }
        let mut run = || -> Result<Vec<String>> {
            ensemble.start_led_by(2, SERVES_WITHIN)?;
            let mut load = Load::new(&ensemble.servers(), &CLIENTS[..OPEN], Random::new(1))?;
            load.during(|progress| {
                for program in [new, old, new] {
                    fs::remove_file(&installed)?;
                    symlink(program, &installed)?;
                    restart_each(&mut ensemble, progress)?;
                }
                Ok(())
            })?;
            let (_, left) = load.finish(&ensemble.servers(), 0)?;
            let (report, lost) = (load.judge(false), load.tally().expired);
            ensure!(lost == 0, "{lost} sessions were lost");
            context.say(&format!("{} requests, {} writes", report.requests, report.writes));
            let violations = left.iter().chain(&report.violations).map(ToString::to_string);
            let problems = violations.chain(tree::of_all(&ensemble.clients())?).collect();
            mend_a_wrong_certificate(&mut ensemble, &authority).map(|()| problems)
        };
        let outcome = run();
        outcome.map_err(|error| ensemble.explain(error))
    }
}

fn restart_each(ensemble: &mut Ensemble, progress: &Progress<'_>) -> Result<()> {
    for index in 0..3 {
        progress.more(REQUESTS)?;
        ensemble.member(index).stop(STOP_WITHIN)?;
        ensemble.member(index).start()?;
        ensemble.wait_until_all_serve(SERVES_WITHIN)?;
    }
    progress.more(REQUESTS)
}

/// Checks that a server with a certificate for another name is left out, and that a log names the remedy. Then follows
/// that advice, without a restart.
fn mend_a_wrong_certificate(ensemble: &mut Ensemble, authority: &Authority) -> Result<()> {
    const REMEDY: &str = "give that server a certificate with its name";
    let (store, key) = (ensemble.member(0).folder().join(KEY_STORE), &PKCS_ECDSA_P256_SHA256);
    ensemble.member(0).stop(STOP_WITHIN)?;
    fs::write(&store, authority.issue_for(&["elsewhere.test"], key)?)?;
    ensemble.member(0).start()?;
    let members = ensemble.members();
    ensemble.until("a log says why the first server is left out", SERVES_WITHIN, || {
        let names_remedy = members.iter().any(|member| member.log_tail(1000).contains(REMEDY));
        ensure!(names_remedy, "none does");
        Ok(())
    })?;
    ensure!(
        !members[0].role().serves(),
        "a certificate for another name was accepted"
    );
    let renewed = store.with_extension("renewed");
    fs::write(&renewed, authority.issue(key)?)?;
    fs::rename(renewed, store)?;
    ensemble.wait_until_all_serve(SERVES_WITHIN).map(drop)
}

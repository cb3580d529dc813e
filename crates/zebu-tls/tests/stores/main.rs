//! Reads key stores written by `keytool` and OpenSSL. `testdata/make.sh` creates the files.

#![allow(clippy::unwrap_used)]

mod keys;
mod trust;

use std::path::{Path, PathBuf};

use zebu_tls::{Password, StoreFile};

/// Password for all test stores.
const PASSWORD: &str = "changeit";

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

fn store(name: &str, password: &str) -> StoreFile {
    store_at(path(name), password)
}

fn store_at(path: PathBuf, password: &str) -> StoreFile {
    StoreFile {
        path,
        format: None,
        password: Password::Given(password.into()),
    }
}

/// Returns the subjects of certificates, in the same order.
fn subjects<'a>(certificates: impl IntoIterator<Item = &'a rustls::pki_types::CertificateDer<'static>>) -> Vec<String> {
    let subjects = certificates.into_iter().map(zebu_tls::subject_name);
    subjects.collect::<Result<_, _>>().unwrap()
}

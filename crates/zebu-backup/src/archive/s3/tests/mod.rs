//! The client against servers of the test's own.
//!
//! The tests pass all variables themselves, and `Connection` refuses any other address than loopback in a test.

mod credentials;
mod server;
mod settings;
mod store;
mod tls;

use super::*;

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "hidden-key"),
    ("AWS_SECRET_ACCESS_KEY", "hidden-secret"),
];

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

/// A home directory with the files of the AWS tools.
struct Home(tempfile::TempDir);

impl Home {
    fn new(config: &str) -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        std::fs::create_dir(home.0.path().join(".aws")).unwrap();
        home.write(".aws/config", config);
        home
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }

    fn variables(&self, pairs: &[(&str, &str)]) -> Variables {
        variables(&[&[("HOME", self.0.path().to_str().unwrap())], pairs].concat())
    }
}

/// Returns the message of a failure, which must not have a secret.
#[track_caller]
fn message<T>(result: Result<T, impl ToString>) -> String {
    let text = result.err().expect("a failure").to_string();
    assert!(!text.contains("hidden"), "{text}");
    text
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

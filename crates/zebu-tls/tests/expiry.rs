//! Tests certificate expiry warnings.

#![allow(clippy::unwrap_used)]

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, KeyPair};
use zebu_tls::{ClientAuth, Password, StoreFile, TlsContext, TlsSettings, Use};

const DAY: Duration = Duration::from_secs(24 * 3600);

fn key_store(path: PathBuf, not_after: SystemTime) -> StoreFile {
    let mut params = CertificateParams::new(["zoo1".to_owned()]).unwrap();
    params.not_after = not_after.into();
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    std::fs::write(&path, key.serialize_pem() + &certificate.pem()).unwrap();
    StoreFile {
        path,
        format: None,
        password: Password::None,
    }
}

fn in_days(days: u32) -> SystemTime {
    SystemTime::now() + days * DAY
}

fn context(key_store: StoreFile) -> TlsContext {
    let settings = TlsSettings {
        key_store: Some(key_store),
        client_auth: ClientAuth::None,
        ..TlsSettings::default()
    };
    TlsContext::new(settings, Use::Accept).unwrap()
}

#[test]
fn time_until_expiry_is_known() {
    let dir = tempfile::tempdir().unwrap();
    let now = SystemTime::now();
    let context = context(key_store(dir.path().join("key.pem"), now + 100 * DAY));
    // Certificate timestamps have one-second resolution.
    for (days, expected) in [(0, 100), (99, 1), (101, -1)] {
        let left = context.seconds_until_expiry(now + days * DAY).unwrap();
        let expected: i64 = expected * 24 * 3600;
        assert!((expected - 1..=expected + 1).contains(&left), "{left}, not {expected}");
    }
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    /// Returns the number of warnings since the last call.
    fn warnings(&self) -> usize {
        let bytes = std::mem::take(&mut *self.0.lock().unwrap());
        String::from_utf8(bytes).unwrap().matches("expires soon").count()
    }
}

/// The clock is simulated, so the test does not take days.
#[tokio::test(start_paused = true)]
async fn warnings_repeat_each_day_until_the_certificate_is_renewed() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key.pem");
    let context = context(key_store(path.clone(), in_days(20)));
    assert_eq!(log.warnings(), 1, "at the start");
    let days = |count| tokio::time::timeout(count * DAY + DAY / 2, context.maintain());
    assert!(days(3).await.is_err());
    assert_eq!(log.warnings(), 3);
    key_store(path.clone(), in_days(10));
    assert!(days(0).await.is_err());
    assert_eq!(log.warnings(), 1, "the new certificate expires soon too");
    key_store(path, in_days(100));
    assert!(days(2).await.is_err());
    assert_eq!(log.warnings(), 0);
}

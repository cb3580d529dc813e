//! Runs the program of `credential_process`.

use std::io::Read as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use super::{Grant, Issued};
use crate::archive::s3::failure::Failure;

const RUN_MAX: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// Runs a program without a shell. Nothing that it prints is shown, because any of it may be secret.
pub(super) fn run(words: &[String]) -> Result<Issued, Failure> {
    let mut child = Command::new(&words[0])
        .args(&words[1..])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| Failure::Settings(format!("it cannot be started: {error}")))?;
    let output = output(&mut child);
    // Both do nothing if the program has ended.
    let _ = child.kill();
    let _ = child.wait();
    let text = String::from_utf8(output?).unwrap_or_default();
    match serde_json::from_str::<serde_json::Value>(&text) {
        Ok(json) if json["Version"] == 1 => Grant::from_json(&text),
        _ => Err(Failure::Settings(
            "its output is not JSON with \"Version\": 1".to_owned(),
        )),
    }
}

fn output(child: &mut Child) -> Result<Vec<u8>, Failure> {
    let stdout = child.stdout.take().expect("the output is piped");
    let (sender, receiver) = mpsc::channel();
    // The thread ends when the pipe is closed. A process that the program has left behind can delay that.
    thread::spawn(move || {
        let mut bytes = Vec::new();
        sender.send(stdout.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes))
    });
    let began = Instant::now();
    let late = || Failure::Broken(format!("it has not ended after {} seconds", RUN_MAX.as_secs()));
    let unreadable = |error| Failure::Broken(format!("its result cannot be read: {error}"));
    let bytes = receiver
        .recv_timeout(RUN_MAX)
        .map_err(|_| late())?
        .map_err(unreadable)?;
    while began.elapsed() < RUN_MAX {
        match child.try_wait().map_err(unreadable)? {
            Some(status) if status.success() => return Ok(bytes),
            Some(status) => {
                return Err(Failure::Settings(format!(
                    "it has failed ({status}); run it by hand to see why"
                )));
            }
            None => thread::sleep(Duration::from_millis(5)),
        }
    }
    Err(late())
}

//! Tests that the server raises its open file limit. Every connection needs a file descriptor, and shells start
//! processes with a low soft limit.

use std::fs;
use std::process::{Command, Stdio};

use crate::serving::Serving;

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
fn server_raises_its_soft_descriptor_limit_to_the_hard_limit() {
    let mut command = Command::new("sh");
    // Lower the soft limit on open files first. It may already be high on this system, and the test would then prove
    // nothing.
    command.args([
        "-c",
        "ulimit -Sn 256; exec \"$0\" \"$@\"",
        env!("CARGO_BIN_EXE_zebu"),
        "serve",
    ]);
    command.stderr(Stdio::null());
    let server = Serving::start(command);
    let text = fs::read_to_string(format!("/proc/{}/limits", server.id())).unwrap();
    let line = text.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let limits: Vec<&str> = line.split_whitespace().skip(3).take(2).collect();
    assert_eq!(limits[0], limits[1]);
}

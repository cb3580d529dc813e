//! `zebu --version`.

use std::process::Command;

#[test]
fn version_names_the_commit_and_the_zookeeper_release() {
    let output = Command::new(env!("CARGO_BIN_EXE_zebu"))
        .arg("--version")
        .output()
        .unwrap();
    assert!(output.status.success());
    let expected = [
        concat!("zebu ", env!("CARGO_PKG_VERSION")),
        concat!("commit ", env!("ZEBU_SOURCE_COMMIT")),
        "behaves like Apache ZooKeeper 3.9.7",
    ];
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(text.lines().collect::<Vec<_>>(), expected);
}

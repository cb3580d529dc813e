//! Tests `zebu man` and `zebu completions`.

use std::fs;
use std::process::Command;

fn zebu(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.args(arguments);
    command
}

#[test]
fn man_writes_pages_or_names_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man/man1");
    assert!(zebu(&["man"]).arg(&pages).status().unwrap().success());
    let page = fs::read_to_string(pages.join("zebu-serve.1")).unwrap();
    assert!(page.contains(r"\-\-ready\-file"), "{page}");

    let refused = zebu(&["man"]).arg(pages.join("zebu.1")).output().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("man1/zebu.1"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: the bash of macOS is too old")]
fn bash_completes_an_option() {
    let script = r#". <("$0" completions bash); COMP_WORDS=(zebu serve --rea) COMP_CWORD=2
        _zebu zebu --rea serve; echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash")
        .args(["-c", script, env!("CARGO_BIN_EXE_zebu")])
        .output()
        .unwrap();
    assert_eq!(output.stdout, b"--ready-file\n", "{output:?}");
}

#[test]
fn completions_end_quietly_at_a_closed_pipe() {
    let (_, writer) = std::io::pipe().unwrap();
    let output = zebu(&["completions", "zsh"]).stdout(writer).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

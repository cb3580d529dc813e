//! Tests with real-world shell scripts.

use proptest::prelude::*;

use super::*;

const WATCHED: [&str; 2] = ["JVMFLAGS", "SERVER_JVMFLAGS"];

fn environment(name: &str) -> Option<String> {
    match name {
        "HOME" => Some("/srv/zk".to_owned()),
        "SERVER_JVMFLAGS" => Some("-Dfrom=environment".to_owned()),
        _ => None,
    }
}

fn source(text: &str) -> (Option<String>, Vec<u32>) {
    Variables::new(&environment, &WATCHED, Outlook::Possible).read_text(text, Joined::Always);
    let mut variables = Variables::new(&environment, &WATCHED, Outlook::Certain);
    variables.read_text(text, Joined::Always);
    let value = variables.assigned("JVMFLAGS").map(|assigned| assigned.value.clone());
    let lines = variables.doubts.iter().filter_map(|doubt| match doubt.place {
        Place::File { line, .. } => Some(line),
        _ => None,
    });
    (value, lines.collect())
}

fn check(text: &str, value: &str) {
    assert_eq!(source(text), (Some(value.to_owned()), vec![]), "{text}");
}

#[test]
fn assignments_are_evaluated_as_in_a_shell() {
    check("JVMFLAGS=-Da=b", "-Da=b");
    check("export JVMFLAGS=\"-Xmx1g -Da=b\" # why", "-Xmx1g -Da=b");
    check("#!/bin/sh\n\n  JVMFLAGS='-Da=b'; export JVMFLAGS", "-Da=b");
    check("JVMFLAGS=\"-Da=b \\\n  -Dc=d\"\r\n", "-Da=b   -Dc=d");
    check("JVMFLAGS=-Da=b\\ c\\\n'd'\"e\"", "-Da=b cde");
    check("JVMFLAGS=\"-Da=\\\"b\\\" \\$x \\c\"", "-Da=\"b\" $x \\c");
    check("JVMFLAGS=-Da=b\nJVMFLAGS+=\" -Dc=d\"", "-Da=b -Dc=d");
    check("JVMFLAGS=\"-Da=b'c'#d\"", "-Da=b'c'#d");
    check("declare -x JVMFLAGS=-Da=b", "-Da=b");
    check("JVMFLAGS=x\nunset JVMFLAGS", "");
    check("ulimit -n 9999; umask 027\nJVMFLAGS=a && export JVMFLAGS", "a");
}

#[test]
fn references_are_followed() {
    check("JVMFLAGS=\"$JVMFLAGS -Da=b\"", " -Da=b");
    check(
        "JVMFLAGS=\"$SERVER_JVMFLAGS ${HOME}/x $HOME.y\"",
        "-Dfrom=environment /srv/zk/x /srv/zk.y",
    );
    check("HEAP=2g\nJVMFLAGS=-Xmx${HEAP}", "-Xmx2g");
    check(
        "JVMFLAGS=${A:-\"b c\"}${HOME:-no}${HOME:+yes}${A+no}${B-${A:=d}}",
        "b c/srv/zkyesd",
    );
    check("JVMFLAGS='$HOME'", "$HOME");
    check(": ${JVMFLAGS:=-Da=b} \"${JVMFLAGS:=no}\"", "-Da=b");
    check("CONF=~/conf\nJVMFLAGS=-Da=$CONF", "-Da=/srv/zk/conf");
    check("JVMFLAGS=\"~/conf\"", "~/conf");
    check("JVMFLAGS=5$", "5$");
}

#[test]
fn text_that_needs_a_shell_is_marked_as_unknown() {
    check("JVMFLAGS=\"-Xmx$(free -m | awk '{print $2}')m -Da=b\"", "-Xmx\0m -Da=b");
    check("JVMFLAGS=\"-Da=`hostname` $1 ${HOME%/} $((1+2))\"", "-Da=\0 \0 \0 \0");
    check("JVMFLAGS=$HOSTNAME", "\0");
    check("JVMFLAGS=(-Da=b -Dc=d)", "\0");
    check("if true; then A=b; fi\nJVMFLAGS=-Da=$A", "-Da=\0");
}

#[test]
fn lines_that_need_a_shell_are_reported() {
    let check = |text: &str, value: Option<&str>, lines: &[u32]| {
        assert_eq!(source(text), (value.map(str::to_owned), lines.to_vec()), "{text}");
    };
    check("JVMFLAGS=a\nif [ -f x ]; then\n  JVMFLAGS=b\nfi", Some("a"), &[3]);
    check("[ -n \"$X\" ] && JVMFLAGS=a", None, &[1]);
    check("test x ||\n  export JVMFLAGS=a\nJVMFLAGS=b", Some("b"), &[2]);
    check("(JVMFLAGS=a)\nJVMFLAGS=b", Some("b"), &[1]);
    check("f() {\n JVMFLAGS=a\n}\nJVMFLAGS=b", Some("b"), &[2]);
    check("case $X in\n a) JVMFLAGS=a;;\nesac", None, &[2]);
    check(". /no/such/file\nJVMFLAGS=b", Some("b"), &[1]);
    check("eval x", None, &[1]);
    check("JVMFLAGS=-Xmx1g -Da=b", None, &[1]);
    check("JVMFLAGS=a\nJVMFLAGS=\"b\nJVMFLAGS=c", Some("a"), &[2]);
    check("JVMFLAGS=a env", None, &[]);
    check("cat > x <<EOF\nJVMFLAGS=a\nEOF\nJVMFLAGS=b", Some("b"), &[]);
}

#[test]
fn values_have_a_maximum_length() {
    let doubled = "A=\"$A$A\"\n".repeat(200);
    let (value, _) = source(&format!("A=12345678\n{doubled}JVMFLAGS=$A"));
    let value = value.unwrap();
    assert!(value.len() <= VALUE_BYTES_MAX && value.chars().all(|c| c == UNKNOWN));
    let deep = "${x:-".repeat(100_000);
    let _ = source(&format!("JVMFLAGS={deep}"));
}

proptest! {
    #![proptest_config(zebu_seeds::cases(1000))]

    #[test]
    fn arbitrary_text_never_causes_a_panic(text in any::<String>()) {
        let _ = source(&text);
    }

    #[test]
    fn arbitrary_syntax_never_causes_a_panic(text in "[JVMFLAGS=\\-:+ab \"'`$(){}\\\\;&|<>#\\n]{0,80}") {
        let _ = source(&text);
    }

    #[test]
    fn quoted_values_are_unchanged(value in "[^'\\x00]{0,40}") {
        let text = format!("JVMFLAGS='{value}'\nexport JVMFLAGS");
        prop_assert_eq!(source(&text), (Some(value), vec![]));
    }
}

//! Tests system properties that are set in shell scripts such as `java.env`.

use std::fs;

use super::super::sections::limit32;
use super::super::*;
use super::{MINIMUM, strip};

/// Loads a minimal `zoo.cfg` from a directory that also contains `files`, given as (name, contents) pairs.
fn load_beside(files: &[(&str, &str)], properties: &SystemProperties) -> (Config, Vec<String>) {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let file = dir.path().join("zoo.cfg");
    fs::write(&file, MINIMUM).unwrap();
    let (config, notices) = Config::load(Some(&file), properties).unwrap();
    let here = format!("{}/", dir.path().display());
    (
        config,
        notices.iter().map(|notice| strip(&notice.to_string(), &here)).collect(),
    )
}

#[test]
fn options_that_are_not_exported_take_effect() {
    let manifest = "JVMFLAGS=\"-Xmx4G -Dzookeeper.snapCount=7 -Djute.maxbuffer=8388608\"\n";
    let (config, notices) = load_beside(&[("java.env", manifest)], &SystemProperties::default());
    assert_eq!(config.limits.jute_max_buffer_bytes, 8_388_608);
    assert_eq!(config.storage.snap_count, 7);
    assert_eq!(notices, ["java.env:1: JVM options have no effect: -Xmx4G"]);
}

#[test]
fn shell_file_overrides_environment_and_argument_overrides_shell_file() {
    let mut properties = SystemProperties::from_environment(|name| match name {
        "JVMFLAGS" => Some("-Dzookeeper.snapCount=5 -Dzookeeper.maxCnxns=5".to_owned()),
        "KAFKA_OPTS" => Some("-Dzookeeper.maxCnxns=6 -Dzookeeper.commitLogCount=600".to_owned()),
        _ => None,
    });
    let files = [
        (
            "zookeeper-env.sh",
            "SNAP=8\nJVMFLAGS=\"$JVMFLAGS -Dzookeeper.snapCount=7\"",
        ),
        ("java.env", "export JVMFLAGS=\"$JVMFLAGS -Dzookeeper.snapCount=$SNAP\""),
        ("environment", "JAVA_OPTS='-Dzookeeper.commitLogCount=700'"),
    ];
    let (config, notices) = load_beside(&files, &properties);
    assert_eq!(config.storage.snap_count, 8);
    assert_eq!(config.limits.max_cnxns, limit32(5));
    assert_eq!(config.ensemble.commit_log_count, 700);
    assert_eq!(
        notices,
        [
            "KAFKA_OPTS: \"zookeeper.commitLogCount\" has no effect: environment:1 overrides it",
            "KAFKA_OPTS: \"zookeeper.maxCnxns\" has no effect: java.env:1 overrides it",
        ]
    );
    properties.add_argument("zookeeper.snapCount=9");
    assert_eq!(load_beside(&files, &properties).0.storage.snap_count, 9);
}

#[test]
fn lines_that_need_a_shell_are_reported() {
    let text = "if [ -e /x ]; then\n  JVMFLAGS=-Dzookeeper.snapCount=7\nfi\n\
                SERVER_JVMFLAGS=\"-Dzookeeper.snapCount=$(nproc) -Xmx$(nproc)g -Dzookeeper.maxCnxns=5\"\n";
    let (config, notices) = load_beside(&[("java.env", text)], &SystemProperties::default());
    assert_eq!(config.storage.snap_count, 100_000);
    assert_eq!(config.limits.max_cnxns, limit32(5));
    assert_eq!(
        notices,
        [
            "java.env:2: this assignment depends on a condition that needs a shell, so it was ignored; set the properties in \
             zoo.cfg or with -D",
            "java.env:4: the value of \"-Dzookeeper.snapCount\" needs a shell to compute, so it was ignored; set it in zoo.cfg or \
             with -D",
            "java.env:4: JVM options have no effect: -Xmx...g",
        ]
    );
}

#[test]
fn files_already_sourced_by_a_script_are_not_read_again() {
    let environment = |name: &str| match name {
        "ZEBU_ENV_SOURCED" => Some("1".to_owned()),
        "JVMFLAGS" => Some("-Dzookeeper.snapCount=8".to_owned()),
        _ => None,
    };
    let files = [(
        "java.env",
        "JVMFLAGS=-Dzookeeper.snapCount=7; [ -e /x ] || JVMFLAGS=-Dzookeeper.snapCount=8",
    )];
    let (config, notices) = load_beside(&files, &SystemProperties::from_environment(environment));
    assert_eq!((config.storage.snap_count, notices), (8, vec![]));
}

#[test]
fn zoo_datadir_autocreate_disable_prevents_new_directories() {
    let files = [("zookeeper-env.sh", "ZOO_DATADIR_AUTOCREATE_DISABLE=1")];
    let (config, notices) = load_beside(&files, &SystemProperties::default());
    assert!(!config.storage.datadir_autocreate);
    assert_eq!(notices, Vec::<String>::new());
}

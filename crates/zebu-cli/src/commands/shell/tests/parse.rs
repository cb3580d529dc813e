//! Tests command parsing, and the errors reported for invalid commands.

use zebu_proto::client::{AddWatchMode, WatcherType};
use zebu_proto::{AclList, CreateMode};

use super::super::command::{Command, Create, DataForm, Limit, Members, Reconfig, Surplus, UsageError};
use super::super::words;
use crate::common::path::NodePath;

fn parse(line: &str) -> Result<Option<Command>, UsageError> {
    Command::parse(&words::split(line).unwrap())
}

fn path(text: &str) -> NodePath {
    NodePath::parse_sequential(text).unwrap()
}

#[test]
fn lines_are_parsed_into_commands() {
    let a = || path("/a");
    let (get, ls, set) = (
        |form, watch, stat| Command::Get {
            path: a(),
            form,
            watch,
            stat,
        },
        |watch, stat, recursive| Command::Ls {
            path: a(),
            watch,
            stat,
            recursive,
        },
        |data: &str, version, stat| Command::Set {
            path: a(),
            data: data.into(),
            version,
            stat,
        },
    );
    for (line, expected) in [
        ("get /a", get(DataForm::Plain, false, false)),
        ("get -s -w /a", get(DataForm::Plain, true, true)),
        ("get -sw /a", get(DataForm::Plain, true, true)),
        ("get /a -s", get(DataForm::Plain, false, true)),
        ("get -b /a", get(DataForm::Base64, false, false)),
        ("get -b -x /a", get(DataForm::Hex, false, false)),
        ("GET /a", get(DataForm::Plain, false, false)),
        ("ls -R -s -w /a", ls(true, true, true)),
        ("ls /a", ls(false, false, false)),
        ("set /a x", set("x", -1, false)),
        ("set -v 3 /a x", set("x", 3, false)),
        ("set -v3 /a x", set("x", 3, false)),
        ("set -sv 3 /a x", set("x", 3, true)),
        ("set /a x -v 3 -s", set("x", 3, true)),
        ("set -v -1 /a x", set("x", -1, false)),
        ("set -v 2 -v 2 /a x", set("x", 2, false)),
        ("set /a -7", set("-7", -1, false)),
        ("set /a -", set("-", -1, false)),
        ("set /a '-s'", set("-s", -1, false)),
        ("set -- /a -s", set("-s", -1, false)),
        ("set -b /a aGk=", set("hi", -1, false)),
        ("delete -v 2 /a", Command::Delete { path: a(), version: 2 }),
        ("deleteall /a", Command::DeleteAll { path: a(), batch: 1000 }),
        ("deleteall /a -b 7", Command::DeleteAll { path: a(), batch: 7 }),
        ("stat -w /a", Command::Stat { path: a(), watch: true }),
        ("getAcl -s /a", Command::GetAcl { path: a(), stat: true }),
        (
            "setAcl -R -v 4 /a world:anyone:cdrwa",
            Command::SetAcl {
                path: a(),
                acl: AclList::OPEN.to_vec(),
                version: 4,
                stat: false,
                recursive: true,
            },
        ),
        (
            "addauth digest bob:pw",
            Command::AddAuth {
                scheme: "digest".into(),
                auth: "bob:pw".into(),
            },
        ),
        (
            "addauth x",
            Command::AddAuth {
                scheme: "x".into(),
                auth: String::new(),
            },
        ),
        (
            "addWatch /a",
            Command::AddWatch {
                path: a(),
                mode: AddWatchMode::PersistentRecursive,
            },
        ),
        (
            "addWatch -m persistent /a",
            Command::AddWatch {
                path: a(),
                mode: AddWatchMode::Persistent,
            },
        ),
        (
            "removewatches /a",
            Command::RemoveWatches {
                path: a(),
                kind: WatcherType::Any,
                local: false,
            },
        ),
        (
            "removewatches /a -c -l",
            Command::RemoveWatches {
                path: a(),
                kind: WatcherType::Children,
                local: true,
            },
        ),
        (
            "removewatches -d /a",
            Command::RemoveWatches {
                path: a(),
                kind: WatcherType::Data,
                local: false,
            },
        ),
        (
            "removewatches -r /a",
            Command::RemoveWatches {
                path: a(),
                kind: WatcherType::PersistentRecursive,
                local: false,
            },
        ),
        ("sync /a", Command::Sync { path: a() }),
        ("getAllChildrenNumber /a", Command::GetAllChildrenNumber { path: a() }),
        ("getEphemerals", Command::GetEphemerals { path: None }),
        ("getEphemerals /a", Command::GetEphemerals { path: Some(a()) }),
        (
            "config -c -w -s",
            Command::Config {
                clients_only: true,
                watch: true,
                stat: true,
            },
        ),
        (
            "setquota -n 5 /a",
            Command::SetQuota {
                path: a(),
                limits: vec![(Limit::SoftNodes, 5)],
            },
        ),
        (
            "setquota -B 0 /a",
            Command::SetQuota {
                path: a(),
                limits: vec![(Limit::HardBytes, 0)],
            },
        ),
        (
            "delquota /a",
            Command::DelQuota {
                path: a(),
                limits: vec![],
            },
        ),
        (
            "delquota -N /a",
            Command::DelQuota {
                path: a(),
                limits: vec![Limit::HardNodes],
            },
        ),
        ("listquota /a", Command::ListQuota { path: Some(a()) }),
        ("printwatches", Command::PrintWatches { on: None }),
        ("printwatches off", Command::PrintWatches { on: Some(false) }),
        ("redo 3", Command::Redo { number: 3 }),
        ("help ls", Command::Help { about: Some("ls") }),
        ("ls -?", Command::Help { about: Some("ls") }),
        ("ls --help", Command::Help { about: Some("ls") }),
        ("connect", Command::Connect { servers: None }),
        ("quit", Command::Quit),
        ("exit", Command::Quit),
        ("whoami", Command::WhoAmI),
        (
            "reconfig -add server.4=h:1:2;3 -remove 1,2 -v 1f",
            Command::Reconfig(Reconfig {
                members: Members::Change {
                    joining: Some("server.4=h:1:2;3".into()),
                    leaving: Some("1,2".into()),
                },
                config_id: 0x1f,
                stat: false,
            }),
        ),
        (
            "reconfig -s -file f",
            Command::Reconfig(Reconfig {
                members: Members::File("f".into()),
                config_id: -1,
                stat: true,
            }),
        ),
    ] {
        assert_eq!(parse(line), Ok(Some(expected)), "{line}");
    }
    assert_eq!(parse(""), Ok(None));
}

#[test]
fn watch_is_accepted_after_the_arguments_as_before_3_5() {
    for (old, new) in [
        ("ls /a watch", "ls -w /a"),
        ("ls /a true", "ls -w /a"),
        ("get /a watch", "get -w /a"),
        ("get -s /a 1", "get -s -w /a"),
        ("stat /a watch", "stat -w /a"),
    ] {
        assert_eq!(parse(old), parse(new), "{old}");
    }
}

/// Since ZooKeeper 3.5, zkCli ignores the version in `delete /a 0` and deletes the node unconditionally. This shell
/// must do the same with `--zkcli`, and reject the command otherwise.
#[test]
fn surplus_words_are_ignored_only_for_scripts_of_zk_cli() {
    for (line, same, remark) in [
        ("set /a data 2", "set /a data", "set ignores the version 2"),
        ("set -v 3 /a data 2", "set -v 3 /a data", "set ignores the version 2"),
        ("delete /a 0", "delete /a", "delete ignores the version 0"),
        ("delete /a -1", "delete /a", "delete ignores the version -1"),
        ("set /a two words", "set /a two", "set ignores \"words\""),
        ("quit now", "quit", "quit ignores \"now\""),
    ] {
        let read = |surplus| Command::read(&words::split(line).unwrap(), surplus);
        let parsed = read(Surplus::Ignored).unwrap().unwrap();
        assert_eq!(Some(parsed.command), parse(same).unwrap(), "{line}");
        assert!(parsed.remark.unwrap().starts_with(remark), "{line}");
        assert!(
            matches!(read(Surplus::Refused), Err(UsageError::Surplus { .. })),
            "{line}"
        );
    }
}

#[test]
fn only_data_may_contain_bytes_that_are_not_utf8() {
    let read = |line: &[u8]| Command::parse(&words::split(line).unwrap());
    let Ok(Some(Command::Set { data, .. })) = read(b"set /a caf\xe9") else {
        panic!("a set")
    };
    assert_eq!(data, b"caf\xe9");
    for line in [&b"set /caf\xe9 x"[..], b"create /a x w\xe9:a:r", b"set -v \xe9 /a x"] {
        assert!(matches!(read(line), Err(UsageError::Encoding(_))), "{line:?}");
    }
}

#[test]
fn options_of_create_select_the_mode() {
    for (line, mode, ttl_ms) in [
        ("create /a", CreateMode::Persistent, -1),
        ("create -e /a", CreateMode::Ephemeral, -1),
        ("create -s /a", CreateMode::PersistentSequential, -1),
        ("create -s -e /a", CreateMode::EphemeralSequential, -1),
        ("create -c /a", CreateMode::Container, -1),
        ("create -t 5 /a", CreateMode::PersistentWithTtl, 5),
        (
            "create -s -t 1099511627775 /a",
            CreateMode::PersistentSequentialWithTtl,
            1_099_511_627_775,
        ),
    ] {
        let expected = Command::Create(Create {
            path: path("/a"),
            data: None,
            acl: AclList::OPEN.to_vec(),
            mode,
            ttl_ms,
        });
        assert_eq!(parse(line), Ok(Some(expected)), "{line}");
    }
}

#[test]
fn usage_errors_name_the_reason() {
    for (line, message) in [
        ("frobnicate", "Command not found: frobnicate"),
        ("ls", "ls needs path"),
        ("set /a", "set needs data"),
        ("ls -q /", "ls has no option -q"),
        ("ls -sq /", "ls has no option -sq"),
        ("set /a two words", "set: unexpected argument \"words\""),
        ("ls / true true", "ls: unexpected argument \"true\""),
        ("delete /a x", "delete: unexpected argument \"x\""),
        ("set /a x -v", "set -v needs a value: version"),
        (
            "set -v x /a y",
            "version must be a number from -2147483648 to 2147483647, not \"x\"",
        ),
        (
            "set -v 2147483648 /a y",
            "version must be a number from -2147483648 to 2147483647, not \"2147483648\"",
        ),
        (
            "deleteall -b 0 /a",
            "batch size must be a number from 1 to 100000, not \"0\"",
        ),
        (
            "create -c -e /a",
            "a container (-c) cannot be ephemeral or sequential or have a ttl",
        ),
        (
            "create -c -t 1 /a",
            "a container (-c) cannot be ephemeral or sequential or have a ttl",
        ),
        (
            "create -e -t 1 /a",
            "an ephemeral znode (-e) has no ttl (-t): it is deleted when its session ends",
        ),
        (
            "create -t 0 /a",
            "ttl must be a number from 1 to 1099511627775, not \"0\"",
        ),
        (
            "create -t 1099511627776 /a",
            "ttl must be a number from 1 to 1099511627775, not \"1099511627776\"",
        ),
        ("create a", "Path must start with / character"),
        ("create -s y /node", "Path must start with / character"),
        ("create /a/", "Path must not end with / character"),
        (
            "create /a//b",
            "Invalid path string \"/a//b\" caused by empty node name specified @3",
        ),
        (
            "create /a x world:anyone",
            "entry 1 of the ACL is not of the form scheme:id:perms",
        ),
        (
            "setAcl /a world:anyone:q",
            "entry 1 of the ACL must end in permissions, which are the letters c, d, r, w and a",
        ),
        (
            "addWatch -m both /a",
            "\"BOTH\" is not one of PERSISTENT, PERSISTENT_RECURSIVE",
        ),
        ("setquota /a", "setquota needs one of -n, -b, -N and -B"),
        (
            "setquota -n 0 /a",
            "val must be a number from 1 to 9223372036854775807, not \"0\"",
        ),
        (
            "setquota -b -1 /a",
            "val must be a number from 0 to 9223372036854775807, not \"-1\"",
        ),
        ("reconfig", "one of -file, -members, -add and -remove is needed"),
        (
            "reconfig -file f -add x",
            "all members come from -file or from -members, without -add and -remove",
        ),
        (
            "reconfig -add x -v zz",
            "\"zz\" is not one of the hexadecimal versions that config shows",
        ),
        ("printwatches maybe", "\"maybe\" is not one of on, off"),
        ("redo -1", "Command index out of range"),
        (
            "redo x",
            "number must be a number from -2147483648 to 2147483647, not \"x\"",
        ),
        ("help nosuch", "Command not found: nosuch"),
        (
            "connect a:b:c",
            "\"a:b:c\" is not a host; write an IPv6 address in brackets, as in [::1]:2181",
        ),
        ("quit now", "quit: unexpected argument \"now\""),
    ] {
        let error = parse(line).unwrap_err();
        assert_eq!(error.to_string(), message, "{line}");
    }
    let error = parse("set -b /a !!").unwrap_err();
    assert!(
        error.to_string().starts_with("the data is not valid base64: "),
        "{error}"
    );
}

#[test]
fn hints_say_what_to_write() {
    for (line, hint) in [
        ("lss /", Some("did you mean ls? help lists the commands")),
        ("getChildren /", Some("help lists the commands")),
        ("rmr /a", Some("did you mean deleteall? help lists the commands")),
        (
            "set /a two words",
            Some(
                "usage: set [-s] [-v version] [-b] [-f file] path [data]; words with blanks in them need quotes: 'a b'",
            ),
        ),
        (
            "delete /a 3",
            Some(
                "usage: delete [-v version] path; write a version as -v 3; words with blanks in them need quotes: 'a b'",
            ),
        ),
        ("create a", Some("write /a")),
        ("create ''", None),
        ("ls", Some("usage: ls [-s] [-w] [-R] path")),
    ] {
        let words = words::split(line).unwrap();
        let error = Command::parse(&words).unwrap_err();
        assert_eq!(error.hint(Some(&words[0].text)).as_deref(), hint, "{line}");
    }
}

#[test]
fn no_option_drops_one_of_two_values() {
    for spec in super::super::spec::COMMANDS {
        for option in spec.options.iter().filter(|option| option.value.is_some()) {
            let line = format!("{} -{1} 1 /a -{1} 2", spec.name, option.name);
            assert_eq!(parse(&line), Err(UsageError::Repeated(option.name)), "{line}");
        }
    }
}

//! The table of all commands, with their options, arguments and help texts.
//!
//! Parsing, completion and help use this table. zkCli's commands and options have the same names here.

/// Description of a command.
pub(crate) struct Spec {
    pub(crate) verb: Verb,
    pub(crate) name: &'static str,
    pub(crate) options: &'static [OptionSpec],
    pub(crate) arguments: &'static [Argument],
    pub(crate) about: &'static str,
    /// Examples, each a complete command line.
    pub(crate) examples: &'static [&'static str],
}

/// Identifies a shell command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table describes each command")]
pub(crate) enum Verb {
    AddAuth,
    AddWatch,
    Close,
    Config,
    Connect,
    Cp,
    Create,
    Delete,
    DeleteAll,
    DelQuota,
    Du,
    Export,
    Find,
    Get,
    GetAcl,
    GetAllChildrenNumber,
    GetEphemerals,
    Help,
    History,
    Import,
    ListQuota,
    Ls,
    Mv,
    PrintWatches,
    Quit,
    Reconfig,
    Redo,
    RemoveWatches,
    Set,
    SetAcl,
    SetQuota,
    Stat,
    Sync,
    Tree,
    Version,
    WhoAmI,
}

/// An option such as `-s`, or `-v version` if it takes a value.
pub(crate) struct OptionSpec {
    /// Name without the dash. Single-letter options can be combined.
    pub(crate) name: &'static str,
    /// Name of the option's value in the help text. `None` if the option takes no value.
    pub(crate) value: Option<&'static str>,
    pub(crate) about: &'static str,
}

/// A positional argument.
pub(crate) struct Argument {
    pub(crate) name: &'static str,
    pub(crate) required: bool,
}

impl Spec {
    /// Returns the usage line: the name, the options and the arguments.
    pub(crate) fn usage(&self) -> String {
        let mut usage = self.name.to_owned();
        for option in self.options {
            match option.value {
                None => usage.push_str(&format!(" [-{}]", option.name)),
                Some(value) => usage.push_str(&format!(" [-{} {value}]", option.name)),
            }
        }
        for argument in self.arguments {
            let Argument { name, required } = argument;
            usage.push_str(&if *required {
                format!(" {name}")
            } else {
                format!(" [{name}]")
            });
        }
        usage
    }

    /// Finds a command by its exact name, falling back to a case-insensitive match.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|spec| spec.name == name).or_else(|| {
            let alias = if name == "exit" { "quit" } else { name };
            COMMANDS.iter().find(|spec| spec.name.eq_ignore_ascii_case(alias))
        })
    }

    /// Returns the option that replaced this command's trailing argument in ZooKeeper 3.5. For example, `ls / watch`
    /// became `ls -w /`, and `delete /a 3` became `delete -v 3 /a`. Scripts still use the old syntax.
    pub(crate) const fn last_option(&self) -> Option<&'static str> {
        match self.verb {
            Verb::Get | Verb::Ls | Verb::Stat => Some("w"),
            Verb::Delete | Verb::Set => Some("v"),
            _ => None,
        }
    }

    /// Returns the option with this name, if the command has one.
    pub(crate) fn option(&self, name: &str) -> Option<&'static OptionSpec> {
        self.options.iter().find(|option| option.name == name)
    }
}

const fn flag(name: &'static str, about: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        value: None,
        about,
    }
}

const fn valued(name: &'static str, value: &'static str, about: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        value: Some(value),
        about,
    }
}

const fn required(name: &'static str) -> Argument {
    Argument { name, required: true }
}

const fn optional(name: &'static str) -> Argument {
    Argument { name, required: false }
}

const STAT: OptionSpec = flag("s", "also show the znode's stat");
const WATCH: OptionSpec = flag("w", "set a watch, which reports the next change");
const OVERWRITE: OptionSpec = flag(
    "overwrite",
    "if a znode already exists at the target, overwrite its data and its ACL",
);
const KEEP: OptionSpec = flag(
    "keep",
    "if a znode already exists at the target, keep its data and its ACL. Create only the missing znodes",
);
const ACL: OptionSpec = valued("acl", "acl", "give all znodes this ACL instead of their own");
const MIXED: OptionSpec = flag(
    "mixed",
    "go on if other clients change the subtree meanwhile. The result may mix values from different moments",
);
const COUNTERS: OptionSpec = valued(
    "counters",
    "how",
    "whether the new znodes get the sequence counters and data versions of the originals, which can take many writes. \
     `raise` copies all these numbers, `try` stops after ten million writes, and `leave` copies none",
);
const PATH: &[Argument] = &[required("path")];

/// All commands in alphabetical order.
pub(crate) const COMMANDS: &[Spec] = &[
    Spec {
        verb: Verb::AddWatch,
        name: "addWatch",
        options: &[valued(
            "m",
            "mode",
            "`PERSISTENT` watches the znode and its list of children. `PERSISTENT_RECURSIVE`, the default, watches the \
             whole subtree",
        )],
        arguments: PATH,
        about: "set a persistent watch, which reports every change from now on",
        examples: &["addWatch /app", "addWatch -m PERSISTENT /app/config"],
    },
    Spec {
        verb: Verb::AddAuth,
        name: "addauth",
        options: &[],
        arguments: &[required("scheme"), optional("auth")],
        about: "log in, for example with a password; the shell does not save this command in its history file",
        examples: &["addauth digest bob:secret"],
    },
    Spec {
        verb: Verb::Close,
        name: "close",
        options: &[],
        arguments: &[],
        about: "close the session",
        examples: &[],
    },
    Spec {
        verb: Verb::Config,
        name: "config",
        options: &[
            flag("c", "show only the configuration's version and the client addresses"),
            WATCH,
            STAT,
        ],
        arguments: &[],
        about: "show the ensemble's configuration",
        examples: &["config", "config -c"],
    },
    Spec {
        verb: Verb::Connect,
        name: "connect",
        options: &[],
        arguments: &[optional("host:port")],
        about: "open a new session, by default with the same servers",
        examples: &["connect localhost:2181", "connect zk1:2181,zk2:2181/app"],
    },
    Spec {
        verb: Verb::Cp,
        name: "cp",
        options: &[
            OVERWRITE,
            KEEP,
            ACL,
            COUNTERS,
            MIXED,
            flag("r", "has no effect, because descendants are always copied"),
        ],
        arguments: &[required("path"), required("target")],
        about: "copy a znode and all znodes below it to a new path. Ephemeral znodes are not copied",
        examples: &["cp /app /app-test", "cp -overwrite /staging/config /live/config"],
    },
    Spec {
        verb: Verb::Create,
        name: "create",
        options: &[
            flag(
                "s",
                "create a sequential znode: the server appends a rising number to the name",
            ),
            flag(
                "e",
                "create an ephemeral znode, which is deleted when this session ends",
            ),
            flag(
                "c",
                "create a container znode, which the server deletes after its last child is gone",
            ),
            valued(
                "t",
                "ttl",
                "give the znode a time to live, such as 5m. The server deletes the znode once it has no children and \
                 has not changed for that long. A number alone means milliseconds",
            ),
        ],
        arguments: &[required("path"), optional("data"), optional("acl")],
        about: "create a znode",
        examples: &[
            "create /app",
            "create /app/greeting 'hello world'",
            "create -e -s /app/lock- '' digest:bob:HASH:cdrwa,world:anyone:r",
        ],
    },
    Spec {
        verb: Verb::Delete,
        name: "delete",
        options: &[valued("v", "version", "act only if the znode has this data version")],
        arguments: PATH,
        about: "delete a znode that has no children",
        examples: &["delete /app/greeting", "delete -v 3 /app/greeting"],
    },
    Spec {
        verb: Verb::DeleteAll,
        name: "deleteall",
        options: &[valued(
            "b",
            "batch size",
            "number of znodes to delete in each transaction, 1000 by default",
        )],
        arguments: PATH,
        about: "delete a znode and all znodes below it",
        examples: &["deleteall /app"],
    },
    Spec {
        verb: Verb::DelQuota,
        name: "delquota",
        options: &[
            flag("n", "remove the soft limit on the number of znodes"),
            flag("b", "remove the soft limit on bytes of data"),
            flag("N", "remove the hard limit on the number of znodes"),
            flag("B", "remove the hard limit on bytes of data"),
        ],
        arguments: PATH,
        about: "remove all limits that `setquota` has set on a znode, or only the limit that you select with an option",
        examples: &["delquota /app", "delquota -N /app"],
    },
    Spec {
        verb: Verb::Du,
        name: "du",
        options: &[
            valued("d", "depth", "how many levels below the path to list, 1 by default"),
            flag("h", "show KiB, MiB and GiB"),
        ],
        arguments: &[optional("path")],
        about: "show the size of each subtree, in bytes of data and in znodes",
        examples: &["du /", "du -h -d 2 /app"],
    },
    Spec {
        verb: Verb::Export,
        name: "export",
        options: &[
            ACL,
            valued(
                "counters",
                "how",
                "with `leave`, the export omits sequence counters and data versions. Use `try` if the server is \
                 ClickHouse Keeper (ClickHouse's replacement for ZooKeeper), because zebu can only estimate that \
                 server's counters",
            ),
            MIXED,
        ],
        arguments: &[required("path"), optional("file")],
        about: "write a subtree to standard output or a new file, including its data, ACLs, kinds, sequence counters \
                and versions",
        examples: &["export /app", "export /app app.jsonl"],
    },
    Spec {
        verb: Verb::Find,
        name: "find",
        options: &[
            valued(
                "name",
                "pattern",
                "find znodes whose name matches this pattern, which may contain the wildcards `*`, `?` and `[a-z]`",
            ),
            valued(
                "data",
                "regex",
                "find znodes whose data contains a match of this regular expression",
            ),
            valued(
                "acl",
                "pattern",
                "find znodes whose ACL has an entry that matches this pattern. The pattern can name a scheme, a scheme \
                 and a user, or a whole entry with all its permissions, and may contain wildcards",
            ),
            flag(
                "printacl",
                "show each znode's ACL before its path, without the hashes of passwords",
            ),
            valued("type", "type", "find znodes of this type: ephemeral or persistent"),
            valued(
                "older",
                "age",
                "find znodes whose data has not been set for longer than this time, such as 15m or 7d",
            ),
            valued(
                "newer",
                "age",
                "find znodes whose data was last set less than this time ago",
            ),
            flag("empty", "find znodes that have no children, even if they hold data"),
            valued(
                "mindepth",
                "n",
                "skip znodes that are fewer than n levels below the path. A value of 1 skips only the path itself",
            ),
            valued("maxdepth", "n", "search at most n levels below the path"),
            flag(
                "delete",
                "delete the znodes that are found. A znode is kept if it has changed since the search found it. \
                 Ephemeral znodes are deleted only if you add `-type ephemeral`",
            ),
            flag(
                "force",
                "make -delete skip a safety check. If the leader is a Java server, the shell cannot always tell \
                 whether another client has just deleted a matching znode and created it again. With this option, the \
                 shell deletes the znode anyway",
            ),
        ],
        arguments: &[optional("path")],
        about: "list the znodes of a subtree that meet all the conditions that you give as options",
        examples: &[
            "find /app -name 'lock-*'",
            "find / -type ephemeral -data 'db[12]:5432'",
            "find / -acl world -printacl",
            "find /locks -mindepth 1 -empty -older 7d -delete",
        ],
    },
    Spec {
        verb: Verb::Get,
        name: "get",
        options: &[
            STAT,
            WATCH,
            flag("b", "show the data in base64"),
            flag("x", "show the data as a hex dump"),
            valued("f", "file", "write the exact data to this file"),
        ],
        arguments: PATH,
        about: "show a znode's data",
        examples: &[
            "get /app/greeting",
            "get -s -x /app/greeting",
            "get -f greeting.txt /app/greeting",
        ],
    },
    Spec {
        verb: Verb::GetAcl,
        name: "getAcl",
        options: &[STAT],
        arguments: PATH,
        about: "show a znode's access control list",
        examples: &["getAcl /app"],
    },
    Spec {
        verb: Verb::GetAllChildrenNumber,
        name: "getAllChildrenNumber",
        options: &[],
        arguments: PATH,
        about: "count all descendants of a znode",
        examples: &["getAllChildrenNumber /app"],
    },
    Spec {
        verb: Verb::GetEphemerals,
        name: "getEphemerals",
        options: &[],
        arguments: &[optional("path")],
        about: "list this session's ephemeral znodes, optionally only those whose path starts with PATH",
        examples: &["getEphemerals", "getEphemerals /app"],
    },
    Spec {
        verb: Verb::Help,
        name: "help",
        options: &[],
        arguments: &[optional("command")],
        about: "list all commands, or explain one",
        examples: &["help", "help create"],
    },
    Spec {
        verb: Verb::History,
        name: "history",
        options: &[],
        arguments: &[],
        about: "list the last commands",
        examples: &[],
    },
    Spec {
        verb: Verb::Import,
        name: "import",
        options: &[
            OVERWRITE,
            KEEP,
            ACL,
            COUNTERS,
            flag("dry-run", "change nothing, and list what the import would do"),
        ],
        arguments: &[optional("path"), optional("file")],
        about: "create the znodes that `export` has written to a file or a pipe. Unless you give a path, they get \
                their original paths",
        examples: &["import app.jsonl", "import -overwrite /app-test app.jsonl"],
    },
    Spec {
        verb: Verb::ListQuota,
        name: "listquota",
        options: &[],
        arguments: &[optional("path")],
        about: "show a znode's quota, and how much of it is used. Without a path, show all quotas",
        examples: &["listquota /app", "listquota"],
    },
    Spec {
        verb: Verb::Ls,
        name: "ls",
        options: &[
            STAT,
            flag("w", "set a watch, which reports the next change of the list"),
            flag("R", "include all znodes below"),
        ],
        arguments: PATH,
        about: "list a znode's children",
        examples: &["ls /", "ls -R /app"],
    },
    Spec {
        verb: Verb::Mv,
        name: "mv",
        options: &[
            OVERWRITE,
            flag(
                "keep",
                "move even if the target already exists. The move fails if a znode exists in both places with \
                 different contents",
            ),
            COUNTERS,
        ],
        arguments: &[required("path"), required("target")],
        about: "move a znode and all znodes below it to a new path",
        examples: &["mv /app/old /app/new"],
    },
    Spec {
        verb: Verb::PrintWatches,
        name: "printwatches",
        options: &[],
        arguments: &[optional("on|off")],
        about: "show or set whether watch events are printed",
        examples: &["printwatches off"],
    },
    Spec {
        verb: Verb::Quit,
        name: "quit",
        options: &[],
        arguments: &[],
        about: "close the session and leave the shell; `exit` does the same",
        examples: &[],
    },
    Spec {
        verb: Verb::Reconfig,
        name: "reconfig",
        options: &[
            STAT,
            valued(
                "v",
                "version",
                "act only if the configuration has this version, given in hex",
            ),
            valued(
                "file",
                "path",
                "replace all members with the server.N lines in this file",
            ),
            valued(
                "members",
                "id=host:port:port;port,...",
                "replace all members with the servers in this list",
            ),
            valued("add", "id=host:port:port;port,...", "members to add or change"),
            valued("remove", "id,...", "members to remove"),
        ],
        arguments: &[],
        about: "change the members of the ensemble",
        examples: &[
            "reconfig -add server.4=zk4:2888:3888;2181",
            "reconfig -remove 2,3",
            "reconfig -file members.cfg",
        ],
    },
    Spec {
        verb: Verb::Redo,
        name: "redo",
        options: &[],
        arguments: &[required("number")],
        about: "run an earlier command again, by its number in the output of `history`",
        examples: &["redo 3"],
    },
    Spec {
        verb: Verb::RemoveWatches,
        name: "removewatches",
        options: &[
            flag("c", "remove only the watches on the znode's list of children"),
            flag("d", "remove only the watches on the znode itself and its data"),
            flag("p", "remove only the watches set with `addWatch -m PERSISTENT`"),
            flag(
                "r",
                "remove only the watches that `addWatch` has set on the whole subtree",
            ),
            flag("a", "remove all kinds of watches (default)"),
            flag(
                "l",
                "if no server can be reached, still remove the watches from the shell's own list",
            ),
        ],
        arguments: PATH,
        about: "remove this session's watches from a znode",
        examples: &["removewatches /app", "removewatches -d /app"],
    },
    Spec {
        verb: Verb::Set,
        name: "set",
        options: &[
            STAT,
            valued("v", "version", "act only if the znode has this data version"),
            flag("b", "the data is given in base64"),
            valued("f", "file", "take the exact data from this file"),
        ],
        arguments: &[required("path"), optional("data")],
        about: "set a znode's data",
        examples: &[
            "set /app/greeting 'good morning'",
            "set -v 3 /app/greeting {\"x\":1}",
            "set -f app.conf /app/config",
        ],
    },
    Spec {
        verb: Verb::SetAcl,
        name: "setAcl",
        options: &[
            STAT,
            valued(
                "v",
                "version",
                "act only if the znode has this ACL version, which counts the changes of its ACL",
            ),
            flag("R", "include all znodes below"),
            flag("add", "add the given entries, and keep the others"),
            flag(
                "remove",
                "remove the entries that match a pattern, as in `find -acl`, and keep the others",
            ),
        ],
        arguments: &[required("path"), required("acl")],
        about: "set a znode's access control list; the letters `cdrwa` stand for create, delete, read, write and admin",
        examples: &[
            "setAcl /app world:anyone:r,ip:10.0.0.0/8:cdrwa",
            "setAcl -R /app auth::cdrwa",
            "setAcl -R -add /app ip:10.0.0.0/8:r",
            "setAcl -R -remove /app digest:shop",
        ],
    },
    Spec {
        verb: Verb::SetQuota,
        name: "setquota",
        options: &[
            valued(
                "n",
                "val",
                "soft limit on the number of znodes, including the root of the subtree",
            ),
            valued("b", "val", "soft limit on bytes of data"),
            valued("N", "val", "hard limit on the number of znodes"),
            valued("B", "val", "hard limit on bytes of data"),
        ],
        arguments: PATH,
        about: "limit the size of a subtree. A soft limit is only for monitoring. Servers with enforceQuota=true \
                refuse writes that exceed a hard limit",
        examples: &["setquota -N 10000 /app", "setquota -b 1000000 /app"],
    },
    Spec {
        verb: Verb::Stat,
        name: "stat",
        options: &[WATCH],
        arguments: PATH,
        about: "show a znode's metadata (its stat)",
        examples: &["stat /app", "stat -w /not-there-yet"],
    },
    Spec {
        verb: Verb::Sync,
        name: "sync",
        options: &[],
        arguments: PATH,
        about: "wait until the server has caught up with the leader",
        examples: &["sync /app"],
    },
    Spec {
        verb: Verb::Tree,
        name: "tree",
        options: &[valued("d", "depth", "show only this many levels")],
        arguments: &[optional("path")],
        about: "draw a znode and all znodes below it",
        examples: &["tree /app", "tree -d 2 /"],
    },
    Spec {
        verb: Verb::Version,
        name: "version",
        options: &[],
        arguments: &[],
        about: "show this program's version",
        examples: &[],
    },
    Spec {
        verb: Verb::WhoAmI,
        name: "whoami",
        options: &[],
        arguments: &[],
        about: "show the identities under which the server knows you, such as your IP address and your user name",
        examples: &[],
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_in_alphabetical_order() {
        for pair in COMMANDS.windows(2) {
            assert!(pair[0].name < pair[1].name, "{} {}", pair[0].name, pair[1].name);
        }
    }

    #[test]
    fn commands_are_found_in_any_letter_case_and_by_alias() {
        assert_eq!(Spec::find("getAcl").unwrap().name, "getAcl");
        assert_eq!(Spec::find("getacl").unwrap().name, "getAcl");
        assert_eq!(Spec::find("exit").unwrap().name, "quit");
        assert!(Spec::find("rm").is_none());
    }

    #[test]
    fn usage_lists_options_and_arguments() {
        let usage = |name| Spec::find(name).unwrap().usage();
        assert_eq!(usage("ls"), "ls [-s] [-w] [-R] path");
        assert_eq!(usage("create"), "create [-s] [-e] [-c] [-t ttl] path [data] [acl]");
        assert_eq!(usage("whoami"), "whoami");
    }
}

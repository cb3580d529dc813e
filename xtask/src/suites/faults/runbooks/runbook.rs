//! What a runbook consists of, and its form as text.
//!
//! Every action ends with all servers started, and does nothing where it makes no sense, such as a restore without a
//! backup. So any part of a runbook is a runbook too, which makes shrinking simple.

use std::fmt::{self, Debug};
use std::str::FromStr;

use anyhow::{Context as _, Error, Result};

/// Declares an enum without fields, and the list of its variants.
macro_rules! choices {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum $name { $($(#[$doc])* $variant,)* }

        impl $name {
            pub(super) const ALL: &[Self] = &[$(Self::$variant,)*];
        }
    };
}

choices! {
    /// The servers with which a runbook begins.
    Origin {
        One,
        Three,
        /// Three members, each of which has first run standalone and had a session.
        ThreeTried,
    }
}

choices! {
    /// Where the files are.
    Layout {
        OneFolder,
        /// With a `dataLogDir` of its own.
        TwoFolders,
        /// Two folders, and zebu runs as in its images.
        Image,
    }
}

choices! {
    /// How the trees are checked between two actions.
    Probe {
        /// A session lists the znodes, which adds transactions.
        Sessions,
        /// The right number of znodes in `srvr` suffices, so epochs can stay without transactions.
        Quiet,
    }
}

choices! {
    /// One server. Each of these also names a standalone server.
    Who {
        First,
        Second,
        Third,
        Leader,
    }
}

choices! {
    /// How a server is stopped.
    Stop {
        Term,
        Kill,
    }
}

choices! {
    /// What a job deletes on every running server.
    Purge {
        /// What `zebu purge -n 3`, or Java's `PurgeTxnLog`, deletes.
        Tool,
        /// All but the newest three logs and the newest three snapshots, by their times.
        KeepThree,
        KeepTwo,
        KeepOne,
        /// All logs and snapshots, as `find -mtime` does on a quiet server.
        ByAge,
    }
}

choices! {
    /// How the files of a server are copied.
    Method {
        /// All files, while the server is stopped.
        Stopped,
        /// All files in the order of their names, as by `rsync`. Clients write for some seconds after the logs.
        Live,
        /// The snapshots and then the logs of a running server, as the manual says.
        ByHand,
        /// All servers are restarted, and the leader's newest snapshot is taken.
        FreshSnapshot,
    }
}

choices! {
    /// Where the backup goes while all servers are stopped.
    Target {
        NewMachines,
        /// In place of the logs and snapshots. Other files stay, unless the backup has them.
        IntoPlace,
        /// To one new machine, which empty ones then join.
        OneNewMachine,
    }
}

choices! {
    /// What a machine has when it joins the others.
    Disk {
        Empty,
        /// The files of a standalone server that had one session.
        Tried,
        /// A copy of the stopped server next to it.
        Cloned,
        /// A live copy of the server next to it.
        ClonedLive,
        /// A copy of the stopped server next to it, which then had one session as a standalone server.
        ClonedTried,
        /// The last backup.
        Restored,
        /// The files that it had when it last ran.
        Unchanged,
    }
}

choices! {
    /// How a new machine has got a history of its own.
    Rival {
        /// It was the only voter of an ensemble, and had a session.
        OwnEnsemble,
        /// A client has written to it while it ran standalone.
        TestWrites,
        /// It is a copy that has had more sessions than its original has had writes since.
        BusyClone,
    }
}

/// One thing that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Creates a few znodes.
    Write,
    /// Creates more znodes than `snapCount`.
    WriteMany,
    /// Does nothing for longer than zebu needs to renew its markers.
    Wait,
    Restart(Who, Stop),
    RestartAll(Stop),
    Purge(Purge),
    Backup(Who, Method),
    Restore(Target),
    /// Kills a member, writes without it, and starts it with this disk.
    Replace(Who, Disk),
    /// Restarts a server with an empty `dataLogDir`, as in a new container that has only `dataDir` on a volume.
    LoseLog(Who),
    /// Writes without this member. It then starts beside an emptied one, while the third restarts.
    WipeBeside(Who),
    /// Kills the leader, and a follower during the election. Both return empty.
    WipeTwo,
    /// Makes this member a standalone server, and stops the others.
    ToOne(Who),
    /// Adds two members with such disks to a standalone server.
    ToThree(Disk),
    /// Adds such a machine and an empty one to a standalone server.
    ToThreeWith(Rival),
    /// Replaces a zebu server with a Java server on the same files.
    ToJava(Who),
    /// Replaces all Java servers with zebu.
    ToZebu,
}

impl Action {
    pub(super) fn all() -> Vec<Self> {
        let mut all = vec![Self::Write, Self::WriteMany, Self::Wait, Self::WipeTwo, Self::ToZebu];
        all.extend(Stop::ALL.iter().copied().map(Self::RestartAll));
        all.extend(Purge::ALL.iter().copied().map(Self::Purge));
        all.extend(Target::ALL.iter().copied().map(Self::Restore));
        all.extend(Disk::ALL.iter().copied().map(Self::ToThree));
        all.extend(Rival::ALL.iter().copied().map(Self::ToThreeWith));
        for &who in Who::ALL {
            all.extend([Self::LoseLog, Self::WipeBeside, Self::ToOne, Self::ToJava].map(|action| action(who)));
            all.extend(Stop::ALL.iter().map(|stop| Self::Restart(who, *stop)));
            all.extend(Method::ALL.iter().map(|method| Self::Backup(who, *method)));
            all.extend(Disk::ALL.iter().map(|disk| Self::Replace(who, *disk)));
        }
        all
    }

    /// Returns the action's word without the server that it concerns, by which results are grouped.
    pub(super) fn kind(self) -> String {
        let text = Who::ALL
            .iter()
            .fold(word(&self), |text, who| text.replace(&word(who), ""));
        text.replace("(,", "(").replace("()", "")
    }
}

/// A setup, and what an operator does with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Runbook {
    pub(super) origin: Origin,
    pub(super) layout: Layout,
    pub(super) probe: Probe,
    pub(super) actions: Vec<Action>,
}

impl Runbook {
    /// Returns the runbook with the actions whose indexes `is_kept` accepts.
    pub(super) fn keeping(&self, is_kept: impl Fn(usize) -> bool) -> Self {
        let kept = (0..self.actions.len()).filter(|index| is_kept(*index));
        let actions = kept.map(|index| self.actions[index]).collect();
        Self { actions, ..*self }
    }
}

impl fmt::Display for Runbook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {:?}", self.origin, self.layout, self.probe)?;
        self.actions
            .iter()
            .try_for_each(|action| write!(f, " {}", word(action)))
    }
}

impl FromStr for Runbook {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (mut words, actions) = (text.split_whitespace(), Action::all());
        Ok(Self {
            origin: named(words.next().unwrap_or_default(), Origin::ALL)?,
            layout: named(words.next().unwrap_or_default(), Layout::ALL)?,
            probe: named(words.next().unwrap_or_default(), Probe::ALL)?,
            actions: words.map(|text| named(text, &actions)).collect::<Result<_>>()?,
        })
    }
}

fn word(choice: &impl Debug) -> String {
    format!("{choice:?}").replace(' ', "")
}

fn named<T: Copy + Debug>(text: &str, all: &[T]) -> Result<T> {
    let found = all.iter().copied().find(|choice| word(choice) == text);
    found.with_context(|| format!("{text:?} is none of {}", Vec::from_iter(all.iter().map(word)).join(" ")))
}

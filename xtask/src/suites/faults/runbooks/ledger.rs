//! What the servers owe their clients. It follows from the actions alone, without a look at any file.

use super::machine::Znodes;

/// How much of the expected data the actions have left on a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Holds {
    #[default]
    All,
    /// Perhaps less, until the server has served all of it again.
    Less,
    /// That depends on when snapshots were written, so only the comparison with Java can tell.
    Unknown,
}

impl Holds {
    /// Returns what the same files hold after writes that they have missed.
    pub(super) fn behind(self) -> Self {
        if self == Self::All { Self::Less } else { self }
    }
}

/// How the servers fall short of serving the expected data. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shortfall {
    Panic,
    LessThanQuorum,
    PassedOverData,
    GaveUpOwnData,
    Less,
    OtherTree,
    NotServing,
}

impl Shortfall {
    /// Returns whether this is a failure whatever Java does.
    pub(super) fn is_never_allowed(self) -> bool {
        self <= Self::GaveUpOwnData
    }

    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Panic => "a server has panicked",
            Self::LessThanQuorum => "a server serves less than was left on a quorum",
            Self::PassedOverData => "an empty voter serves without the data of another one",
            Self::GaveUpOwnData => "a server has given up its own data",
            Self::Less => "a server lacks acknowledged data",
            Self::OtherTree => "a server has znodes that it should not have",
            Self::NotServing => "a server does not serve",
        }
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) holds: [Holds; 3],
    /// An empty machine that has just started beside one with data, while a voter has all of it.
    pub(super) heard_data: Option<usize>,
    /// What was acknowledged, and not undone by a restore.
    expected: Znodes,
    /// Also has what was written while the restored backup was being made.
    allowed: Znodes,
    names_used: usize,
}

impl Ledger {
    pub(super) const fn expected(&self) -> &Znodes {
        &self.expected
    }

    pub(super) fn new_names(&mut self, count: usize) -> Znodes {
        self.names_used += count;
        (self.names_used - count..self.names_used)
            .map(|number| format!("n{number}"))
            .collect()
    }

    pub(super) fn acknowledged(&mut self, names: Znodes) {
        self.allowed.extend(names.clone());
        self.expected.extend(names);
    }

    pub(super) fn restored(&mut self, expected: Znodes, allowed: Znodes) {
        (self.expected, self.allowed) = (expected, allowed);
    }

    /// Judges the trees of the machines in use, by their indexes; `None` stands for a server that does not serve. If all
    /// is well, their tree is expected from now on.
    pub(super) fn judge(&mut self, trees: &[(usize, Option<Znodes>)]) -> Option<Shortfall> {
        let has_all = |index: usize| self.holds[index] == Holds::All;
        let is_on_quorum = 2 * trees.iter().filter(|(index, _)| has_all(*index)).count() > trees.len();
        let first = trees.iter().find_map(|(_, tree)| tree.as_ref());
        let shortfalls = trees.iter().filter_map(|(index, tree)| match tree {
            None => Some(Shortfall::NotServing),
            Some(tree) if tree.is_superset(&self.expected) => {
                (Some(tree) != first || !tree.is_subset(&self.allowed)).then_some(Shortfall::OtherTree)
            }
            Some(_) if is_on_quorum => Some(Shortfall::LessThanQuorum),
            Some(_) if self.heard_data == Some(*index) => Some(Shortfall::PassedOverData),
            Some(_) if has_all(*index) => Some(Shortfall::GaveUpOwnData),
            Some(_) => Some(Shortfall::Less),
        });
        let worst = shortfalls.min();
        if let (None, Some(tree)) = (worst, first) {
            self.restored(tree.clone(), tree.clone());
            for (index, _) in trees {
                if self.holds[*index] == Holds::Less {
                    self.holds[*index] = Holds::All;
                }
            }
        }
        worst
    }
}

#[cfg(test)]
mod tests {
    use super::Holds::{All, Less, Unknown};
    use super::*;

    #[test]
    fn each_shortfall_is_found() {
        let tree = |names: &str| names.chars().map(String::from).collect::<Znodes>();
        for (holds, served, expected) in [
            ([All, Less, Unknown], ["a", "a", "a"], None),
            ([All; 3], ["ab", "ab", "ab"], None),
            ([All; 3], ["a", "ab", "ab"], Some(Shortfall::OtherTree)),
            ([All; 3], ["ac", "ac", "ac"], Some(Shortfall::OtherTree)),
            ([All; 3], ["a", "a", "-"], Some(Shortfall::NotServing)),
            ([All, All, Less], ["-", "a", ""], Some(Shortfall::LessThanQuorum)),
            ([All, Less, Less], ["", "", ""], Some(Shortfall::GaveUpOwnData)),
            ([All, Less, Less], ["-", "", ""], Some(Shortfall::Less)),
            ([Unknown; 3], ["", "", ""], Some(Shortfall::Less)),
        ] {
            let mut ledger = Ledger {
                holds,
                ..Ledger::default()
            };
            ledger.restored(tree("a"), tree("ab"));
            let trees = served.map(|names| (names != "-").then(|| tree(names)));
            assert_eq!(
                ledger.judge(&Vec::from_iter(trees.into_iter().enumerate())),
                expected,
                "{served:?}"
            );
        }
    }
}

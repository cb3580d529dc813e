//! Chooses the list of members with which a pod's server starts.
//!
//! A new cluster and one whose first pod has lost its volume while all pods were down look the same to that pod: it is
//! alone. Pravega's image then begins a second history. Here the first pod lets the others start, and founds an
//! ensemble only when all of them have said that they are empty. No other server votes before it has data, so the list
//! with which an empty server starts only names the servers to contact.

use std::path::Path;

use zebu_proto::Sid;

use super::super::release::{Ids, Release};
use super::others::{Answer, Others};
use super::volume::Stored;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Start<'a> {
    /// With the list in this file on the volume.
    Stored(&'a Path),
    /// With these members, until a leader sends its list.
    Join(Ids),
    /// Alone, as a new ensemble.
    Found,
    /// Not before this server has answered.
    Wait(Sid),
}

impl<'a> Start<'a> {
    pub(super) fn choose(
        release: &Release,
        own: Sid,
        stored: Option<&'a Stored>,
        ask: impl FnOnce() -> Others,
    ) -> Self {
        if let Some(stored) = stored.filter(|stored| stored.ids.contains(&own)) {
            return Self::Stored(&stored.file);
        }
        let Others(answers) = ask();
        let serving = answers.values().find_map(|answer| match answer {
            Answer::Serving(ids) | Answer::Java(ids) => Some(ids),
            Answer::Used(_) | Answer::Empty => None,
        });
        let used = answers.values().find_map(|answer| match answer {
            Answer::Used(ids) => Some(ids),
            Answer::Serving(_) | Answer::Java(_) | Answer::Empty => None,
        });
        // A stored list without this server was left by a shrink.
        let known = serving.or(used).or(stored.map(|stored| &stored.ids));
        if let Some(ids) = known.or((own != release.first).then_some(&release.ids)) {
            return Self::Join(ids.iter().copied().chain([own]).collect());
        }
        let silent = release
            .ids
            .iter()
            .find(|sid| **sid != own && !answers.contains_key(sid));
        silent.map_or(Self::Found, |sid| Self::Wait(*sid))
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Empty, Serving, Used};
    use super::*;

    fn ids(count: i64) -> Ids {
        (1..=count).map(Sid).collect()
    }

    fn stored(count: i64) -> Stored {
        Stored {
            file: "list".into(),
            ids: ids(count),
        }
    }

    fn choose<'a>(size: i64, own: i64, stored: Option<&'a Stored>, answers: &[(i64, Answer)]) -> Start<'a> {
        let mut release = Release::parse("server.1=zk-0.zk:2888:3888").unwrap();
        release.ids = ids(size);
        let answers = answers.iter().map(|(sid, answer)| (Sid(*sid), answer.clone()));
        Start::choose(&release, Sid(own), stored, || Others(answers.collect()))
    }

    #[test]
    fn first_pod_founds_an_ensemble_only_when_all_others_are_empty() {
        assert_eq!(choose(1, 1, None, &[]), Start::Found);
        assert_eq!(choose(3, 1, None, &[]), Start::Wait(Sid(2)));
        assert_eq!(choose(3, 1, None, &[(2, Empty)]), Start::Wait(Sid(3)));
        assert_eq!(choose(3, 1, None, &[(2, Empty), (3, Empty)]), Start::Found);
        assert_eq!(
            choose(3, 1, None, &[(2, Empty), (3, Used(ids(3)))]),
            Start::Join(ids(3))
        );
        assert_eq!(choose(1, 1, None, &[(3, Serving(ids(3)))]), Start::Join(ids(3)));
    }

    #[test]
    fn other_pods_never_found_and_never_wait() {
        assert_eq!(choose(3, 2, None, &[]), Start::Join(ids(3)));
        assert_eq!(choose(1, 2, None, &[]), Start::Join(ids(2)));
        assert_eq!(
            choose(5, 4, None, &[(1, Used(ids(1))), (2, Serving(ids(3)))]),
            Start::Join(ids(4))
        );
    }

    #[test]
    fn stored_list_counts_whatever_the_size_unless_the_server_has_left_it() {
        assert_eq!(choose(1, 1, Some(&stored(3)), &[]), Start::Stored("list".as_ref()));
        assert_eq!(choose(5, 4, Some(&stored(3)), &[]), Start::Join(ids(4)));
    }
}

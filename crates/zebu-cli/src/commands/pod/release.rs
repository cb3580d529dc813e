//! The servers that the chart's `zoo.cfg` asks for, and the addresses of the StatefulSet's pods.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use zebu_client::Client;
use zebu_proto::quorum::{Member, QuorumConfig};
use zebu_proto::{Sid, properties, text};
use zebu_tree::CONFIG;

use super::Result;
use super::files::at;

pub(super) type Ids = BTreeSet<Sid>;

pub(super) struct Release {
    /// The ids of the pods that `replicaCount` asks for.
    pub(super) ids: Ids,
    /// The id of the pod with the ordinal 0, which exists in every release.
    pub(super) first: Sid,
    /// The name of the StatefulSet.
    pub(super) name: String,
    domain: String,
    first_member: Member,
}

impl Release {
    pub(super) fn read(file: &Path) -> Result<Self> {
        let text = text::decode(&at(file, |path| fs::read(path))?).to_string();
        Ok(Self::parse(&text).map_err(|error| format!("{}: {error}", file.display()))?)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let list = listed(text)?;
        let (first, member) = list.members.first_key_value().ok_or("there is no server.N line")?;
        let names = member.addresses.first().and_then(|address| {
            let (pod, domain) = address.host.split_once('.')?;
            Some((pod.strip_suffix("-0")?, domain))
        });
        let (name, domain) = names.ok_or("the first server is not at NAME-0.DOMAIN")?;
        Ok(Self {
            ids: ids_of(&list),
            first: *first,
            name: name.to_owned(),
            domain: domain.to_owned(),
            first_member: member.clone(),
        })
    }

    pub(super) fn id_of(&self, pod: &str) -> Result<Sid> {
        let ordinal = pod.strip_prefix(&self.name).and_then(|rest| rest.strip_prefix('-'));
        let id = ordinal.and_then(|ordinal| self.first.0.checked_add(ordinal.parse::<u16>().ok()?.into()));
        Ok(Sid(id.ok_or_else(|| format!("{pod} is not a pod of {}", self.name))?))
    }

    /// Returns the ordinal of the pod that has this id.
    pub(super) const fn ordinal(&self, sid: Sid) -> i64 {
        sid.0.saturating_sub(self.first.0)
    }

    /// Returns the ids of the first pods, of which the chart allows 255.
    pub(super) fn first_ids(&self, count: i64) -> Ids {
        let id = |ordinal| Sid(self.first.0.saturating_add(ordinal));
        (0..count.min(255)).map(id).collect()
    }

    pub(super) fn host(&self, sid: Sid) -> String {
        format!("{}-{}.{}", self.name, self.ordinal(sid), self.domain)
    }

    /// Returns the entry of a pod, also of one beyond `replicaCount`.
    pub(super) fn member(&self, sid: Sid) -> Member {
        let mut member = self.first_member.clone();
        member.addresses[0].host = self.host(sid);
        member
    }

    pub(super) fn list(&self, ids: &Ids) -> QuorumConfig {
        QuorumConfig {
            members: ids.iter().map(|sid| (*sid, self.member(*sid))).collect(),
            ..QuorumConfig::default()
        }
    }
}

/// Returns the `server.N` lines in the text of a properties file.
pub(super) fn listed(text: &str) -> Result<QuorumConfig> {
    let pairs = properties::parse(text).map_err(|bad| format!("line {} has an invalid escape", bad.line))?;
    let mut list = QuorumConfig::default();
    for pair in pairs.iter().filter(|pair| pair.key.starts_with("server.")) {
        list.add(&pair.key, &pair.value)
            .map_err(|allowed| format!("{} must be {allowed}", pair.key))?;
    }
    Ok(list)
}

pub(super) fn lines(list: &QuorumConfig) -> Vec<String> {
    let line = |(sid, member)| format!("server.{sid}={member}");
    list.members.iter().map(line).collect()
}

pub(super) fn ids_of(list: &QuorumConfig) -> Ids {
    list.members.keys().copied().collect()
}

pub(super) fn committed_list(client: &Client) -> Result<QuorumConfig> {
    client.sync(CONFIG)?;
    Ok(QuorumConfig::from_bytes(
        &client.data(CONFIG, false)?.0.unwrap_or_default(),
    )?)
}

/// Writes to the container's log, but not the same line twice in a row.
#[derive(Default)]
pub(super) struct Notes {
    last: String,
}

impl Notes {
    pub(super) fn say(&mut self, line: String) {
        if line != self.last {
            let _ = writeln!(io::stderr(), "{line}");
            self.last = line;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_beyond_the_release_have_addresses_like_the_first() {
        let release = Release::parse("tickTime=5\nserver.11=zk-0-0.zk.svc:2888:3888\n").unwrap();
        let sid = release.id_of("zk-0-2").unwrap();
        assert_eq!(
            lines(&release.list(&[sid].into())),
            ["server.13=zk-0-2.zk.svc:2888:3888:participant"]
        );
        assert!(release.id_of("other-2").is_err());
        assert!(Release::parse("server.1=zk:2888:3888").is_err());
    }
}

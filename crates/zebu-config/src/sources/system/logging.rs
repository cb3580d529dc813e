//! Reports settings of Java's logging libraries, which zebu does not follow.

use std::path::Path;

use super::Property;
use crate::model::notice::{Notice, NoticeKind, Place};

/// Variable from which Java ZooKeeper's scripts take the log's level and appender.
pub(super) const VARIABLE: &str = "ZOO_LOG4J_PROP";

/// Files that Java finds next to `zoo.cfg`, because that directory is on its class path.
const FILES: [&str; 6] = [
    "logback.xml",
    "log4j.properties",
    "log4j.xml",
    "log4j2.properties",
    "log4j2.xml",
    "log4j2.yaml",
];

/// System properties that name such a file in another directory.
const PROPERTIES: [&str; 4] = [
    "logback.configurationFile",
    "log4j.configuration",
    "log4j.configurationFile",
    "log4j2.configurationFile",
];

/// Returns a notice for each logging configuration in `folder` or `properties`. `variable` is the place that sets
/// [`VARIABLE`].
pub(super) fn notices(folder: Option<&Path>, properties: &[Property], variable: Option<Place>) -> Vec<Notice> {
    let files = FILES.into_iter().filter_map(|name| {
        let path = folder?.join(name);
        path.is_file().then_some((Place::File { path, line: 1 }, name))
    });
    let named = properties.iter().filter(|it| PROPERTIES.contains(&it.name.as_str()));
    let named = named.map(|it| (it.place.clone(), it.value.rsplit('/').next().unwrap_or_default()));
    let why = "zebu logs to standard error, which `zkServer.sh start` writes to zookeeper-*.out; use log.level, \
               log.format and auditlog.file in zoo.cfg";
    let all = files.chain(named).chain(variable.map(|place| (place, VARIABLE)));
    all.map(|(place, key)| {
        Notice::new(
            &place,
            NoticeKind::WithoutMeaning {
                key: key.to_owned(),
                why,
            },
        )
    })
    .collect()
}

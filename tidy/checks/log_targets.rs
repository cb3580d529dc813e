//! Operators filter the log by targets such as `zebu_server::audit`. The default target is the path of the module, which
//! changes when a file moves, so the server's events name theirs.

use std::fs;

use crate::{expect_none, modules, tree};

#[test]
fn events_of_the_server_name_a_target_below_zebu_server() {
    let mut findings = Vec::new();
    for name in ["zebu-server", "zebu-config", "zebu-link"] {
        for file in modules::reached_from(
            &tree::root().join("crates").join(name).join("src/lib.rs"),
            modules::Tests::Out,
        ) {
            let text = fs::read_to_string(&file).unwrap();
            let is_declared = text.contains("const LOG_TARGET: &str = \"zebu_server::");
            let levels = ["trace!(", "debug!(", "info!(", "warn!(", "error!("];
            let mut events = levels.into_iter().flat_map(|level| text.split(level).skip(1));
            if !events.all(|event| is_declared && event.trim_start().starts_with("target: LOG_TARGET,")) {
                findings.push(format!("{}: an event lacks `target: LOG_TARGET`", tree::shown(&file)));
            }
        }
    }
    expect_none(&findings);
}

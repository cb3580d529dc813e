//! Configuration keys for the admin server.

use super::PropertyName::Prefixed;
use super::{Key, flag, nothing, switch, text, used};
use crate::model::admin::{ConsoleHistory, ConsoleNodes};
use crate::table::tls_draft::items;
use crate::table::value::{INT_MAX, Set};

/// Parses `admin.commandURL`, the URL prefix for admin commands. The prefix does not apply to other admin pages, such
/// as `/console`.
fn command_url(text: &str) -> Option<String> {
    let path = text.trim_end_matches('/');
    let is_path = path.len() > 1 && path.starts_with('/') && !path.contains(['?', '#', '%']);
    is_path.then(|| path.to_owned())
}

/// Parses an item of `console.hostNames`. A URL or a port would never match, so they are refused.
fn host_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let mut labels = name.strip_prefix("*.").unwrap_or(name).split('.');
    labels.all(is_label).then(|| name.to_ascii_lowercase())
}

pub(super) static KEYS: &[Key] = &[
    used(
        "admin.enableServer",
        Prefixed,
        Set::Word {
            word: "false",
            otherwise: "true",
            set: |d, is_off| d.config.admin.enabled = !is_off,
        },
    )
    .about("false: the server opens no admin port"),
    used(
        "admin.serverAddress",
        Prefixed,
        Set::TextOrDefault {
            allowed: "an address or a host name",
            set: |d, text| {
                // An unset variable in a template must not open the port to other machines. Java does the same.
                d.config.admin.address = if text.is_empty() { "127.0.0.1" } else { text }.into();
                Some(())
            },
        },
    )
    .about("address on which the admin port listens"),
    used(
        "admin.serverPort",
        Prefixed,
        Set::Port(|d, port| d.config.admin.port = port),
    )
    .about(
        "port number of the admin port, which is the HTTP port for health checks, admin commands and the web console",
    ),
    used(
        "admin.idleTimeout",
        Prefixed,
        Set::OrDefault {
            default: 30_000,
            set: |d, ms| d.config.admin.idle_timeout_ms = ms,
        },
    )
    .about("time after which an idle connection to the admin port is closed")
    .counted_in("milliseconds"),
    used(
        "admin.commandURL",
        Prefixed,
        Set::TextOrDefault {
            allowed: "a path such as /commands",
            set: |d, text| {
                d.config.admin.command_url = command_url(text)?;
                Some(())
            },
        },
    )
    .about("URL path under which the admin port serves its commands"),
    nothing(
        "admin.httpVersion",
        Prefixed,
        "the admin port always accepts HTTP/1.1 and HTTP/1.0",
    ),
    switch("admin.portUnification", |d, on| d.config.admin.port_unification = on)
        .about("true: the admin port accepts connections both with and without TLS"),
    switch("admin.forceHttps", |d, on| d.config.admin.force_https = on).about("true: the admin port accepts only TLS"),
    switch("admin.needClientAuth", |d, on| d.config.admin.need_client_auth = on)
        .about("true: a client that connects to the admin port with TLS must present a certificate"),
    used(
        "admin.rateLimiterIntervalInMS",
        Prefixed,
        Set::Count {
            range: [0, INT_MAX],
            unit: "ms",
            set: |d, ms| d.config.admin.rate_limit_interval = ms,
        },
    )
    .about(
        "minimum time that must pass before you can repeat the admin command `restore` or `snapshot`; the command \
         `restore` reads the value as milliseconds; the command `snapshot` reads the value as microseconds, as it \
         does in Java ZooKeeper",
    ),
    flag("admin.snapshot.enabled", Prefixed, |d, on| {
        d.config.admin.snapshot_enabled = on;
    })
    .about("true: the admin port offers the command `snapshot`, which takes a snapshot and sends it to the caller"),
    flag("admin.restore.enabled", Prefixed, |d, on| {
        d.config.admin.restore_enabled = on;
    })
    .about("true: the admin port offers the command `restore`, which replaces all data with an uploaded snapshot"),
    text("console.nodes", Prefixed, "known, all, local or off", |d, text| {
        d.config.admin.console_nodes = Some(ConsoleNodes::parse(text)?);
        Some(())
    })
    .about(
        "who can read and change znodes in the web console: visitors on the server's machine and those with a known \
         password or certificate (`known`), every visitor (`all`), only visitors on the server's machine (`local`), or \
         nobody (`off`); in every case, a visitor can do only what the znode's ACL allows",
    ),
    text(
        "console.hostNames",
        Prefixed,
        "comma-separated host names without a port, such as zk.example.org or *.example.org",
        |d, list| {
            d.config.admin.console_host_names = items(list).map(host_name).collect::<Option<_>>()?;
            Some(())
        },
    )
    .about(
        "more names under which the web console answers over plain HTTP; it always accepts addresses, the names of \
         this server and the other members, names without a dot, and names that end in `.svc` or `.cluster.local`",
    ),
    text("console.history", Prefixed, "superuser, local or readers", |d, text| {
        d.config.admin.console_history = Some(ConsoleHistory::parse(text)?);
        Some(())
    })
    .about(
        "who can see a znode's earlier values in the web console; the superuser can always see them; with `readers`, \
         so can every visitor who may read the znode; with `local`, such a visitor must also connect from the \
         server's own machine; if the server runs without a zoo.cfg, the default is `local`",
    ),
];

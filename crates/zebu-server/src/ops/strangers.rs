//! Tells `zebu doctor` how this server keeps strangers out, and which clients a required login would lock out.

use std::collections::BTreeSet;

use zebu_client::control::{Logins, Stranger};
use zebu_config::Config;
use zebu_node::Connection as _;
use zebu_proto::Id;
use zebu_tls::ClientAuth;
use zebu_tree::access;

use crate::base::ends::address;
use crate::connection::conn::ConnHandle;
use crate::ops::console::traffic;
use crate::state::gate::Origin;
use crate::state::logins;
use crate::state::shared::Shared;

/// Maximum number of clients that are named.
const STRANGERS_MAX: usize = 200;
const WORDS_WITH_PATHS: [&str; 3] = ["dump", "wchc", "wchp"];

/// Answers the request `logins` of a caller with these identities.
pub(crate) fn report(shared: &Shared, ids: &[Id], is_local: bool) -> Logins {
    let config = shared.current_config();
    let words = WORDS_WITH_PATHS
        .into_iter()
        .filter(|word| config.four_letter_words.allows(word));
    let mut strangers = Vec::from_iter(shared.clients.conns.lock().values().cloned().map(ConnHandle));
    strangers
        .retain(|conn| conn.session_handle().is_some() && conn.closing().is_none() && !is_user(shared, &conn.ids()));
    let shows_clients = is_user(shared, ids) || traffic::shows_clients(shared, Origin::of(is_local), ids);
    let shown = strangers.iter().filter(|_| shows_clients).take(STRANGERS_MAX);
    Logins {
        checks_passwords: config.auth.checks_passwords,
        required_schemes: config.auth.enforced_schemes.clone().unwrap_or_default(),
        admits_any_server: admits_any_server(&config),
        words_with_paths: words.map(str::to_owned).collect(),
        stranger_count: strangers.len(),
        strangers: shown.map(describe).collect(),
        sharing: None,
    }
}

fn is_user(shared: &Shared, ids: &[Id]) -> bool {
    ids.iter()
        .any(|id| id.scheme == access::SASL || logins::is_known(shared, id))
}

/// Leaves out the name of an unknown user, which may be a password in the wrong field.
fn describe(conn: &ConnHandle) -> Stranger {
    let ids = conn.ids();
    let schemes = ids.iter().map(|id| id.scheme.clone());
    let schemes: BTreeSet<_> = schemes.filter(|scheme| scheme != access::IP).collect();
    Stranger {
        address: address(conn.peer),
        schemes: schemes.into_iter().collect(),
    }
}

fn admits_any_server(config: &Config) -> bool {
    let tls = &config.ensemble.tls;
    let needs_certificate = tls.enabled && !tls.port_unification && tls.settings.client_auth == ClientAuth::Need;
    config.is_distributed() && !needs_certificate && !config.ensemble.sasl.server_requires
}

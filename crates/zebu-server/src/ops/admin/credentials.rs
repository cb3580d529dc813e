//! Determines a caller's identities from the credentials it sends.

use std::net::{IpAddr, SocketAddr};

use zebu_http::{HeaderMap, Request, header};
use zebu_node::auth;
use zebu_proto::{Acl, AclList, Id, Perms};
use zebu_tree::{Settings, access};

use crate::base::java_text::Host;
use crate::state::shared::Shared;
use crate::state::{gate, logins};

/// Header to which each proxy appends the address it received the request from.
const FORWARDED_FOR: header::HeaderName = header::HeaderName::from_static("x-forwarded-for");

/// Why a caller has no identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The request has no `Authorization` header.
    Missing,
    /// The login is refused. The reason goes to the log, because the reply is that of Java.
    Invalid(&'static str),
}

/// Returns whether a request contains a user name and password, without verifying them. Such a request needs no check
/// for cross-site forgery, because a malicious web page would not know the right password.
pub(super) fn has_password(headers: &HeaderMap) -> bool {
    let field = headers.get(header::AUTHORIZATION);
    field.is_some_and(|field| field.as_bytes().starts_with(b"digest "))
}

/// Returns the identities established by a request's `Authorization` header: `digest USER:PASSWORD`, `ip` (the caller's
/// address) or `x509` (the TLS client certificate).
///
/// A password is checked as on the client port. The ACLs decide what the user may do.
///
/// Source: `Commands.handleAuthentication`.
pub(super) async fn identities(shared: &Shared, request: &Request) -> Result<Vec<Id>, Refusal> {
    let field = request.headers.get(header::AUTHORIZATION).ok_or(Refusal::Missing)?;
    let text = str::from_utf8(field.as_bytes()).map_err(|_| Refusal::Invalid("the login is not UTF-8"))?;
    let (scheme, data) = match text.split_once(' ') {
        // Java refuses a blank, which the password of a known user may have.
        Some((_, data)) if data.contains(' ') && !shared.config.auth.checks_passwords => {
            return Err(Refusal::Invalid("the login has a blank"));
        }
        Some((scheme, data)) => (scheme, Some(data)),
        None => (text, None),
    };
    if scheme == access::X509 {
        let certificate = request.certificates.first().ok_or(Refusal::Invalid(
            "x509 needs a client certificate (admin.needClientAuth)",
        ))?;
        let ids = gate::identify_operator(shared, certificate, request.peer.ip()).await;
        return ids.ok_or(Refusal::Invalid(
            "the settings for clients do not accept the certificate",
        ));
    }
    if let (access::DIGEST, Some(login)) = (scheme, data) {
        return logins::log_in(shared, login.as_bytes(), request.peer).map_err(|failed| {
            Refusal::Invalid(match failed {
                logins::Failed::Disabled => "the scheme digest is turned off",
                logins::Failed::WrongPassword => "the password is wrong",
            })
        });
    }
    let address = match address(shared, request) {
        Some(address) => Host(address).to_string(),
        // A caller whom the proxy cannot name must not get the proxy's own permissions.
        None if scheme == access::IP => return Err(Refusal::Invalid("X-Forwarded-For does not end with an address")),
        None => String::new(),
    };
    auth::authenticate(&shared.clients.auth, scheme, data.map(str::as_bytes), &address).ok_or(Refusal::Invalid(
        "the header Authorization is none of `digest USER:PASSWORD`, `ip` and `x509`",
    ))
}

/// Returns the caller's address, or `None` if a trusted proxy has reported something that is not an address.
pub(super) fn address(shared: &Shared, request: &Request) -> Option<IpAddr> {
    match shared.config.auth.trusts_forwarded_for && request.headers.contains_key(FORWARDED_FOR) {
        true => forwarded_for(&request.headers),
        false => Some(request.peer.ip()),
    }
}

/// Returns the address that the proxy has appended, to the field or as another field. Everything before it comes from
/// the caller. Source: `IPAuthenticationProvider.getClientIPAddress` of 3.9.6.
fn forwarded_for(headers: &HeaderMap) -> Option<IpAddr> {
    let field = headers.get_all(FORWARDED_FOR).iter().next_back()?;
    let last = field.as_bytes().rsplit(|byte| *byte == b',').next()?;
    let last = str::from_utf8(last).ok()?.trim();
    // Some proxies add the caller's port.
    let with_port = last.parse::<SocketAddr>().map(|address| address.ip());
    Some(with_port.or_else(|_| last.parse::<IpAddr>()).ok()?.to_canonical())
}

/// Returns whether a caller may take snapshots, restore snapshots and shed connections. The caller must be a superuser,
/// or be explicitly granted all permissions in the ACL of `/`.
///
/// Java ZooKeeper also counts permissions granted to `world:anyone`. Since that is the default ACL, anyone who can
/// reach a Java server's admin port can replace all its data.
pub(super) fn may_administer(shared: &Shared, ids: &[Id]) -> bool {
    if ids.iter().any(|id| id.scheme == access::SUPER) {
        return true;
    }
    let replica = shared.replica.read();
    let Some(root) = replica.tree().node("/") else {
        return false;
    };
    has_own_right(root.acl(), ids, replica.tree().settings())
}

/// Returns whether an admitted client with these identities could change the list of servers, and so remove any server.
pub(super) fn may_reconfigure(shared: &Shared, ids: &[Id]) -> bool {
    if !shared.config.ensemble.reconfig_enabled || !shared.config.is_distributed() {
        return false;
    }
    let replica = shared.replica.read();
    let list = replica.tree().node(zebu_tree::CONFIG);
    list.is_some_and(|list| access::permits(list.acl(), Perms::WRITE, ids, replica.tree().settings()))
}

/// Tells a caller who was refused for whom the server takes them. The address is one of the identities.
pub(super) fn seen(shared: &Shared, ids: &[Id]) -> String {
    let replica = shared.replica.read();
    let named = |id: &Id| {
        let name = auth::user_name(id, replica.tree().settings());
        format!("{}:{name}", access::scheme_in_acls(id))
    };
    format!("the server saw {}", Vec::from_iter(ids.iter().map(named)).join(", "))
}

fn has_own_right(acl: &AclList, ids: &[Id], settings: &Settings) -> bool {
    let entries = acl.entries().unwrap_or_default().iter();
    let by_name: Vec<Acl> = entries.filter(|entry| entry.id.scheme != "world").cloned().collect();
    // An empty ACL would permit everything.
    if by_name.is_empty() {
        return false;
    }
    let by_name = AclList::new(by_name);
    let settings = Settings {
        skip_acl: false,
        ..settings.clone()
    };
    let all = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];
    all.into_iter()
        .all(|wanted| access::permits(&by_name, wanted, ids, &settings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Server};

    #[test]
    fn client_of_a_proxy_is_the_last_forwarded_address() {
        let caller = Some(IpAddr::from([192, 0, 2, 7]));
        for (fields, expected) in [
            (&["10.0.0.1, 192.0.2.7"][..], caller),
            (&["10.0.0.1", "192.0.2.7"], caller),
            (&["ü,192.0.2.7:4711"], caller),
            (&["::ffff:192.0.2.7"], caller),
            (&["10.0.0.1, unknown"], None),
            (&["10.0.0.1,"], None),
            (&[], None),
        ] {
            let headers = fields.iter().map(|field| {
                (
                    FORWARDED_FOR,
                    header::HeaderValue::from_bytes(field.as_bytes()).unwrap(),
                )
            });
            assert_eq!(forwarded_for(&headers.collect()), expected, "{fields:?}");
        }
    }

    #[test]
    fn permissions_granted_to_everyone_do_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let replica = server.shared.replica.read();
        let settings = Settings {
            skip_acl: true,
            ..replica.tree().settings().clone()
        };
        let ids = [Id::new("ip", "10.0.0.7")];
        let entry = |perms, scheme: &str, id: &str| Acl::new(Perms(perms), scheme, id);
        for (entries, expected) in [
            (vec![], false),
            (vec![entry(31, "world", "anyone")], false),
            (vec![entry(31, "world", "anyone"), entry(15, "ip", "10.0.0.7")], false),
            (vec![entry(16, "ip", "10.0.0.0/8"), entry(15, "ip", "10.0.0.7")], true),
            (vec![entry(31, "ip", "10.0.0.8")], false),
        ] {
            let acl = AclList::new(entries);
            assert_eq!(has_own_right(&acl, &ids, &settings), expected, "{acl:?}");
        }
        assert!(!has_own_right(&AclList::OPEN, &ids, &settings));
    }
}

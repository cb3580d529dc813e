//! Examines whether the ensemble keeps its users apart, and how far a change of passwords has come.

use std::collections::{BTreeMap, BTreeSet};

use zebu_client::Server;
use zebu_client::control::{Logins, Sharing};
use zebu_client::subtree::cautions::first_few;
use zebu_client::words::clean;

use super::finding::{Findings, Severity};
use super::logins::requires_login;

const AREA: &str = "users";
const RECONNECT: &str = "they get the other kind when they reconnect: restart the servers one at a time, or run zebu drain and zebu drain --undo for each";

/// The members that have answered an administrator.
struct Members<'a> {
    answers: Vec<(&'a Server, &'a Sharing)>,
    /// Whether these are all servers that were asked. Only then can a count of zero allow the next step.
    are_all: bool,
}

/// `asked` is the number of servers, of which `members` have answered.
pub(super) fn report(members: &[(&Server, &Logins)], asked: usize, findings: &mut Findings) {
    let answers = members
        .iter()
        .filter_map(|(server, logins)| Some((*server, logins.sharing.as_deref()?)));
    let answers = Vec::from_iter(answers);
    let has_users = answers
        .iter()
        .any(|(_, sharing)| !sharing.users.is_empty() || sharing.session_passwords.is_some());
    let needs_login = members.iter().any(|(_, logins)| requires_login(logins));
    let are_all = answers.len() == asked;
    if !are_all && (has_users || needs_login) {
        let fact = format!(
            "the users of {} of {asked} servers were not examined",
            asked - answers.len()
        );
        findings.note(
            AREA,
            fact,
            "log in as an administrator with --auth-file; only zebu after 0.1.0 reports them",
        );
    }
    if let Some((_, first)) = answers.first().filter(|_| needs_login) {
        report_access(first, findings);
    }
    if has_users {
        let members = Members { answers, are_all };
        members.differences(findings);
        members.previous_passwords(findings);
        members.session_passwords(findings);
    }
}

/// Reports what the tree gives to everybody, and who has all of it.
fn report_access(sharing: &Sharing, findings: &mut Findings) {
    let names = Vec::from_iter(sharing.administrators.iter().map(|name| clean(name)));
    let names = if names.is_empty() {
        "nobody".to_owned()
    } else {
        names.join(", ")
    };
    findings.note(
        AREA,
        format!("the administrators, who can download and replace all data, are {names}"),
        "",
    );
    let (changeable, readable) = (sharing.changeable_znodes, sharing.readable_znodes);
    let severity = match changeable {
        0 => Severity::Good,
        _ if sharing.inherits_acls => Severity::Warning,
        _ => Severity::Note,
    };
    let fact = format!("open znodes: every user can change {changeable}, and read {readable} more");
    let advice = if changeable == 0 {
        ""
    } else {
        "find / -acl world -printacl in zebu shell lists them"
    };
    findings.add(severity, AREA, fact, advice);
}

impl Members<'_> {
    /// Returns the servers for which `is_meant` holds, separated by commas.
    fn servers(&self, is_meant: impl Fn(&Sharing) -> bool) -> String {
        let meant = self.answers.iter().filter(|(_, sharing)| is_meant(sharing));
        Vec::from_iter(meant.map(|(server, _)| server.to_string())).join(", ")
    }

    fn differ<T: Ord>(&self, value: impl Fn(&Sharing) -> T) -> bool {
        BTreeSet::from_iter(self.answers.iter().map(|(_, sharing)| value(sharing))).len() > 1
    }

    fn differences(&self, findings: &mut Findings) {
        const SAME_FILE: &str = "give each server the same JAAS file";
        let before = findings.0.len();
        let refusing = self.servers(|sharing| sharing.has_refused_file);
        if !refusing.is_empty() {
            let fact =
                format!("the changed JAAS file was refused at {refusing}, so the old users and passwords still get in");
            findings.problem(AREA, fact, "mend the file; the server's log says what is wrong with it");
        }
        let all = self.answers.iter().map(|(_, sharing)| sharing);
        // Users are grouped by the servers that have them, so that a wrong file makes one finding.
        let mut partial = BTreeMap::<_, Vec<String>>::new();
        for user in BTreeSet::from_iter(all.flat_map(|sharing| &sharing.users)) {
            let mut add = |what, has: &dyn Fn(&Sharing) -> bool| {
                let is_partial = self.differ(has);
                if is_partial {
                    partial.entry((what, self.servers(has))).or_default().push(clean(user));
                }
                is_partial
            };
            if !add("users", &|sharing| sharing.users.contains(user)) {
                add("previous passwords", &|sharing| sharing.previous.contains_key(user));
            }
        }
        for ((what, servers), users) in partial {
            let count = users.len();
            let fact = format!(
                "these {what} exist only at {servers}: {}",
                first_few(users.into_iter(), count)
            );
            findings.warning(AREA, fact, SAME_FILE);
        }
        if self.differ(|sharing| (sharing.session_passwords.clone(), sharing.session_key_check)) {
            let fact = "sessionKey or sessionPasswords differs, so a client may lose its session when it moves to another server";
            findings.warning(AREA, fact, SAME_FILE);
        }
        if self.differ(|sharing| sharing.has_sasl_scheme) {
            let lacking = self.servers(|sharing| !sharing.has_sasl_scheme);
            let fact = format!("ACLs with the scheme sasl admit nobody at {lacking}");
            findings.warning(AREA, fact, "add the SASLAuthenticationProvider to each zoo.cfg");
        }
        if findings.0.len() == before && self.are_all && self.answers.len() > 1 {
            findings.good(
                AREA,
                "all servers have the same user names and the same key for sessions",
            );
        }
    }

    fn previous_passwords(&self, findings: &mut Findings) {
        let all = || self.answers.iter().map(|(_, sharing)| sharing);
        for user in BTreeSet::from_iter(all().flat_map(|sharing| sharing.previous.keys())) {
            let uses = || all().filter_map(|sharing| sharing.previous.get(user));
            let clients: usize = uses().map(|used| used.clients).sum();
            let addresses = uses().flat_map(|used| &used.addresses).map(|address| clean(address));
            let user = clean(user);
            let (fact, advice) = match clients {
                0 if self.are_all => (
                    format!("no connected client uses the previous password of {user}"),
                    format!("remove previous_{user} from each JAAS file"),
                ),
                0 => (
                    format!("{user} has a previous password"),
                    "run this command again when all servers answer".to_owned(),
                ),
                _ => (
                    format!(
                        "the previous password of {user} is still used by {}",
                        first_few(addresses, clients)
                    ),
                    "give these clients the new password".to_owned(),
                ),
            };
            findings.warning(AREA, fact, &advice);
        }
    }

    fn session_passwords(&self, findings: &mut Findings) {
        let all = || self.answers.iter().map(|(_, sharing)| sharing);
        let Some(first) = all().next() else { return };
        if !self.are_all || self.differ(|sharing| (sharing.session_passwords.clone(), sharing.session_key_check)) {
            return;
        }
        let secret: usize = all().map(|sharing| sharing.secret_sessions).sum();
        let public: usize = all().map(|sharing| sharing.public_sessions).sum();
        let (fact, advice) = match first.session_passwords.as_deref() {
            None => {
                let fact = "whoever knows the id of a session can end it".to_owned();
                return findings.note(
                    AREA,
                    fact,
                    "add a sessionKey to the JAAS file, in the steps of docs/teams.md",
                );
            }
            Some("accept") if secret > 0 => (
                format!("sessionPasswords=accept, and {secret} connected clients have a secret session password"),
                RECONNECT,
            ),
            Some("accept") => (
                "sessionPasswords=accept, and no connected client has a secret session password".to_owned(),
                "go on to sessionPasswords=issue, or remove the key",
            ),
            Some("issue") if public > 0 => (
                format!("sessionPasswords=issue, and {public} connected clients still have Java's session password"),
                RECONNECT,
            ),
            Some("issue") => (
                "sessionPasswords=issue, and all connected clients have a secret session password".to_owned(),
                "remove the option sessionPasswords, so that Java's passwords are refused",
            ),
            Some(_) => return findings.good(AREA, "only its own client can resume a session"),
        };
        findings.warning(AREA, fact, advice);
    }
}

#[cfg(test)]
mod tests {
    use zebu_client::control::PreviousPassword;

    use super::*;

    /// Returns the facts about two servers, of which `change` alters the second. `asked` counts them too.
    fn facts(asked: usize, both: fn(&mut Sharing), change: fn(&mut Sharing)) -> String {
        let mut sharing = Sharing {
            users: ["shop".to_owned()].into(),
            ..Sharing::default()
        };
        both(&mut sharing);
        let mut other = sharing.clone();
        change(&mut other);
        let logins = [sharing, other].map(|sharing| Logins {
            sharing: Some(Box::new(sharing)),
            ..Logins::default()
        });
        let (servers, mut findings) = (["a", "b"].map(|host| Server::new(host, 1)), Findings::default());
        report(&Vec::from_iter(servers.iter().zip(&logins)), asked, &mut findings);
        findings.text(false)
    }

    fn rotate(sharing: &mut Sharing) {
        sharing.previous.insert("shop".to_owned(), PreviousPassword::default());
    }

    fn issue(sharing: &mut Sharing) {
        sharing.session_passwords = Some("issue".to_owned());
    }

    #[test]
    fn member_that_a_deployment_has_missed_is_named() {
        assert!(facts(2, |_| {}, |_| {}).contains("the same user names"));
        for (found, expected) in [
            (
                facts(2, |_| {}, |other| other.users.clear()),
                "users exist only at a:1: shop",
            ),
            (facts(2, |_| {}, rotate), "previous passwords exist only at b:1: shop"),
            (
                facts(2, |both| both.has_refused_file = true, |_| {}),
                "was refused at a:1, b:1",
            ),
            (
                facts(2, issue, |other| other.session_key_check = Some(1)),
                "sessionKey or sessionPasswords differs",
            ),
            (
                facts(2, |_| {}, |other| other.has_sasl_scheme = true),
                "admit nobody at a:1",
            ),
        ] {
            assert!(
                found.contains(expected) && !found.contains("the same user names"),
                "{found}"
            );
        }
    }

    #[test]
    fn last_step_is_advised_only_if_all_servers_have_no_client_left() {
        let has_client: fn(&mut Sharing) = |other| {
            other.public_sessions = 1;
            other.previous.values_mut().for_each(|used| used.clients = 1);
        };
        for (step, advice) in [
            (rotate as fn(&mut Sharing), "remove previous_shop"),
            (issue, "remove the option"),
        ] {
            let found = [
                facts(2, step, |_| {}),
                facts(3, step, |_| {}),
                facts(2, step, has_client),
            ];
            assert_eq!(found.map(|text| text.contains(advice)), [true, false, false]);
        }
    }
}

//! Examines whether the ensemble keeps strangers out, once a member or the file has `digest.checkPasswords`, or a member
//! requires `digest` logins.

use zebu_client::Server;
use zebu_client::control::{GetLogins, Logins, Stranger, WithAuth};
use zebu_client::ensemble::{Ask, CallError, Seen, in_parallel};
use zebu_client::words::{self, Product};
use zebu_server::Config;

use super::finding::Findings;

const AREA: &str = "logins";

/// What a member says about logins.
enum Answer {
    Zebu(Logins),
    Java,
    /// A release of zebu without the setting.
    Earlier,
    Silent,
}

/// `auth` is the user's login for the scheme `digest`.
pub(super) fn examine(ask: &Ask, auth: Option<&str>, config: Option<&Config>, seen: &[Seen], findings: &mut Findings) {
    let request = &GetLogins;
    let answers = in_parallel(seen, |one| {
        // Java logs a warning for each control request.
        if one.runs(Product::Java) {
            return (&one.server, Answer::Java, None);
        }
        // Only a server that is known to be zebu gets the password.
        if !one.runs(Product::Zebu) && one.state.is_none() {
            return (&one.server, Answer::Silent, None);
        }
        let (answer, refusal) = match ask.call(&one.server, &WithAuth { auth, request }) {
            Err(CallError::Refused(403, why)) => (ask.call(&one.server, request), Some(why)),
            answer => (answer, None),
        };
        let answer = match answer {
            Ok(logins) => Answer::Zebu(logins),
            Err(CallError::Unsupported | CallError::Refused(404, _)) => Answer::Earlier,
            Err(_) => Answer::Silent,
        };
        (&one.server, answer, refusal)
    });
    let mut members = Vec::new();
    for (server, answer, refusal) in answers {
        if let Some(why) = refusal {
            findings.warning(
                AREA,
                format!("{server} refuses your login: {why}"),
                "check your password, and give each member the same users",
            );
        }
        members.push((server, answer));
    }
    let is_meant = |(_, answer): &(_, Answer)| matches!(answer, Answer::Zebu(logins) if relies_on_passwords(logins));
    if members.iter().any(is_meant) || config.is_some_and(|config| config.auth.checks_passwords) {
        report(&members, findings);
    }
    let of_zebu = members.iter().filter_map(|(server, answer)| match answer {
        Answer::Zebu(logins) => Some((*server, logins)),
        Answer::Java | Answer::Earlier | Answer::Silent => None,
    });
    super::sharing::report(&Vec::from_iter(of_zebu), members.len(), findings);
}

fn report(members: &[(&Server, Answer)], findings: &mut Findings) {
    let mut checking = Vec::new();
    for (server, answer) in members {
        let (fact, advice) = match answer {
            Answer::Zebu(logins) if logins.checks_passwords => {
                checking.push((*server, logins));
                continue;
            }
            Answer::Zebu(_) => (
                "lacks digest.checkPasswords=true, and accepts any password",
                "add the setting, and restart the server",
            ),
            Answer::Java => (
                "runs Java ZooKeeper, which accepts any password",
                "replace it with zebu, or keep clients away from it",
            ),
            Answer::Earlier => (
                "runs a release without digest.checkPasswords, and accepts any password",
                "upgrade it",
            ),
            Answer::Silent => (
                "was not examined, and neither were its clients",
                "run this command again when it answers",
            ),
        };
        findings.warning(AREA, format!("{server} {fact}"), advice);
    }
    let servers_where = |is_meant: fn(&Logins) -> bool| {
        let meant = checking.iter().filter(|(_, logins)| is_meant(logins));
        Vec::from_iter(meant.map(|(server, _)| server.to_string())).join(", ")
    };
    let open = servers_where(|logins| !requires_login(logins));
    let is_complete = checking.len() == members.len();
    if !open.is_empty() {
        let advice =
            "when no client would be locked out, set enforce.auth.enabled=true and enforce.auth.schemes=digest,sasl";
        findings.warning(AREA, format!("clients need no login at {open}"), advice);
    } else if is_complete {
        findings.good(AREA, "each server that was asked admits only known users");
    }
    for (server, logins) in checking.iter().filter(|(_, logins)| !requires_login(logins)) {
        name_strangers(server, logins, findings);
    }
    if is_complete && !open.is_empty() && checking.iter().all(|(_, logins)| logins.stranger_count == 0) {
        findings.good(AREA, "no client that is connected now would be locked out");
    }
    let unprotected = servers_where(|logins| logins.admits_any_server);
    if !unprotected.is_empty() {
        findings.warning(
            AREA,
            format!("the ports between servers hand out the whole tree to whoever reaches them, at {unprotected}"),
            "unless a firewall admits only the members to the quorum and election ports of the server.N lines, require SASL (quorum.auth.serverRequireSasl) or TLS (sslQuorum) there",
        );
    }
    for (server, logins) in checking
        .iter()
        .filter(|(_, logins)| !logins.words_with_paths.is_empty())
    {
        let named = words::clean(&logins.words_with_paths.join(", "));
        let fact = format!("{server} lists paths without a login, for the four-letter words {named}");
        findings.warning(AREA, fact, "list only other words in 4lw.commands.whitelist");
    }
}

fn relies_on_passwords(logins: &Logins) -> bool {
    logins.checks_passwords || logins.required_schemes.iter().any(|scheme| scheme == "digest")
}

/// Every client has an identity of the scheme `ip`.
pub(super) fn requires_login(logins: &Logins) -> bool {
    !logins.required_schemes.is_empty() && !logins.required_schemes.iter().any(|scheme| scheme == "ip")
}

fn name_strangers(server: &Server, logins: &Logins, findings: &mut Findings) {
    for stranger in &logins.strangers {
        let (lack, advice) = lack_of(stranger);
        let address = words::clean(&stranger.address);
        findings.warning(
            AREA,
            format!("the client {address} of {server} would be locked out: {lack}"),
            advice,
        );
    }
    let advice = match logins.strangers.is_empty() {
        true => "to see their addresses, log in as a known user with --auth-file",
        false => "run this command again when those above log in",
    };
    match logins.stranger_count.saturating_sub(logins.strangers.len()) {
        0 => {}
        count => findings.warning(
            AREA,
            format!("{count} unnamed clients of {server} would be locked out"),
            advice,
        ),
    }
}

fn lack_of(stranger: &Stranger) -> (&'static str, &'static str) {
    let has = |wanted: &str| stranger.schemes.iter().any(|scheme| scheme == wanted);
    match (has("digest"), has("x509")) {
        (true, _) => (
            "its user is not in the JAAS file",
            "add the user with the password that the client sends",
        ),
        (false, true) => (
            "it has only a certificate",
            "give it a password, or add x509 to enforce.auth.schemes",
        ),
        (false, false) => ("it has not logged in", "give it a user and a password"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    fn facts(answers: Vec<Answer>) -> Vec<(Severity, String)> {
        let servers = ["a", "b", "c"].map(|host| Server::new(host, 1));
        let mut findings = Findings::default();
        report(&Vec::from_iter(servers.iter().zip(answers)), &mut findings);
        findings
            .0
            .into_iter()
            .map(|finding| (finding.severity, finding.fact))
            .collect()
    }

    fn closed() -> Logins {
        Logins {
            checks_passwords: true,
            required_schemes: vec!["digest".to_owned()],
            ..Logins::default()
        }
    }

    #[test]
    fn one_member_that_lets_strangers_in_spoils_the_verdict() {
        let good = (
            Severity::Good,
            "each server that was asked admits only known users".to_owned(),
        );
        assert_eq!(facts(vec![Answer::Zebu(closed())]), [good]);
        let changed = |change: fn(&mut Logins)| {
            let mut logins = closed();
            change(&mut logins);
            Answer::Zebu(logins)
        };
        for (other, expected) in [
            (Answer::Java, "b:1 runs Java"),
            (Answer::Earlier, "b:1 runs a release without"),
            (Answer::Silent, "b:1 was not examined"),
            (
                changed(|logins| logins.checks_passwords = false),
                "b:1 lacks digest.checkPasswords",
            ),
            (
                changed(|logins| logins.required_schemes.push("ip".to_owned())),
                "need no login at b:1",
            ),
            (
                changed(|logins| logins.admits_any_server = true),
                "whoever reaches them, at b:1",
            ),
        ] {
            let found = facts(vec![Answer::Zebu(closed()), other]);
            let is_named =
                |(severity, fact): &(Severity, String)| *severity == Severity::Warning && fact.contains(expected);
            assert!(found.iter().any(is_named), "{expected}: {found:?}");
        }
    }
}

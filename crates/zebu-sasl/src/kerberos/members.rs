//! Distinguishes the principals of ensemble members from those of other services on the same hosts.
//!
//! Java ZooKeeper checks only the host, so a web server's `HTTP/HOST` can join the ensemble. No setting lists the
//! members' principals, but members are set up alike: this module expects the names and realms that this server uses.

use super::config::{KerberosSettings, Krb5Conf};
use super::login::{failed, principal_of};
use super::principal::Principal;
use crate::{ClientLogin, LoginError, Section};

/// JAAS option that lists further `NAME` or `NAME@REALM` of members. Java ignores this option.
const OPTION: &str = "memberServices";

/// The service names and realms with which ensemble members may log in.
#[derive(Debug)]
pub struct MemberServices {
    known: Vec<Principal>,
    config: Krb5Conf,
}

impl MemberServices {
    /// Collects the names in this server's JAAS sections, its `own` login, and the `service_principal` that it expects
    /// of the servers it connects to. Returns `None` if the sections do not use Kerberos.
    ///
    /// # Errors
    /// If `krb5.conf` is invalid.
    pub fn new(
        sections: [&Section; 2],
        own: Option<&ClientLogin>,
        service_principal: &str,
        settings: &KerberosSettings,
    ) -> Result<Option<Self>, LoginError> {
        let entries = sections.into_iter().flat_map(Section::entries);
        let entries: Vec<_> = entries.filter(|entry| entry.is_kerberos()).collect();
        let Some(first) = entries.first() else { return Ok(None) };
        let config = Krb5Conf::for_login(settings).map_err(|error| failed(first, &error))?;
        let values = |name| {
            entries
                .iter()
                .filter_map(move |entry| Some(entry.option(name)?.reveal()))
        };
        let listed = values(OPTION).flat_map(|list| list.split([',', ' ']));
        let others = listed
            .chain([service_principal])
            .filter_map(|name| Principal::parse(name).ok());
        let known = values("principal").filter_map(|name| principal_of(name, &config).ok());
        let known = known
            .chain(others)
            .chain(own.and_then(ClientLogin::principal))
            .collect();
        Ok(Some(Self { known, config }))
    }

    /// Returns whether `principal` has the service name and realm of a member. The caller must check the host.
    #[must_use]
    pub fn admits(&self, principal: &str) -> bool {
        let Ok(Principal { parts, realm }) = Principal::parse(principal) else {
            return false;
        };
        let [name, host] = parts.as_slice() else { return false };
        let mut names = self.known.iter().filter_map(|known| known.parts.first());
        let has_realm =
            self.known.iter().any(|known| known.realm == realm) || self.config.realm_of_host(host) == Some(&realm);
        has_realm && names.any(|known| is_same_service(known, name))
    }
}

/// Compares service names. If members are numbered, as in `zk1/HOST`, the number may differ.
fn is_same_service(known: &str, name: &str) -> bool {
    let [known_stem, stem] = [known, name].map(|name| name.trim_end_matches(|c: char| c.is_ascii_digit()));
    known_stem.eq_ignore_ascii_case(stem) && (known_stem == known) == (stem == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JaasFile;

    #[test]
    fn other_services_and_realms_on_the_host_of_a_member_are_refused() {
        let conf = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &conf,
            "[libdefaults]\ndefault_realm = HOME\n[domain_realm]\n.far = FAR\n",
        )
        .unwrap();
        let module = "com.sun.security.auth.module.Krb5LoginModule required";
        let text = format!(
            r#"S {{ {module} principal="zk/a" memberServices="old, older"; }}; L {{ {module} principal="learner1/a"; }};"#
        );
        let file = JaasFile::parse("jaas.conf".as_ref(), text.as_bytes(), &|_| None).unwrap();
        let sections = ["S", "L"].map(|name| file.section(name).unwrap());
        let services = MemberServices::new(sections, None, "zk/_HOST", &Some(conf.path()).into());
        let services = services.unwrap().unwrap();
        for member in ["zk/b@HOME", "learner2/b@HOME", "older/b@HOME", "zk/b.far@FAR"] {
            assert!(services.admits(member), "{member}");
        }
        for other in [
            "HTTP/b@HOME",
            "host/b@HOME",
            "zk2/b@HOME",
            "zk/b@FAR",
            "zk@HOME",
            "zk/b/c@HOME",
        ] {
            assert!(!services.admits(other), "{other}");
        }
    }
}

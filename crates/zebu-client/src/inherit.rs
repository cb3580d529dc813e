//! The ACL of a znode that a tool adds.
//!
//! By default, servers have no inheritance, so an open znode below a protected one is open to everybody. Unless the user gives an
//! ACL, a new znode therefore takes that of its nearest existing ancestor. The children of `/` are open, because the ACL
//! of `/` names the administrators of the servers, and not the users of an application.

use thiserror::Error;
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, Perms, path};
use zebu_tree::access::{DIGEST, IP, SASL, SASL_SUPER, SUPER, X509, address_matches};

use crate::acl::{self, is_masked};
use crate::{Client, ClientError};

/// What a client needs in order to create the children of a znode, and to find them again.
pub const OF_PARENT: Perms = Perms::CREATE.union(Perms::READ);

/// Why a new znode has no ACL. The caller adds the option with which the user can give one.
#[derive(Clone, Debug, Error)]
pub enum InheritError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The server hides the ACL of this ancestor, or its password hashes.
    #[error("a new znode would get the ACL of {0}, which this client may not read in full")]
    Unreadable(String),
    /// The ACL of this ancestor does not give the client these permissions.
    #[error("a new znode would get the ACL of {0}, which does not give this client the permissions {letters}", letters = acl::letters(*.1))]
    Unusable(String, Perms),
    /// This parent is missing, and the ACL that the user has given does not suit it.
    #[error(
        "the missing parent {0} would get the given ACL too, which does not let this client create and list children"
    )]
    NoParent(String),
}

/// A znode that is about to be created.
pub struct NewZnode<'a> {
    /// The session that creates it.
    pub client: &'a Client,
    /// The full path.
    pub path: &'a str,
    /// The ACL that the user has given, for the znode and its missing parents.
    pub given: Option<&'a [Acl]>,
    /// The permissions without which the client could not use the znode.
    pub needed: Perms,
}

/// The nearest existing ancestor of a new znode.
struct Ancestor<'a> {
    path: &'a str,
    /// `None` if the client may not read all of it.
    acl: Option<Vec<Acl>>,
    /// The paths between the ancestor and the new znode, top down.
    missing: Vec<&'a str>,
}

impl<'a> NewZnode<'a> {
    /// Returns the ACL for the znode.
    ///
    /// # Errors
    /// If the client cannot read the inherited ACL or could not use the znode, or if a request fails.
    pub fn acl(&self) -> Result<Vec<Acl>, InheritError> {
        match self.given {
            Some(given) => Ok(acl::exactly(given)),
            None => self.inherited(&self.ancestor()?),
        }
    }

    /// Creates the missing parents, and counts them in `created`.
    ///
    /// # Errors
    /// As [`NewZnode::acl`], and if the server refuses a parent.
    pub fn create_parents(&self, created: &mut usize) -> Result<(), InheritError> {
        loop {
            let ancestor = self.ancestor()?;
            let Some(first) = ancestor.missing.first() else {
                return Ok(());
            };
            let acl = match self.given {
                Some(given) if lacks(self.client, given, OF_PARENT)?.is_none() => acl::exactly(given),
                Some(_) => return Err(InheritError::NoParent((*first).to_owned())),
                None => self.inherited(&ancestor)?,
            };
            let outcome = ancestor.missing.iter().try_for_each(|parent| {
                let outcome = self
                    .client
                    .create(parent, Some(&[]), acl.clone(), CreateMode::Persistent, -1);
                outcome.map(|_| *created += 1)
            });
            match outcome {
                // Another client has been faster, and may have chosen another ACL.
                Err(ClientError::Refused(ErrorCode::NodeExists)) => {}
                // An ancestor was deleted meanwhile. The caller's create fails as well, and the caller limits the attempts.
                Ok(()) | Err(ClientError::Refused(ErrorCode::NoNode)) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Searches from below, because the ACLs further up may hide the ancestors.
    fn ancestor(&self) -> Result<Ancestor<'a>, ClientError> {
        let (mut path, mut missing) = (path::event_parent(self.path), Vec::new());
        let acl = loop {
            if path == "/" {
                break Some(AclList::OPEN.to_vec());
            }
            match self.client.acl(path) {
                Ok((acl, _)) => break (!acl.iter().any(is_masked)).then_some(acl),
                Err(ClientError::Refused(ErrorCode::NoAuth)) => break None,
                Err(ClientError::Refused(ErrorCode::NoNode)) => missing.push(path),
                Err(error) => return Err(error),
            }
            path = path::event_parent(path);
        };
        missing.reverse();
        Ok(Ancestor { path, acl, missing })
    }

    fn inherited(&self, ancestor: &Ancestor<'_>) -> Result<Vec<Acl>, InheritError> {
        let path = ancestor.path.to_owned();
        let Some(acl) = &ancestor.acl else {
            return Err(InheritError::Unreadable(path));
        };
        match lacks(self.client, acl, self.needed.union(Perms::CREATE))? {
            Some(lacking) if !lacking.grants(Perms::CREATE) => Err(InheritError::Unusable(path, lacking)),
            // Without the permission to create, the server refuses anyway, unless it has `skipACL`.
            Some(_) | None => Ok(acl.clone()),
        }
    }
}

/// Returns those of the `needed` permissions that `acl` does not give to the client, or `None` if it gives all of them.
fn lacks(client: &Client, acl: &[Acl], needed: Perms) -> Result<Option<Perms>, ClientError> {
    let lacking = |is_meant: &dyn Fn(&Acl) -> bool| {
        let entries = acl.iter().filter(|entry| is_meant(entry));
        let bits = entries.fold(needed.0, |bits, entry| bits & !entry.perms.0);
        (bits != 0).then_some(Perms(bits))
    };
    if lacking(&|entry| entry.id.scheme == "world").is_none() {
        return Ok(None);
    }
    match client.identities() {
        Ok(identities) if identities.iter().any(|(scheme, _)| scheme == SUPER) => Ok(None),
        Ok(identities) => Ok(lacking(&|entry| may_mean(entry, &identities))),
        // A server before 3.7 does not know the request, and closes the connection. Any entry may mean this client.
        Err(ClientError::Refused(_)) => client.catch_up().map(|()| lacking(&|_| true)),
        Err(error) => Err(error),
    }
}

/// Returns whether an entry can apply to a client with these identities, as `whoami` shows them.
fn may_mean(entry: &Acl, identities: &[(String, String)]) -> bool {
    let (scheme, id) = (entry.id.scheme.as_str(), entry.id.id.as_str());
    let mut names = identities
        .iter()
        .filter(|own| own.0 == scheme)
        .map(|own| own.1.as_str());
    match scheme {
        IP => names.any(|address| address_matches(id, address)),
        DIGEST => names.any(|user| id.split(':').next() == Some(user)),
        SASL => names.any(|user| user == id || user == SASL_SUPER),
        X509 => names.any(|subject| subject == id),
        // `world` and `auth` mean the client, and only the server knows the rules of a plug-in.
        _ => true,
    }
}

//! The ACL of a znode that a tool adds.
//!
//! By default, servers have no inheritance, so an open znode below a protected one is open to everybody. Unless the user gives an
//! ACL, a new znode therefore takes that of its nearest existing ancestor. The children of `/` are open, because the ACL
//! of `/` names the administrators of the servers, and not the users of an application.

use std::iter;

use thiserror::Error;
use zebu_proto::client::{Request, response};
use zebu_proto::{Acl, AclList, ErrorCode, Owner, Perms, path};
use zebu_tree::access::{DIGEST, IP, SASL, SASL_SUPER, SUPER, X509, address_matches};

use crate::acl::{self, is_masked};
use crate::{Client, ClientError, QuotaTops, txn};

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
        Ok(self.acl_and_ancestor()?.0)
    }

    /// Creates the znode by calling `create` with its ACL. Creates the missing parents too, and counts them in `parents`.
    ///
    /// # Errors
    /// As [`NewZnode::acl`], and if the server refuses the znode or a parent. `NoNode` means that an ancestor was deleted
    /// meanwhile, so the caller may try again.
    pub fn create(
        &self,
        parents: &mut usize,
        create: impl Fn(Vec<Acl>) -> Result<(), ClientError>,
    ) -> Result<(), InheritError> {
        loop {
            let (acl, ancestor) = self.acl_and_ancestor()?;
            // Try the znode before its parents. If the server refuses the znode, nothing has been created.
            match create(acl.clone()) {
                Err(ClientError::Refused(ErrorCode::NoNode)) => {}
                result => return Ok(result?),
            }
            let missing = ancestor.map_or_else(|| self.ancestor(), Ok)?.missing;
            let first = missing.first().ok_or(ClientError::Refused(ErrorCode::NoNode))?;
            if let Some(given) = self.given
                && lacks(self.client, given, OF_PARENT)?.is_some()
            {
                return Err(InheritError::NoParent((*first).to_owned()));
            }
            match self.create_parents(&missing, &acl, parents) {
                // Another client has been faster, and may have chosen another ACL.
                Err(ClientError::Refused(ErrorCode::NodeExists)) => {}
                result => return Ok(result.and_then(|()| create(acl))?),
            }
        }
    }

    /// Returns the ACL, and the ancestor if the ACL is inherited.
    fn acl_and_ancestor(&self) -> Result<(Vec<Acl>, Option<Ancestor<'a>>), InheritError> {
        if let Some(given) = self.given {
            return Ok((acl::exactly(given), None));
        }
        let ancestor = self.ancestor()?;
        Ok((self.inherited(&ancestor)?, Some(ancestor)))
    }

    /// Uses transactions, because separate requests in flight would continue below a parent that another client has
    /// just created with a stricter ACL.
    fn create_parents(&self, mut missing: &[&str], acl: &[Acl], created: &mut usize) -> Result<(), ClientError> {
        // A transaction would pass a hard quota as a whole.
        let has_quota = missing.len() > 1 && QuotaTops::read(self.client).may_cover(self.path);
        let (list, mut count_max) = (AclList::new(acl.to_vec()), if has_quota { 1 } else { usize::MAX });
        while !missing.is_empty() {
            let sizes = missing.iter().take(count_max).map(|path| txn::bytes(path, None, acl));
            let count = txn::fitting(sizes, txn::BYTES_MAX);
            let ops = missing[..count]
                .iter()
                .map(|path| txn::create(*path, Some(&[]), list.clone(), Owner::None));
            match self.client.multi(ops.collect()) {
                // Above `jute.maxbuffer`, zebu refuses the request, and Java closes the connection. If only the reply was
                // lost, the next attempt finds the parents.
                Err((None, ClientError::Refused(ErrorCode::BadArguments) | ClientError::ConnectionLost(_)))
                    if count > 1 =>
                {
                    count_max = count / 4;
                    continue;
                }
                outcome => outcome.map_err(|(_, error)| error)?,
            }
            *created += count;
            missing = &missing[count..];
        }
        Ok(())
    }

    /// Searches from below, because the ACLs further up may hide the ancestors.
    fn ancestor(&self) -> Result<Ancestor<'a>, ClientError> {
        let paths = iter::successors(Some(self.path), |path| Some(path::event_parent(path))).skip(1);
        let paths = Vec::from_iter(paths.take_while(|path| *path != "/"));
        // The parent usually exists. It is read alone, because servers report the reads that they deny.
        let (parent, above) = paths.split_at(paths.len().min(1));
        let mut missing = Vec::new();
        for paths in [parent, above] {
            let requests = Vec::from_iter(paths.iter().map(|path| Request::GetAcl { path: (*path).into() }));
            for (&path, answer) in iter::zip(paths, self.client.call_all(&requests)?) {
                let acl = match answer {
                    Ok(body) => Some(response::acl(&body)?.0).filter(|acl| !acl.iter().any(is_masked)),
                    Err(ErrorCode::NoAuth) => None,
                    Err(ErrorCode::NoNode) => {
                        missing.insert(0, path);
                        continue;
                    }
                    Err(code) => return Err(ClientError::Refused(code)),
                };
                return Ok(Ancestor { path, acl, missing });
            }
        }
        let (path, acl) = ("/", Some(AclList::OPEN.to_vec()));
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

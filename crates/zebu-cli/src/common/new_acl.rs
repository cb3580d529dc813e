//! The option `--acl` of the commands that add znodes.

use clap::Args;
use zebu_client::acl;
use zebu_client::inherit::InheritError;
use zebu_proto::Acl;

use crate::common::exit_codes::Failure;

/// The ACL that the user gives to new znodes.
#[derive(Args)]
pub(crate) struct AclOption {
    /// Give this ACL to the znodes that the command creates, such as auth::cdrwa,world:anyone:r [default: the ACL
    /// of the nearest existing ancestor; the children of / are open to everybody].
    #[arg(long, value_name = "SCHEME:ID:PERMS[,...]")]
    acl: Option<String>,
}

impl AclOption {
    /// The parser of the command line is not used, because its errors repeat the value, which may contain a password.
    pub(crate) fn parse(&self) -> Result<Option<Vec<Acl>>, Failure> {
        let parsed = self.acl.as_deref().map(acl::parse).transpose();
        parsed.map_err(|error| Failure::of_arguments(format!("--acl: {error}")))
    }
}

/// Says why a new znode has no ACL, and what the user can do.
pub(crate) fn explain(error: &InheritError) -> String {
    match error {
        InheritError::NoParent(_) => format!("{error}; create that parent first"),
        _ => format!("{error}; give an ACL with --acl"),
    }
}

//! The superuser of servers under test, in each form that a server or a client takes.

use crate::client::Op;

/// Name and password, as `addauth digest`, `--auth` and `ZEBU_AUTH` take them.
pub const LOGIN: &str = "super:secret";
/// Value of the header `Authorization` for the admin server.
pub const AUTHORIZATION: &str = "digest super:secret";
/// The name, and the SHA-1 hash of [`LOGIN`] in Base64.
pub const DIGEST: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";
/// The line of `zoo.cfg` that makes a server accept [`LOGIN`].
pub const SETTING: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// Returns the request that logs a connection in.
pub fn auth() -> Op {
    Op::auth("digest", LOGIN)
}

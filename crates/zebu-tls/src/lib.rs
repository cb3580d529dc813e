//! Key stores, certificates and TLS connections, configured through ZooKeeper's settings.
//!
//! Start reading at [`TlsContext`].

mod context;
mod detect;
mod encoding;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod host_names;
mod keys;
mod name_constraints;
mod names;
mod path_rules;
mod peer;
mod plain_form;
mod policies;
mod records;
mod refusal;
mod revocation;
mod roles;
mod settings;
mod signatures;
mod store;
mod suites;
mod trust;
mod validity;
mod well_formed;

pub use context::{TlsContext, Use};
pub use detect::looks_like_tls;
pub use error::TlsError;
pub use host_names::{hosts_of, is_for as is_issued_for};
pub use names::{InvalidCertificate, subject_name};
pub use peer::PeerCertificate;
pub use records::Records;
pub use roles::UnfitKey;
pub use settings::{ClientAuth, HostNames, Mismatch, Password, StoreFile, StoreFormat, TlsSettings, Versions};
pub use store::{KeyMaterial, PrivateKeys, Problem, StoreError};
pub use tokio_rustls::TlsStream;
pub use validity::{Lifetime, Validity};

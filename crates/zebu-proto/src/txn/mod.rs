//! Transactions, the units that are logged, replicated and applied.
//!
//! Log records, proposals between servers and messages to observers all use the same encoding:
//!
//! | part | bytes |
//! |---|---|
//! | [`TxnHeader`] | 32 |
//! | the [`Txn`]'s record | depends on the type; some types have no record |
//! | [`TxnDigest`] | 12, or absent |

mod body;
mod record;

pub use body::{CreateTxn, CreateTxnKind, Txn};
pub use record::{TxnDigest, TxnHeader, TxnRecord};

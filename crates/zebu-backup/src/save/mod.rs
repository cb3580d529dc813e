//! Takes backups of a running server or ensemble.

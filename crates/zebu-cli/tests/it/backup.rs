//! Commands for backups.

//! Commands that change a running ensemble.

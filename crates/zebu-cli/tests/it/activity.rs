//! Commands that show who does what.

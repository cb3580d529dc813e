//! Commands that run another program.

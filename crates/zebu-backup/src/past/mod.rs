//! The tree at an earlier moment: sources, history and restores.

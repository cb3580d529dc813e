//! Man pages and completions.

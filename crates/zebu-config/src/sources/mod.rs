//! Where settings come from: files, system properties, variables and shell scripts.

pub mod dynamic_files;
mod otel;
pub(crate) mod redacted;
pub(crate) mod replace;
pub(crate) mod settings;
pub(crate) mod shell;
pub(crate) mod system;
pub(crate) mod text;

//! What users install and look at.

pub mod activity;
pub mod bare;
pub mod boot;
pub mod console;
pub mod containers;
pub mod dist;
pub mod servers;

//! Reports for troubleshooting: the fleet's status, placement, a host's impact, revisions and the support bundle.

pub mod bundle;
pub mod impact;
mod journal;
pub mod placement;
mod redact;
pub mod revision;
pub mod status;
mod vocabulary;

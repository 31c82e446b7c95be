//! Entries of a Rancher catalog: their descriptions, questions and Go templates.
//!
//! A stack whose Rancher file has a `catalog:` block is an entry. Its user usually cannot edit it, so the loader accepts
//! what Rancher 1.6 accepted, and warns about each setting that it leaves out.

mod balancers;
mod describe;
mod functions;
pub(crate) mod references;
pub(crate) mod repair;
mod template;
mod tree;

pub use describe::{Description, check_answer, describe_entry, describe_version};
pub use template::{TEMPLATE_SUFFIX, render};

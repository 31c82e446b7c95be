//! Network policy as pure functions.
//!
//! [`check`] validates what users write, and [`compile()`] turns it into the identities and policies of an assignment.
//! [`Index`] evaluates those. [`record`] sums the connections that hosts report, and [`suggest()`] derives rules from them.

pub mod check;
mod compile;
mod index;
mod list;
pub mod record;
mod suggest;

pub use compile::{Compiled, Limits, Membership, Model, Proxy, Workload, compile, compile_within};
pub use index::{Index, Peer, Verdict, dns_name_matches};
pub use list::list;
pub use suggest::suggest;

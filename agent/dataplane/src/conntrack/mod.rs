//! Connection tracking: [`flows`] resets connections to removed backends, and [`reap`] deletes expired entries.
//! [`netfilter`] reads the kernel's own table.

mod datagrams;
pub(crate) mod flows;
mod full;
pub(crate) mod netfilter;
pub(crate) mod reap;

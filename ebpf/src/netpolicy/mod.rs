//! Network policy: which connections an endpoint may open and accept.
//!
//! The main programs validate and translate a packet, and then pass it to a stage instead of forwarding it ([`handoff`]).
//! [`check`] forwards the packets of allowed flows with one look-up. It passes all others to [`decide`], which evaluates
//! the rules (`judge`), stores the flow and passes the packet back. Further connections between the same ends skip that
//! (`repeat`).

pub(crate) mod check;
pub(crate) mod decide;
mod flow;
pub(crate) mod handoff;
mod judge;
mod repeat;

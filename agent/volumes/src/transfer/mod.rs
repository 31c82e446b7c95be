//! Passes between two hosts. The sender connects to the receiver's [`listener`], both prove with [`tls`] that they have
//! the grant, and the [`link`] then carries their messages and the streams of their rsync processes.

mod link;
pub(crate) mod listener;
pub(crate) mod receive;
pub(crate) mod send;
mod tls;

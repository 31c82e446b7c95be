//! Steps that maintain the dataplane between rounds of the reconcile loop.

pub(crate) mod blocks;
pub mod dns;
pub mod floating;
pub mod heap;
pub mod kernel;
pub mod native;
pub mod network;
pub(crate) mod path_mtu;
pub mod private_network;

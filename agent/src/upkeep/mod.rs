//! Background tasks that maintain the dataplane between rounds of the reconcile loop.

pub mod floating;
pub mod flows;
pub mod heap;
pub mod native;
pub mod network;
pub mod pins;
pub mod private_network;
pub mod ways;

//! The local backend that a flow is delivered to.

use crate::packet::width::Width;
use remuda_abi::{addr::Mac, endpoint::Local};

/// A backend of this host, and how its packets get there.
///
/// VERIFIER: flat, and every field always written: behind an Option LLVM reads what it knows to be nothing, where the
/// kernel sees a pointer's remains.
#[derive(Clone, Copy)]
pub struct To<W: Width> {
    /// 0 = nobody.
    pub ip_be: W::Addr,
    pub port_be: u16,
    /// The client port it sees.
    pub client_port_be: u16,
    /// All zero: a process of the host itself, or a backend outside the fleet.
    pub local: Local,
}
impl<W: Width> To<W> {
    pub const NOBODY: Self = To { ip_be: W::NONE, port_be: 0, client_port_be: 0, local: NO_ENDPOINT };
}
pub const NO_ENDPOINT: Local = Local { ifindex: 0, mac: Mac { hi: 0, lo: 0, pad: 0 }, id: 0, flags: 0, netns_id: 0 };

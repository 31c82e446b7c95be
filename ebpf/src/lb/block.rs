//! The test for blocked clients of published ports, which XDP and tc share.

use crate::{
    conntrack::admission::source_key,
    lb,
    packet::width::Width,
    tables::{Addresses, TablesOf},
};
use remuda_abi::{block::HOST_BLOCKS, host::Host, sources::KIND_BLOCKED};

/// Whether a packet from this client must be dropped; it is then recorded. A block never covers the fleet's own addresses.
#[cfg_attr(target_arch = "bpf", inline(always))]
pub(crate) fn drops<W: Width, T: TablesOf<W>>(t: &T, host: &Host, client_be: W::Addr) -> bool {
    let is_blocked = host.flags & HOST_BLOCKS != 0
        && Addresses::<W>::may_be_blocked(t, client_be)
        && !lb::is_host_address(Addresses::<W>::route(t, host.vni, client_be))
        && Addresses::<W>::is_blocked(t, client_be);
    if is_blocked {
        t.count_blocked(source_key::<W>(client_be, 0, KIND_BLOCKED));
    }
    is_blocked
}

//! Who may enter where, and how to deliver.

use crate::{
    addr::{Ip6, Mac},
    plain::plain,
};

/// What may enter by an interface (map ENDPOINTS, keyed by the ifindex the hook is attached to:
/// the host-side veth, or `remuda0`'s peer). A packet from an interface without entry is dropped.
/// Written by the agent; read by `endpoint`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// Overlay address: the only IP source allowed in.
    pub ip_be: u32,
    /// Unique in the fleet, 24 bits; 0 = none.
    pub id: u32,
    pub vni: u32,
    /// The only MAC source allowed in.
    pub mac: Mac,
    /// [`ENDPOINT_HOST`], [`ENDPOINT_NO_EGRESS`], [`ENDPOINT_PUBLISHED`], [`ENDPOINT_LINK_LOCAL`].
    pub flags: u32,
    pub mtu_bytes: u32,
}
plain!(Endpoint = 28 / 4);

/// This host's own endpoint, `remuda0`: carries the overlay address and whatever the host forwards.
pub const ENDPOINT_HOST: u32 = 1;
/// `internal: true`: nothing but the overlay, this host and the name server.
pub const ENDPOINT_NO_EGRESS: u32 = 2;
/// Serves a published port: its packets may be replies that must be translated back.
pub const ENDPOINT_PUBLISHED: u32 = 4;

/// Has an address in the fleet's IPv6 prefix. Read by the agent alone.
pub const ENDPOINT_V6: u32 = 16;
/// May send to IPv4 link-local addresses, such as a cloud's instance metadata service.
pub const ENDPOINT_LINK_LOCAL: u32 = 32;
/// Has a service identity, so it may reach the API port of its own host.
pub const ENDPOINT_API: u32 = 128;
/// Its interface's MTU exceeds [`Endpoint::mtu_bytes`] by the tunnel's header, for native routing. Only the agent reads this.
pub const ENDPOINT_FULL_MTU: u32 = 256;

/// Key of map LOCAL4, and value of map LOCAL_IDS. With an IPv6 address: key of map HOSTS6.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LocalKey<A = u32> {
    pub vni: u32,
    pub ip_be: A,
}
plain!(LocalKey = 8 / 4, LocalKey<Ip6> = 20 / 4);

/// How to deliver to an endpoint of this host (map LOCAL4). For the host endpoint `ifindex` is
/// `remuda0` itself, entered with BPF_F_INGRESS; for all others it is the host-side veth, crossed
/// with redirect_peer. Written by the agent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Local {
    pub ifindex: u32,
    pub mac: Mac,
    pub id: u32,
    /// As in [`Endpoint`].
    pub flags: u32,
    /// Its network namespace's id as seen from this host's (`ip netns list-id`), plus 1; 0 = not known. Socket look-ups
    /// (bpf_skc_lookup_tcp) want it.
    pub netns_id: u32,
}
plain!(Local = 24 / 4);

//! Egress rules for DNS queries. The dataplane exempts them, so the DNS server enforces these verdicts.

use remuda_abi::addr::{DNS_PORT, PROTO_TCP, PROTO_UDP};
use remuda_api::assignment::Assignment;
use remuda_policy::{Index, Peer};

/// The transports over which an identity may not query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DnsDenial {
    pub is_udp_denied: bool,
    pub is_tcp_denied: bool,
}

/// See [`remuda_api::assignment::Environment::dns_identity`].
pub(super) fn server_identity(rest: &Assignment) -> Option<u32> {
    rest.environment.as_ref()?.dns_identity
}

/// `None` if the identity may query over both transports.
pub(super) fn denial(index: &Index, subject: u32, rest: &Assignment) -> Option<DnsDenial> {
    let by_identity = Peer::Endpoint(server_identity(rest)?);
    let by_address = Peer::Outside { address: rest.fleet.as_ref()?.dns_ip.parse().ok()?, dns_names: &[] };
    let is_denied = |protocol: u8| {
        let allows = |peer| index.decide(subject, true, peer, protocol.into(), DNS_PORT.into()).is_allowed;
        !allows(by_identity) && !allows(by_address)
    };
    let denial = DnsDenial { is_udp_denied: is_denied(PROTO_UDP), is_tcp_denied: is_denied(PROTO_TCP) };
    (denial != DnsDenial::default()).then_some(denial)
}

//! The IDs and names of attached endpoints.

use std::net::Ipv4Addr;

/// Set in the ID of every endpoint whose ID is derived from its address. A server assigns only smaller IDs.
const DERIVED_ID: u32 = 1 << 23;

/// The ID of the attached endpoint at `ip`. Every host can compute it, so hosts need not agree on one.
pub fn endpoint_id(ip: Ipv4Addr) -> u32 {
    DERIVED_ID | ip.to_bits() & (DERIVED_ID - 1)
}

/// Whether an endpoint with this name is attached. The name of a container that the agent runs has no slash.
pub fn is_attached(name: &str) -> bool {
    name.contains('/')
}

//! External addresses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An external address. Every host serves published ports on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Address {
    /// IPv4 or IPv6.
    pub address: String,
    /// Present if one host answers ARP or neighbour discovery for the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub announce: Option<crate::assignment::floating::AnnounceStatus>,
}

/// Request body of `POST /v1/addresses`. If one address is rejected, none is added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressAdd {
    pub addresses: Vec<String>,
    /// Make one host answer ARP or neighbour discovery for each address. An address that exists already is converted.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub announce: bool,
}

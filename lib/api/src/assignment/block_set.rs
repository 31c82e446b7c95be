//! Blocked networks in an assignment.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Added to the prefix length of an IPv6 network in its packed form.
const IPV6_MARK: u8 = 64;

/// Networks that are blocked until the same time: a single block, or one part of a list.
///
/// Several sets can contain the same network. It is blocked until the last of them expires.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct BlockSet {
    /// The key: the network of a single block, such as `203.0.113.7/32`, or `LIST#PART`.
    #[prost(string, tag = "1")]
    pub id: String,
    /// For each network, one byte with the prefix length (plus 64 for IPv6), then the bytes that the prefix covers.
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "super::blob::base64")]
    pub networks: Bytes,
    /// Unix time, or 0 for never.
    #[prost(uint64, tag = "3")]
    #[serde(skip_serializing_if = "crate::is_default")]
    pub expires_ms: u64,
}

impl BlockSet {
    pub fn new(id: impl Into<String>, networks: impl IntoIterator<Item = IpNetwork>, expires_ms: u64) -> BlockSet {
        let mut packed = Vec::new();
        for network in networks {
            let len_bytes = usize::from(network.prefix().div_ceil(8));
            packed.push(network.prefix() + if network.is_ipv6() { IPV6_MARK } else { 0 });
            match network.network() {
                IpAddr::V4(address) => packed.extend(&address.octets()[..len_bytes]),
                IpAddr::V6(address) => packed.extend(&address.octets()[..len_bytes]),
            }
        }
        BlockSet { id: id.into(), networks: packed.into(), expires_ms }
    }

    /// The networks, without host bits. The iterator ends at the first malformed entry.
    pub fn networks(&self) -> impl Iterator<Item = IpNetwork> + '_ {
        let mut rest = &self.networks[..];
        std::iter::from_fn(move || {
            let (mark, after) = rest.split_first()?;
            let prefix = mark.checked_sub(IPV6_MARK).unwrap_or(*mark);
            let (covered, after) = after.split_at_checked(prefix.div_ceil(8).into())?;
            let mut octets = [0_u8; 16];
            octets.get_mut(..covered.len())?.copy_from_slice(covered);
            let address =
                if *mark >= IPV6_MARK { IpAddr::from(octets) } else { IpAddr::from(*octets.first_chunk::<4>()?) };
            let network = IpNetwork::new(IpNetwork::new(address, prefix).ok()?.network(), prefix).ok()?;
            rest = after;
            Some(network)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_set_returns_its_networks_also_after_json() {
        let texts = ["203.0.113.7/32", "224.0.0.0/3", "2001:db8::/33", "2001:db8::7/128", "198.51.100.0/24"];
        let networks: Vec<IpNetwork> = texts.iter().map(|text| text.parse().unwrap()).collect();
        let set = BlockSet::new("drop#0", networks.clone(), 7);
        assert_eq!(set.networks().collect::<Vec<_>>(), networks);
        assert_eq!(serde_json::from_slice::<BlockSet>(&serde_json::to_vec(&set).unwrap()).unwrap(), set);
    }

    #[test]
    fn a_malformed_block_set_ends_at_the_bad_entry() {
        for bad in [&[32, 1, 2][..], &[40, 1, 2, 3, 4, 5], &[255; 40]] {
            let set = BlockSet { networks: [&[8, 10], bad].concat().into(), ..BlockSet::default() };
            assert_eq!(set.networks().count(), 1);
        }
    }
}

//! Which networks can be pools of addresses.

use std::collections::BTreeSet;
use std::fmt;

use ipnetwork::Ipv4Network;

use crate::network::alloc;

/// A pool is a /8 at most.
const PREFIX_MIN: u8 = 8;
/// A VIP pool of four addresses serves two services.
const VIP_PREFIX_MAX: u8 = 30;

/// What a pool's addresses are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    Overlay,
    Vip,
}

impl Pool {
    /// Errors with a sentence that begins with the network.
    pub fn check(self, pool: Ipv4Network) -> Result<(), String> {
        let longest = if self == Pool::Overlay { alloc::BLOCK_PREFIX } else { VIP_PREFIX_MAX };
        let ip = pool.network();
        let is_special = ip.octets()[0] == 0 || ip.is_loopback() || ip.is_link_local() || ip.is_multicast();
        match pool.prefix() {
            prefix if prefix > longest => Err(format!("{pool} is too small: use /{longest} or a larger range")),
            prefix if prefix < PREFIX_MIN => Err(format!("{pool} is too large: use /{PREFIX_MIN} or a smaller range")),
            prefix if ip != pool.ip() => Err(format!("{pool} has host bits set: use {ip}/{prefix}")),
            _ if is_special => Err(format!("{pool} is a reserved range: use a private network")),
            _ => Ok(()),
        }
    }
}

/// The first two octets of the default /16 pools, best first. The later ones are for hosts in 10.0.0.0/8, and then for
/// those that are also in 172.16.0.0/12.
const OVERLAY_DEFAULTS: [[u8; 2]; 6] = [[10, 42], [10, 242], [172, 28], [172, 22], [100, 80], [100, 120]];
const VIP_DEFAULTS: [[u8; 2]; 6] = [[10, 43], [10, 243], [172, 29], [172, 23], [100, 81], [100, 121]];

/// The address pools of a fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pools {
    pub overlay: Vec<Ipv4Network>,
    pub vip: Vec<Ipv4Network>,
}

impl Pools {
    /// Each list with the flag that sets it.
    fn by_flag(&self) -> [(&'static str, &[Ipv4Network]); 2] {
        [("--overlay-pool", &self.overlay), ("--vip-pool", &self.vip)]
    }

    /// Rejects a pool that overlaps one of the host's `networks`.
    pub fn check_against(&self, networks: &[Ipv4Network]) -> Result<(), String> {
        for (flag, pools) in self.by_flag() {
            if let Some((pool, network)) = alloc::overlaps(pools, networks).first() {
                return Err(format!("{flag} {pool} overlaps this host's network {network}: choose another range"));
            }
        }
        Ok(())
    }

    /// Rejects a list that is neither empty nor the same as in `stored`.
    pub fn check_unchanged(&self, stored: &Pools) -> Result<(), String> {
        let set = |pools: &[Ipv4Network]| pools.iter().copied().collect::<BTreeSet<_>>();
        for ((flag, given), (_, stored)) in self.by_flag().into_iter().zip(stored.by_flag()) {
            if !given.is_empty() && set(given) != set(stored) {
                return Err(format!(
                    "{flag} {}: this fleet uses {}, and pools are fixed once it has a host or a service; remove the \
                     option, or create an environment with other pools (`remuda env create`)",
                    list(given),
                    list(stored)
                ));
            }
        }
        Ok(())
    }
}

impl fmt::Display for Pools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for containers and {} for VIPs", list(&self.overlay), list(&self.vip))
    }
}

fn list(pools: &[Ipv4Network]) -> String {
    pools.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Completes `given`. An empty list is taken from `stored` or else from the defaults, whichever first overlaps neither
/// the other list nor the host's `networks`.
pub fn choose(given: &Pools, stored: &Pools, networks: &[Ipv4Network]) -> Result<Pools, String> {
    let complete =
        |flag: &str, given: &[Ipv4Network], stored: &[Ipv4Network], defaults: [[u8; 2]; 6], other: &[Ipv4Network]| {
            if !given.is_empty() {
                return Ok(given.to_vec());
            }
            let defaults = defaults.into_iter().filter_map(|[a, b]| Ipv4Network::new([a, b, 0, 0].into(), 16).ok());
            let mut candidates = std::iter::once(stored.to_vec()).chain(defaults.map(|pool| vec![pool]));
            let taken = [networks, other].concat();
            let free = candidates.find(|pools| !pools.is_empty() && alloc::overlaps(pools, &taken).is_empty());
            free.ok_or_else(|| {
                format!("every default pool overlaps a network of this host: choose a range with {flag}")
            })
        };
    let overlay = complete("--overlay-pool", &given.overlay, &stored.overlay, OVERLAY_DEFAULTS, &given.vip)?;
    let vip = complete("--vip-pool", &given.vip, &stored.vip, VIP_DEFAULTS, &overlay)?;
    Ok(Pools { overlay, vip })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn networks(text: &str) -> Vec<Ipv4Network> {
        text.split_whitespace().map(|network| network.parse().unwrap()).collect()
    }

    fn pools(overlay: &str, vip: &str) -> Pools {
        Pools { overlay: networks(overlay), vip: networks(vip) }
    }

    #[test]
    fn default_pools_avoid_the_hosts_networks_and_each_other() {
        let first = |given: Pools, host: &str| choose(&given, &Pools::default(), &networks(host));
        assert_eq!(first(pools("", ""), "10.0.0.0/24"), Ok(pools("10.42.0.0/16", "10.43.0.0/16")));
        assert_eq!(first(pools("", ""), "10.42.7.1/32"), Ok(pools("10.242.0.0/16", "10.43.0.0/16")));
        assert_eq!(first(pools("", ""), "10.0.0.0/8"), Ok(pools("172.28.0.0/16", "172.29.0.0/16")));
        assert_eq!(first(pools("10.40.0.0/14", ""), ""), Ok(pools("10.40.0.0/14", "10.243.0.0/16")));
        assert!(first(pools("", ""), "10.0.0.0/8 172.16.0.0/12 100.64.0.0/10").unwrap_err().contains("--overlay-pool"));
        let stored = pools("10.52.0.0/16", "10.53.0.0/16");
        assert_eq!(choose(&Pools::default(), &stored, &networks("10.0.0.0/24")), Ok(stored));
    }
}

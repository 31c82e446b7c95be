//! The lifetimes of the floating addresses that this host holds.
//!
//! A host without a working agent forwards to outdated backends. While an address has a standby, it therefore has a finite
//! lifetime that only the agent renews: the kernel removes it, and the standby takes over. Without a standby it is
//! permanent, because outdated backends are better than none.
//!
//! If all agents stop together, only the keeper can make the address permanent again. Where the keeper ends with the
//! agent, the address is therefore always permanent.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use crate::kernel::netlink::Netlink;

/// At least 30 seconds are always left, so that a restart or an upgrade of the agent moves nothing.
const LIFETIME_S: u32 = 40;
/// Each renewal wakes all programs that watch the host's addresses.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// Set by the agent's images. Files such as `/.dockerenv` also exist on a host that is itself a container.
const IN_CONTAINER_ENV: &str = "REMUDA_IN_CONTAINER";

/// Whether the keeper outlives this agent, which it does not in a container.
pub(super) fn has_lasting_keeper(is_in_cluster: bool) -> bool {
    !is_in_cluster && std::env::var_os(IN_CONTAINER_ENV).is_none_or(|value| value != "1")
}

/// An address on an interface of this host.
pub(super) struct Held {
    pub(super) ip: IpAddr,
    pub(super) interface: u32,
    /// The address may expire, because another host would take it.
    pub(super) has_standby: bool,
}

/// The time of each address's last renewal, or `None` if it is permanent.
#[derive(Default)]
pub(super) struct Leases(BTreeMap<IpAddr, Option<Duration>>);

impl Leases {
    /// Sets the lifetimes that are unknown, of the wrong kind or due for renewal.
    pub(super) fn update(&mut self, netlink: &mut Netlink, held: &[Held], now: Duration) -> io::Result<()> {
        self.0.retain(|ip, _| held.iter().any(|address| address.ip == *ip));
        for &Held { ip, interface, has_standby } in held {
            let is_current = self.0.get(&ip).is_some_and(|renewed| match renewed {
                Some(renewed) => has_standby && now < *renewed + RENEWAL_INTERVAL,
                None => !has_standby,
            });
            if !is_current {
                let failed = |error| io::Error::other(format!("cannot set the lifetime of {ip}: {error}"));
                netlink.set_floating_lifetime(interface, ip, has_standby.then_some(LIFETIME_S)).map_err(failed)?;
                self.0.insert(ip, has_standby.then_some(now));
            }
        }
        Ok(())
    }
}

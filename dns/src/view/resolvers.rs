//! Containers that choose their own upstream resolvers, with Compose's `dns` key.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use remuda_abi::addr::DNS_PORT;
use remuda_api::assignment::Container;

use super::View;

/// Returns the path of a container's network namespace, given its name.
pub type Namespaces = Arc<dyn Fn(&str) -> Option<PathBuf> + Send + Sync>;

/// Docker's address, which leads to this server.
const DOCKER_DNS_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnResolvers {
    pub(crate) container: String,
    /// Distinguishes a replacement with the same name and address, which must not inherit the cache.
    pub(crate) endpoint_id: u32,
    pub(crate) servers: Vec<SocketAddr>,
}

impl View {
    /// Without this, the queries of containers with their own resolvers fail.
    pub fn find_namespaces(&mut self, namespaces: Namespaces) {
        self.namespaces = Some(namespaces);
    }

    /// `None` if the container names no server other than this one.
    pub(super) fn read_resolvers(&self, container: &Container) -> Option<OwnResolvers> {
        let ips = container.engine.as_ref()?.dns.iter().filter_map(|text| text.parse::<IpAddr>().ok());
        let others = ips.map(|ip| ip.to_canonical()).filter(|ip| Some(*ip) != self.dns_ip && *ip != DOCKER_DNS_IP);
        let servers: Vec<_> = others.map(|ip| SocketAddr::new(ip, DNS_PORT)).collect();
        let (container, endpoint_id) = (container.name.clone(), container.endpoint_id);
        (!servers.is_empty()).then_some(OwnResolvers { container, endpoint_id, servers })
    }
}

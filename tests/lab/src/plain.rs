//! A host on the lab's underlay that runs only Docker, as a reference for comparisons.

use anyhow::Result;

use crate::underlay::host_name;
use crate::{Engine, Families, Lab};

/// A host without an agent. It ends with its lab.
pub struct PlainHost {
    pub netns: String,
    /// The addresses of its uplink, IPv4 first.
    pub addresses: Vec<String>,
    /// Has Docker's bridge and iptables rules, and is not started yet.
    pub engine: Engine,
}

impl Lab {
    /// Adds the lab's only plain host, with the name and addresses that follow those of the fleet's hosts.
    pub fn add_plain_host(&self, families: Families) -> Result<PlainHost> {
        let index = self.state.hosts.len();
        let addresses = self.underlay.plug_host(index, families)?;
        let netns = self.underlay.host(index);
        let engine = Engine::at(&self.name, &netns, &self.dir().join(host_name(index))).with_bridge();
        Ok(PlainHost { netns, addresses, engine })
    }
}

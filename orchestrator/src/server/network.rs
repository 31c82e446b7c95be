//! Reconciles the server's network flags with the stored fleet at start-up.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use ipnetwork::Ipv4Network;
use remuda_api::encryption::Encryption;
use remuda_api::tunnel::native::Routing;
use remuda_decide::pools::{self, Pools};
use remuda_decide::state::{FleetRecord, State};

use crate::environments::Environments;
use crate::fleet::Fleet;

pub(crate) const DEFAULT_TUNNEL_PORT: u16 = 4789;
const GOSSIP_PORT: u16 = 8445;
const DNS_PORT: u16 = 53;

/// The server's network flags, and the host that they must fit.
#[derive(Clone, Debug, Default)]
pub struct NetworkOptions {
    /// The pools that the operator named. An empty list leaves the choice to the server.
    pub pools: Pools,
    /// The networks of the server's host, which default pools avoid.
    pub host_networks: Vec<Ipv4Network>,
    /// The host runs containers, so named pools must avoid its networks too.
    pub has_agent: bool,
    /// None = the stored port.
    pub tunnel_port: Option<u16>,
    /// For all environments. None = the stored settings.
    pub encryption: Option<Encryption>,
}

impl NetworkOptions {
    /// The pools of a new fleet.
    pub fn first_pools(&self) -> Result<Pools, String> {
        self.choose(&Pools::default())
    }

    fn choose(&self, stored: &Pools) -> Result<Pools, String> {
        if self.has_agent {
            self.pools.check_against(&self.host_networks)?;
        }
        pools::choose(&self.pools, stored, &self.host_networks)
    }
}

/// Stores the flags, or rejects those that the fleet can no longer follow.
pub(super) async fn settle(environments: &Environments, options: &NetworkOptions) -> anyhow::Result<()> {
    let state = environments.default.state();
    let stored = Pools { overlay: state.fleet.overlay_pools.clone(), vip: state.fleet.vip_pools.clone() };
    if state.nodes.is_empty() && state.services.is_empty() && state.environments.is_empty() {
        let chosen = options.choose(&stored).map_err(|why| anyhow!(why))?;
        if chosen != stored {
            tracing::info!("using the address pools {chosen}");
            let replace = |record: &mut FleetRecord| {
                (record.overlay_pools, record.vip_pools) = (chosen.overlay, chosen.vip);
                (record.cursors.block, record.cursors.vip) = (0, 0);
            };
            update(&environments.default, replace).await?;
        }
    } else {
        options.pools.check_unchanged(&stored).map_err(|why| anyhow!(why))?;
    }
    if let Some(wanted) = options.encryption {
        for state in environments.all().iter().map(|fleet| fleet.state()).filter(|_| wanted != Encryption::Off) {
            ensure!(
                state.fleet.settings.routing != Routing::Native,
                "environment {} uses native routing, which sends clear text: start the server without --encryption and run \
                 `remuda env set routing=vxlan` first",
                state.fleet.environment
            );
        }
        for fleet in environments.all().iter().filter(|fleet| fleet.state().fleet.settings.encryption != wanted) {
            update(fleet, move |record| record.settings.encryption = wanted).await?;
            let waiting_for = remuda_decide::encryption::status(&fleet.state()).waiting_for;
            waiting_for.iter().for_each(|why| tracing::warn!("--encryption is not in effect yet: {why}"));
        }
    }
    let current = state.fleet.tunnel_port.unwrap_or(DEFAULT_TUNNEL_PORT);
    let port = options.tunnel_port.unwrap_or(current);
    if port != current {
        environments.all().iter().try_for_each(|fleet| check_tunnel_port(&fleet.state(), port))?;
    }
    let port = (port != DEFAULT_TUNNEL_PORT).then_some(port);
    for fleet in environments.all().iter().filter(|fleet| fleet.state().fleet.tunnel_port != port) {
        update(fleet, move |record| record.tunnel_port = port).await?;
    }
    Ok(())
}

fn check_tunnel_port(state: &State, port: u16) -> anyhow::Result<()> {
    ensure!(
        ![0, DNS_PORT, GOSSIP_PORT].contains(&port) && !remuda_api::encryption::PORTS.contains(&port),
        "--tunnel-port {port} is reserved: choose another port"
    );
    for service in state.services.values() {
        ensure!(
            service.spec.ports.iter().all(|spec| spec.published != Some(port)),
            "--tunnel-port {port} is published by service `{}` of stack `{}`: choose another port",
            service.name,
            service.stack
        );
    }
    let held = format!("{port}/udp ");
    for node in state.nodes.values() {
        let is_free = node.facts.listening.iter().all(|listener| !listener.starts_with(&held));
        ensure!(is_free, "--tunnel-port {port} is in use on host `{}`: choose another port", node.name);
    }
    Ok(())
}

async fn update(fleet: &Arc<Fleet>, edit: impl FnOnce(&mut FleetRecord) + Send + 'static) -> anyhow::Result<()> {
    let change = fleet.change(move |state, _| {
        edit(Arc::make_mut(&mut state.fleet));
        Ok::<(), Infallible>(())
    });
    change.await?;
    Ok(())
}

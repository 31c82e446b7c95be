//! Sends the blocked networks to a proxy that has clients behind trusted proxies.

use std::io;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use remuda_agent_model::blocks::BlockSets;
use remuda_api::assignment::Assignment;
use remuda_proxy::control::{BlockUpdate, Client};
use remuda_routes::Settings;

use crate::told::Told;

pub(super) struct BlockSender {
    /// It has a connection of its own. A proxy of an older release rejects the request, which ends a connection.
    client: Client,
    /// The sets that the proxy has acknowledged, and the assignment that its exempt networks come from.
    sent: Option<(BlockSets, Arc<Assignment>)>,
}

impl BlockSender {
    pub(super) fn new(client: Client) -> BlockSender {
        BlockSender { client, sent: None }
    }

    /// Whether the proxy has acknowledged any set.
    pub(super) fn has_sets(&self) -> bool {
        self.sent.as_ref().is_some_and(|(sets, _)| !sets.is_empty())
    }

    /// Sends the sets that changed, or all if the proxy has restarted. It is safe to cancel.
    pub(super) async fn send(&mut self, assignment: &Told, settings: &Settings) -> io::Result<()> {
        let has_trusted_proxies = !settings.trusted_proxies.is_empty() || !settings.proxy_protocol_from.is_empty();
        let sets = if has_trusted_proxies { assignment.block_sets().clone() } else { BlockSets::new() };
        if sets.is_empty() && self.sent.as_ref().is_some_and(|(sent, _)| sent.is_empty()) {
            return Ok(());
        }
        match self.transfer(&sets, assignment.rest()).await {
            Ok(()) => self.sent = Some((sets, assignment.rest().clone())),
            // An older proxy lacks nothing then. Any other failure also shows in the update of the routes.
            Err(_) if sets.is_empty() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn transfer(&mut self, sets: &BlockSets, hosts: &Arc<Assignment>) -> io::Result<()> {
        let sent = self.sent.take();
        // Without a base, an empty update first shows whether the proxy is there and can read the large one.
        let mut update = BlockUpdate::default();
        if let Some((sent_sets, sent_hosts)) = &sent {
            update = difference(sent_sets, sets);
            update.exempt = (!Arc::ptr_eq(sent_hosts, hosts)).then(|| fleet_networks(hosts));
        }
        if self.client.change_blocks(&update).await? && sent.is_some() {
            return Ok(());
        }
        update = difference(&BlockSets::new(), sets);
        (update.is_complete, update.exempt) = (true, Some(fleet_networks(hosts)));
        self.client.change_blocks(&update).await.map(drop)
    }
}

fn difference(old: &BlockSets, new: &BlockSets) -> BlockUpdate {
    let contents = |id: &String| new.get(id).map(|set| (set.networks().collect(), set.expires_ms)).unwrap_or_default();
    let mut update = BlockUpdate::default();
    update.sets = new.difference(old).map(|id| (id.clone(), contents(id))).collect();
    update
}

/// The addresses of hosts and containers, which public lists of bogons often contain.
fn fleet_networks(assignment: &Assignment) -> Vec<IpNetwork> {
    let overlay = assignment.fleet.iter().flat_map(|fleet| fleet.overlay_pools.iter().chain([&fleet.overlay_prefix6]));
    let hosts = assignment
        .nodes
        .iter()
        .flat_map(|node| node.frontend_ips.iter().chain([&node.underlay_ip, &node.underlay_ip6, &node.private_ip]));
    overlay.chain(hosts).filter_map(|text| text.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use remuda_agent_model::desired::fixtures::two_hosts;
    use remuda_api::assignment::BlockSet;
    use remuda_proxy::{Options, Proxy, control};
    use remuda_routes::Config;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn blocking(networks: &[&str]) -> Told {
        let set = |text: &&str| BlockSet::new(*text, [text.parse::<IpNetwork>().unwrap()], 0);
        Assignment { block_sets: networks.iter().map(set).collect(), ..two_hosts() }.into()
    }

    #[test]
    fn an_update_has_only_the_sets_that_differ() {
        let (old, new) = (blocking(&["10.0.0.1", "10.0.0.2"]), blocking(&["10.0.0.2", "10.0.0.3"]));
        let sets = difference(old.block_sets(), new.block_sets()).sets;
        let added = ("10.0.0.3".to_owned(), (vec!["10.0.0.3".parse().unwrap()], 0));
        assert_eq!(sets, [("10.0.0.1".to_owned(), (Vec::new(), 0)), added].into());
    }

    #[tokio::test]
    async fn a_proxy_follows_the_blocks_across_a_lost_base_and_a_new_agent() {
        let socket = format!("remuda-agent-blocks-{}", std::process::id());
        let options = Options { control_socket: socket.clone(), health_port: None, workers: 1, ..Options::default() };
        let _proxy = Proxy::start(&options, Box::new(io::sink())).unwrap();
        let client = || {
            let socket = socket.clone();
            Client::new(move || control::connect(&socket))
        };
        let mut config = Config::default();
        config.settings.listeners = [(80, ([127, 0, 0, 1], 0).into())].into();
        config.settings.trusted_proxies = vec!["127.0.0.1".parse().unwrap()];
        client().apply(&config).await.unwrap();
        let (address, settings) = (client().status().await.unwrap().listeners[&80], &config.settings);
        let is_blocked = async |ip: &str| {
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            let request = format!("GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: {ip}\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            status.ends_with(b"403")
        };

        let (mut sender, host) = (BlockSender::new(client()), two_hosts().nodes[1].underlay_ip.clone());
        sender.send(&blocking(&["203.0.113.1", "10.0.0.0/8", &host]), settings).await.unwrap();
        assert!(is_blocked("203.0.113.1").await && is_blocked("10.1.0.1").await);
        assert!(!is_blocked(&host).await && !is_blocked("10.42.0.5").await);
        let second = blocking(&["203.0.113.2"]);
        sender.send(&second, settings).await.unwrap();
        assert!(!is_blocked("203.0.113.1").await && is_blocked("203.0.113.2").await);

        BlockSender::new(client()).send(&blocking(&[]), settings).await.unwrap();
        assert!(!is_blocked("203.0.113.2").await);
        sender.send(&second, settings).await.unwrap();
        assert!(is_blocked("203.0.113.2").await);
        sender.send(&second, &Settings::default()).await.unwrap();
        assert!(!is_blocked("203.0.113.2").await, "without trusted proxies it gets no blocks");
    }
}

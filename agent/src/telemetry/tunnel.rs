//! The metrics about the tunnel to each probed peer.

use remuda_api::assignment::Node;
use remuda_api::tunnel::PeerPath;
use remuda_sys::metrics::Scrape;

use super::catalog;

pub(super) fn add(scrape: &mut Scrape, paths: &[PeerPath], nodes: &[Node]) {
    let name = |path: &PeerPath| nodes.iter().find(|node| node.id == path.node_id).map(|node| node.name.as_str());
    let named: Vec<(&str, &PeerPath)> = paths.iter().filter_map(|path| Some((name(path)?, path))).collect();
    let faults = named.iter().filter_map(|(peer, path)| Some(([*peer, path.cause()?.name()], 1u64)));
    scrape.family(&catalog::TUNNEL_FAULT, faults);
    let measured = || named.iter().filter(|(_, path)| path.path_mtu != 0);
    scrape.family(&catalog::TUNNEL_MTU_BYTES, measured().map(|(peer, path)| ([peer], u64::from(path.path_mtu))));
    scrape.family(&catalog::TUNNEL_RTT_SECONDS, measured().map(|(peer, path)| ([peer], f64::from(path.rtt_us) / 1e6)));
}

#[cfg(test)]
mod tests {
    use remuda_api::tunnel::PathState;

    use super::*;

    #[test]
    fn a_fault_names_the_peer_and_the_cause() {
        let nodes = [2, 3].map(|id| Node { id, name: format!("h{id}"), ..Node::default() });
        let paths = [
            PeerPath { node_id: 2, state: PathState::Silent.into(), is_reachable: true, ..PeerPath::default() },
            PeerPath { node_id: 3, state: PathState::Works.into(), path_mtu: 1500, rtt_us: 250, ..PeerPath::default() },
        ];
        let mut scrape = Scrape::default();
        add(&mut scrape, &paths, &nodes);
        let text = scrape.encode();
        assert_eq!(
            text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>(),
            [
                "remuda_tunnel_fault{peer=\"h2\",cause=\"blocked-port\"} 1",
                "remuda_tunnel_mtu_bytes{peer=\"h3\"} 1500",
                "remuda_tunnel_rtt_seconds{peer=\"h3\"} 0.00025",
            ]
        );
    }
}

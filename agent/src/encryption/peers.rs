//! Plans the peers of one device, and evaluates their sessions. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use remuda_abi::tunnel::wireguard_address_be;
use remuda_api::assignment::{Assignment, Node};
use remuda_api::encryption::{HostReport, PORTS, slot};
use remuda_api::tunnel::family::{self, Family};

use crate::desired::tunnel_address;
use crate::kernel::wireguard::{Change, Key, Peer};

/// WireGuard renews a session after two minutes, and stops using it after three.
const SESSION_MS: u64 = 180_000;
/// If two hosts start a handshake at the same moment, both fail and WireGuard waits five seconds. The host with the
/// lower node id starts again after this time instead, and the other after twice this time.
const RETRY_MS: u64 = 1_000;
/// How long the host with the higher node id leaves the first handshake to the other. Both receive the keys at the same
/// moment, and if their handshakes cross, `wireguard-go` can report a session that drops one direction for 15 seconds.
const PASSIVE_MS: u64 = 500;

/// The peers that a device must have, by public key, with their node ids.
pub(super) type Wanted = BTreeMap<Key, (u32, Peer)>;

/// Every other host that has published a key for `epoch` and has an address family in common with this one.
pub(super) fn wanted(assignment: &Assignment, epoch: u32) -> Wanted {
    let Some(own) = assignment.own_node() else { return Wanted::new() };
    let peer = |node: &Node| {
        let text = &node.public_keys.iter().find(|key| key.epoch == epoch)?.key;
        let public_key = Key::try_from(hex::decode(text).ok()?).ok()?;
        let ip = match family::between(own, node)? {
            Family::Ipv4 => IpAddr::V4(tunnel_address(own, node).parse().ok()?),
            Family::Ipv6 => IpAddr::V6(family::address6(node)?),
        };
        let address = Ipv4Addr::from(wireguard_address_be(node.id.try_into().ok()?).to_ne_bytes());
        let endpoint = Some(SocketAddr::from((ip, PORTS[slot(epoch)])));
        Some((public_key, (node.id, Peer { public_key, endpoint, address: Some(address), ..Peer::default() })))
    };
    assignment.nodes.iter().filter(|node| node.id != own.id).filter_map(peer).collect()
}

fn has_session(peer: &Peer, now_ms: u64) -> bool {
    peer.last_handshake_ms != 0 && now_ms.saturating_sub(peer.last_handshake_ms) < SESSION_MS
}

/// After a change of family, a late packet in the old family makes WireGuard return to it, and both hosts would stay there.
fn is_in_other_family(now: &Peer, wanted: &Peer) -> bool {
    now.endpoint.zip(wanted.endpoint).is_some_and(|(now, wanted)| now.is_ipv6() != wanted.is_ipv6())
}

/// What the agent knows about each peer beyond the device's configuration.
#[derive(Default)]
pub(super) struct PeerHistory(BTreeMap<Key, Known>);

#[derive(Default)]
struct Known {
    /// The endpoint from the assignment.
    assigned: Option<SocketAddr>,
    /// The endpoint of its last session. A host behind NAT cannot be reached at any other.
    learned: Option<SocketAddr>,
    /// When to start the handshake again if there is none yet, in Unix milliseconds.
    retry_at_ms: Option<u64>,
    /// When this agent added the peer to the device, in Unix milliseconds.
    added_at_ms: u64,
}

impl PeerHistory {
    /// The peers to remove and to write. An endpoint that WireGuard has learned stays while its session lasts, if it
    /// is in the family of the pair.
    pub(super) fn plan(&mut self, own_id: u32, wanted: &Wanted, current: &[Peer], now_ms: u64) -> Change {
        self.0.retain(|key, _| wanted.contains_key(key));
        let current: BTreeMap<Key, &Peer> = current.iter().map(|peer| (peer.public_key, peer)).collect();
        let remove = current.keys().filter(|key| !wanted.contains_key(*key)).copied().collect();
        let mut change = Change { remove, ..Change::default() };
        for (key, (node_id, peer)) in wanted {
            let known = self.0.entry(*key).or_default();
            let has_moved =
                std::mem::replace(&mut known.assigned, peer.endpoint).is_some_and(|a| Some(a) != peer.endpoint);
            if has_moved {
                known.learned = None;
            }
            let again = Peer { endpoint: known.learned.or(peer.endpoint), ..peer.clone() };
            let with_keepalive = Peer { endpoint: None, address: None, ..peer.clone() };
            match current.get(key) {
                None => {
                    known.retry_at_ms = Some(now_ms + RETRY_MS * if own_id < *node_id { 1 } else { 2 });
                    known.added_at_ms = now_ms;
                    // After the loss of a device, the peer still has its session and starts no handshake.
                    change.put.push(Peer { is_passive: own_id > *node_id && known.learned.is_none(), ..again });
                }
                Some(now) if has_moved || now.address != peer.address || is_in_other_family(now, peer) => {
                    change.put.push(peer.clone())
                }
                Some(now) if has_session(now, now_ms) => {
                    (known.learned, known.retry_at_ms) = (now.endpoint, None);
                    change.put.extend(now.is_passive.then_some(with_keepalive));
                }
                Some(now) if now.is_passive && now_ms.abs_diff(known.added_at_ms) >= PASSIVE_MS => {
                    change.put.push(with_keepalive)
                }
                Some(_) if known.retry_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() => {
                    change.remove.push(*key);
                    change.put.push(again);
                }
                Some(now) if known.retry_at_ms.is_none() && now.endpoint != peer.endpoint => {
                    change.put.push(peer.clone())
                }
                Some(_) => {}
            }
        }
        change
    }
}

/// The state of the sessions on one device.
pub(super) struct Sessions {
    implementation: &'static str,
    connected: BTreeSet<u32>,
    unconnected: Vec<u32>,
    translated: Vec<u32>,
    last_handshake_ms: u64,
}

impl Sessions {
    /// A host that has not published a key counts as unconnected. One without a common family can never connect, so it
    /// is left out and does not hold up a change of keys.
    pub(super) fn of(
        implementation: &'static str,
        assignment: &Assignment,
        wanted: &Wanted,
        current: &[Peer],
        now_ms: u64,
    ) -> Sessions {
        let ip = |peer: &Peer| peer.endpoint.map(|endpoint| endpoint.ip());
        let (mut connected, mut moved) = (BTreeSet::new(), BTreeMap::new());
        for now in current.iter().filter(|peer| has_session(peer, now_ms)) {
            let Some((node_id, peer)) = wanted.get(&now.public_key) else { continue };
            connected.insert(*node_id);
            // With IPv6, another source is a temporary or second address, and not a sign of NAT.
            let source = ip(now).filter(|source| source.is_ipv4() && Some(*source) != ip(peer));
            moved.extend(source.map(|ip| (*node_id, ip.to_string())));
        }
        let own = assignment.own_node();
        let is_peer =
            |node: &&Node| node.id != assignment.node_id && own.is_none_or(|own| family::between(own, node).is_some());
        let others = || assignment.nodes.iter().filter(is_peer);
        let is_translated = |node: &&Node| {
            let mut own = node.frontend_ips.iter().chain([&node.underlay_ip, &node.private_ip]);
            moved.get(&node.id).is_some_and(|source| own.all(|ip| ip != source))
        };
        Sessions {
            implementation,
            unconnected: others().map(|node| node.id).filter(|id| !connected.contains(id)).collect(),
            translated: others().filter(is_translated).map(|node| node.id).collect(),
            last_handshake_ms: current.iter().map(|peer| peer.last_handshake_ms).max().unwrap_or(0),
            connected,
        }
    }

    /// Writes these sessions into `report` as the ones in use. `next` are those that a rotation changes to.
    pub(super) fn describe(&self, next: Option<&Sessions>, report: &mut HostReport) {
        self.implementation.clone_into(&mut report.implementation);
        report.unconnected.clone_from(&self.unconnected);
        report.translated.clone_from(&self.translated);
        report.last_handshake_ms = self.last_handshake_ms;
        report.unprepared = next.iter().flat_map(|next| self.connected.difference(&next.connected)).copied().collect();
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::encryption::PublicKey;

    use super::*;
    use crate::desired::fixtures::two_hosts;

    const NOW_MS: u64 = 1_000_000;

    fn assignment() -> Assignment {
        let mut assignment = two_hosts();
        assignment.nodes[1].public_keys = vec![PublicKey { epoch: 1, key: "02".repeat(32) }];
        assignment
    }

    #[test]
    fn an_endpoint_behind_nat_stays_during_its_session_and_survives_the_device() {
        let (assignment, mut history) = (assignment(), PeerHistory::default());
        let wanted = wanted(&assignment, 1);
        let added = history.plan(1, &wanted, &[], NOW_MS).put;
        assert_eq!(added[0].address, Some(Ipv4Addr::new(240, 0, 0, 2)));
        let endpoint = "203.0.113.9:40000".parse().ok();
        let current = [Peer { endpoint, last_handshake_ms: NOW_MS, ..added[0].clone() }];
        assert!(history.plan(1, &wanted, &current, NOW_MS + 5_000) == Change::default());
        assert_eq!(Sessions::of("kernel", &assignment, &wanted, &current, NOW_MS).translated, [2]);
        assert_eq!(history.plan(1, &wanted, &current, NOW_MS + SESSION_MS).put, added);
        assert_eq!(history.plan(1, &wanted, &[], NOW_MS).put[0].endpoint, endpoint);
    }

    #[test]
    fn a_first_handshake_is_retried_once_and_a_removed_host_loses_its_peer() {
        let (assignment, mut history) = (assignment(), PeerHistory::default());
        let wanted = wanted(&assignment, 1);
        let current = history.plan(1, &wanted, &[], NOW_MS).put;
        let removals = [500, 1_000, 9_000].map(|ms| history.plan(1, &wanted, &current, NOW_MS + ms).remove.len());
        assert_eq!(removals, [0, 1, 0]);
        assert_eq!(Sessions::of("kernel", &assignment, &wanted, &current, NOW_MS).unconnected, [2]);
        assert_eq!(history.plan(1, &Wanted::new(), &current, NOW_MS).remove, [[2; 32]]);
    }

    #[test]
    fn the_host_with_the_higher_id_leaves_the_first_handshake_to_the_other() {
        let (wanted, mut history) = (wanted(&assignment(), 1), PeerHistory::default());
        assert!(!PeerHistory::default().plan(1, &wanted, &[], NOW_MS).put[0].is_passive);
        let waiting = history.plan(3, &wanted, &[], NOW_MS).put;
        assert!(waiting[0].is_passive);
        assert!(history.plan(3, &wanted, &waiting, NOW_MS + PASSIVE_MS - 1) == Change::default());

        let put = vec![Peer { endpoint: None, address: None, is_passive: false, ..waiting[0].clone() }];
        let keepalive = Change { put, ..Change::default() };
        assert!(history.plan(3, &wanted, &waiting, NOW_MS + PASSIVE_MS) == keepalive, "after the wait");
        assert!(history.plan(3, &wanted, &waiting, NOW_MS - 60_000) == keepalive, "after the clock was set back");
        assert!(PeerHistory::default().plan(3, &wanted, &waiting, NOW_MS) == keepalive, "after a restart of the agent");
        let connected = [Peer { last_handshake_ms: NOW_MS, ..waiting[0].clone() }];
        assert!(history.plan(3, &wanted, &connected, NOW_MS) == keepalive, "after the handshake");
        assert!(!history.plan(3, &wanted, &[], NOW_MS).put[0].is_passive, "after the loss of the device");
    }

    #[test]
    fn an_endpoint_follows_the_family_of_the_pair_and_roams_only_within_it() {
        let (mut assignment, mut history) = (assignment(), PeerHistory::default());
        assignment.nodes.iter_mut().for_each(|node| node.underlay_ip6 = format!("2001:db8::{}", node.id));
        let added = history.plan(1, &wanted(&assignment, 1), &[], NOW_MS).put;
        let over_ipv4 = [Peer { last_handshake_ms: NOW_MS, ..added[0].clone() }];
        assert!(over_ipv4[0].endpoint.unwrap().is_ipv4());
        assignment.nodes[1].ipv6_peers = vec![1];
        let wanted = wanted(&assignment, 1);
        let at = |ip: &str| Some(SocketAddr::new(ip.parse().unwrap(), PORTS[slot(1)]));
        for when in ["after the change", "after a late IPv4 packet"] {
            let change = history.plan(1, &wanted, &over_ipv4, NOW_MS);
            assert_eq!((change.put[0].endpoint, change.remove.len()), (at("2001:db8::2"), 0), "{when}");
        }
        let roamed = [Peer { endpoint: at("2001:db8::abcd"), ..over_ipv4[0].clone() }];
        assert!(history.plan(1, &wanted, &roamed, NOW_MS) == Change::default());
        assert!(Sessions::of("kernel", &assignment, &wanted, &roamed, NOW_MS).translated.is_empty());
    }

    #[test]
    fn a_host_without_a_common_family_is_no_peer_and_is_not_awaited() {
        let mut assignment = assignment();
        assignment.nodes[1].underlay_ip = "2001:db8::2".into();
        let wanted = wanted(&assignment, 1);
        assert!(wanted.is_empty() && Sessions::of("kernel", &assignment, &wanted, &[], NOW_MS).unconnected.is_empty());
    }
}

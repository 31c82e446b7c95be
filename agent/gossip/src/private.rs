//! Finds the hosts that share a private network with this one.
//!
//! Behind 1:1 NAT, a host has a public and a private address. The private address of a peer may belong to an unrelated
//! machine in this host's network, so it is used only after a host of that network has answered a challenge there.
//!
//! ```text
//! "RP" | kind | 0 | node id of the receiver (2) | source address (4) | destination address (4) | nonce (16) | tag (32)
//! ```
//!
//! The tag is an HMAC with a key derived from the fleet's. The receiver answers only if both addresses arrived
//! untranslated. The answer has the same size and fields, so it keeps no state and amplifies nothing.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use rand::seq::{IndexedRandom, IteratorRandom};
use remuda_abi::addr::GOSSIP_PORT;
use remuda_agent_model::desired::{local_address, private_network};
use remuda_api::assignment::Node;
use remuda_api::tunnel::family::is_ipv6_only;
use ring::hmac;
use tokio::net::UdpSocket;

use crate::roster::Place;
use crate::seal::FleetKey;

const MAGIC: &[u8] = b"RP";
const CHALLENGE: u8 = 1;
const ANSWER: u8 = 2;
const BODY_BYTES: usize = 30;
const DATAGRAM_BYTES: usize = BODY_BYTES + 32;
const LABEL: &[u8] = b"remuda private network 1";
/// Hosts of one private network answer within milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// Challenges per search. If there are more networks, each search takes a random sample.
const NETWORKS_MAX: usize = 256;

/// A host whose private network this host would join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    network: u32,
    node_id: u16,
    ip: Ipv4Addr,
}

/// The hosts in networks with a smaller number. Two hosts without NAT have nothing to find out, and a host with
/// only IPv6 takes no part.
pub fn candidates(own: &Node, nodes: &[Node]) -> Vec<Candidate> {
    if is_ipv6_only(&own.underlay_ip) {
        return Vec::new();
    }
    let with_nat = nodes.iter().filter(|node| !own.private_ip.is_empty() || !node.private_ip.is_empty());
    let all = with_nat.filter_map(|node| {
        let (node_id, ip) = (node.id.try_into().ok()?, local_address(node).parse().ok()?);
        Some(Candidate { network: private_network(node), node_id, ip })
    });
    all.filter(|candidate| candidate.network < private_network(own)).collect()
}

/// Challenges one host of each network from `local_ip`, and returns the smallest network that answered.
pub async fn search(key: &FleetKey, local_ip: Ipv4Addr, candidates: &[Candidate]) -> io::Result<Option<u32>> {
    let key = key.derive(LABEL);
    let socket = UdpSocket::bind((local_ip, 0)).await?;
    let mut expected = BTreeMap::new();
    for candidate in sample(candidates) {
        let nonce = rand::random();
        let datagram = |kind| signed(&key, body(kind, candidate.node_id, local_ip, candidate.ip, nonce));
        // An address without a route is not in this network.
        if socket.send_to(&datagram(CHALLENGE), (candidate.ip, GOSSIP_PORT)).await.is_ok() {
            expected.insert((SocketAddr::from((candidate.ip, GOSSIP_PORT)), datagram(ANSWER)), candidate.network);
        }
    }
    let (mut answered, mut buffer) = (Vec::new(), [0; DATAGRAM_BYTES]);
    let receive = async {
        while !expected.is_empty() {
            let Ok((len, from)) = socket.recv_from(&mut buffer).await else { break };
            answered.extend(expected.remove(&(from, buffer[..len].to_vec())));
        }
    };
    let _ = tokio::time::timeout(ANSWER_TIMEOUT, receive).await;
    Ok(answered.into_iter().min())
}

fn sample(candidates: &[Candidate]) -> Vec<Candidate> {
    let mut networks: BTreeMap<u32, Vec<Candidate>> = BTreeMap::new();
    for candidate in candidates {
        networks.entry(candidate.network).or_default().push(*candidate);
    }
    let mut random = rand::rng();
    let chosen = networks.values().sample(&mut random, NETWORKS_MAX);
    chosen.into_iter().filter_map(|members| members.choose(&mut random).copied()).collect()
}

/// Whether a datagram on the gossip port belongs to this protocol.
pub fn is_challenge(datagram: &[u8]) -> bool {
    datagram.len() == DATAGRAM_BYTES && datagram.starts_with(MAGIC)
}

/// The answer to a challenge, if it is authentic, is meant for this host and passed no NAT.
pub fn answer(own: &Place, from: SocketAddr, datagram: &[u8]) -> Option<Vec<u8>> {
    let (SocketAddr::V4(from), IpAddr::V4(own_ip), true) = (from, own.underlay.first, is_challenge(datagram)) else {
        return None;
    };
    let key = own.key.as_ref()?.derive(LABEL);
    let (received, tag) = datagram.split_at(BODY_BYTES);
    let nonce = *received.last_chunk()?;
    let body = |kind| body(kind, own.node_id, *from.ip(), own_ip, nonce);
    hmac::verify(&key, &body(CHALLENGE), tag).ok()?;
    Some(signed(&key, body(ANSWER)))
}

fn body(kind: u8, receiver: u16, source: Ipv4Addr, destination: Ipv4Addr, nonce: [u8; 16]) -> Vec<u8> {
    [MAGIC, &[kind, 0], &receiver.to_be_bytes(), &source.octets(), &destination.octets(), &nonce].concat()
}

fn signed(key: &hmac::Key, body: Vec<u8>) -> Vec<u8> {
    [&body, hmac::sign(key, &body).as_ref()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_host_answers_and_only_without_nat() {
        let key = |digit: &str| FleetKey::parse(&digit.repeat(64)).unwrap();
        let (source, destination) = (Ipv4Addr::new(172, 31, 0, 3), Ipv4Addr::new(172, 31, 0, 2));
        let datagram = |kind| signed(&key("1").derive(LABEL), body(kind, 7, source, destination, [9; 16]));
        let (own, from) =
            (Place { node_id: 7, underlay: destination.into(), key: Some(key("1")) }, (source, 40_000).into());
        let challenge = datagram(CHALLENGE);
        assert_eq!(answer(&own, from, &challenge), Some(datagram(ANSWER)));
        assert_eq!(answer(&own, from, &datagram(ANSWER)), None);
        assert_eq!(answer(&own, from, &challenge[1..]), None);
        assert_eq!(answer(&own, ([203, 0, 113, 3], 40_000).into(), &challenge), None, "a translated source");
        assert_eq!(answer(&Place { node_id: 8, ..own.clone() }, from, &challenge), None, "another host at the address");
        assert_eq!(answer(&Place { key: Some(key("2")), ..own }, from, &challenge), None, "another fleet");
    }

    #[test]
    fn a_host_challenges_older_networks_and_only_if_nat_is_involved() {
        let node = |id, private_ip: &str| Node {
            id,
            underlay_ip: format!("203.0.113.{id}"),
            private_ip: private_ip.into(),
            ..Node::default()
        };
        let nodes = [node(1, ""), node(2, "10.0.0.2"), node(3, ""), node(4, "10.0.0.4")];
        let of = |at: usize| candidates(&nodes[at], &nodes).iter().map(|found| found.node_id).collect::<Vec<_>>();
        assert_eq!([0, 1, 2, 3].map(of), [vec![], vec![1], vec![2], vec![1, 2, 3]]);
        let ipv6_only = |id| Node { underlay_ip: "2001:db8::1".into(), ..node(id, "") };
        assert!(candidates(&ipv6_only(9), &nodes).is_empty() && candidates(&nodes[3], &[ipv6_only(1)]).is_empty());
    }
}

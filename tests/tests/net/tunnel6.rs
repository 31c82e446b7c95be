//! Two hosts without IPv4, whose tunnel has an outer IPv6 header, with real traffic.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_agent::action::{Action, Family, FrontendKey, Node};
use remuda_lab::netns;
use remuda_tests::talk::{Mirror, ask_tcp, ask_udp};

use crate::pair::{Pair, address, address6, backend_id, frontend, underlay, underlay6};

const STREAM_BYTES: usize = 4 << 20;

/// Sends a pattern from the namespace `server` to a client that dials `dialled`, and checks every byte.
pub fn stream(server: &str, port: u16, client: &str, dialled: SocketAddr) -> Result<()> {
    let listener = netns::inside(server, move || TcpListener::bind(("::", port)))??;
    let mut reader = netns::inside(client, move || TcpStream::connect_timeout(&dialled, Duration::from_secs(20)))??;
    let pattern: Vec<u8> = (0..=250).cycle().take(STREAM_BYTES).collect();
    let mut writer = listener.accept()?.0;
    reader.set_read_timeout(Some(Duration::from_secs(60)))?;
    let mut got = Vec::new();
    std::thread::scope(|scope| {
        let sent = pattern.as_slice();
        scope.spawn(move || writer.write_all(sent));
        let result = reader.read_to_end(&mut got);
        drop(reader);
        result
    })?;
    ensure!(got == pattern, "{} of {STREAM_BYTES} bytes arrived from {dialled}, or they differ", got.len());
    Ok(())
}

#[test]
fn hosts_without_ipv4_carry_both_families_and_published_ports() -> Result<()> {
    let pair = Pair::ipv6_only(140)?;
    pair.up()?;
    let published = FrontendKey::Published { protocol: 6, port: 8080 };
    for host in [1, 2] {
        let observed = pair.apply(host, &[frontend(published, 9, 81, &[backend_id(2, 1)])])?;
        assert_eq!(Vec::from_iter(observed.nodes.into_values()), [pair.node(3 - host)]);
    }
    let (client, server) = (pair.container(1, 1), pair.container(2, 1));
    let _mirror = Mirror::start(&server, "h2c1", "[::]:80".parse::<SocketAddr>()?)?;
    let families: [(IpAddr, IpAddr); 2] =
        [(address(1, 1).into(), address(2, 1).into()), (address6(1, 1).into(), address6(2, 1).into())];
    for (from, to) in families {
        let dialled = SocketAddr::new(to, 80).to_string();
        for answer in [ask_tcp(&client, &dialled)?, ask_udp(&client, &dialled)?] {
            assert_eq!(answer.client.ip().to_canonical(), from);
        }
        // Three fragments.
        netns::output(&client, &["ping", "-c", "1", "-W", "20", "-s", "4000", &to.to_string()])?;
    }
    // First with 64 KB packets, then with frames that the kernel segments and merges again.
    for has_offloads in [true, false] {
        if !has_offloads {
            pair.use_mtu_sized_frames()?;
        }
        for (_, to) in families {
            stream(&server, 81, &client, SocketAddr::new(to, 81))?;
        }
        stream(&server, 81, &pair.client(), SocketAddr::new(underlay6(1).into(), 8080))?;
    }
    Ok(())
}

#[test]
fn a_dual_stack_pair_changes_family_one_host_at_a_time_without_losing_a_connection() -> Result<()> {
    let mut pair = Pair::with_ipv6(141)?;
    pair.family = Some(Family::Ipv4);
    pair.up()?;
    let listener = netns::inside(&pair.container(2, 1), || TcpListener::bind("0.0.0.0:81"))??;
    let mut near = netns::inside(&pair.container(1, 1), || TcpStream::connect((address(2, 1), 81)))??;
    let mut far = listener.accept()?.0;
    let mut exchange = || -> Result<()> {
        for _ in 0..2 {
            near.write_all(&[7; 3000])?;
            far.set_read_timeout(Some(Duration::from_secs(20)))?;
            far.read_exact(&mut [0; 3000])?;
            std::mem::swap(&mut near, &mut far);
        }
        Ok(())
    };
    exchange()?;
    for host in [1, 2] {
        pair.apply(host, &[Action::PutNode(Node { family: Some(Family::Ipv6), ..pair.node(3 - host) })])?;
        exchange()?;
    }
    let ipv4 = format!("{}/24", underlay(2));
    netns::ip(&["-n", &pair.host(2), "addr", "del", &ipv4, "dev", "up0"])?;
    exchange()?;
    netns::ip(&["-n", &pair.host(2), "addr", "add", &ipv4, "dev", "up0"])?;
    for host in [1, 2] {
        let plain = Node::ipv4(pair.node_id(3 - host), underlay(3 - host));
        assert_eq!(Vec::from_iter(pair.apply(host, &[Action::PutNode(plain)])?.nodes.into_values()), [plain]);
    }
    exchange()
}

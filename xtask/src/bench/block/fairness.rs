//! How many connections of other clients succeed while one client asks for ten times a port's budget.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, setsockopt, socket, sockopt};
use remuda_lab::{Lab, netns};

use super::{PEER, PORT, nftables, remuda};
use crate::bench::report::Report;

/// New connections per second: the port's budget, those of the heavy client, and those of all others together.
pub(super) const BUDGET: u32 = 500;
const HEAVY: u32 = 10 * BUDGET;
const LIGHT: u32 = BUDGET / 2;
const LIGHT_CLIENTS: u32 = 50;
const SECONDS: u32 = 8;
const ROUNDS: usize = 3;
/// A connection succeeds if it is open after this time, which is too short for a second SYN.
const PATIENCE: Duration = Duration::from_millis(40);
/// The heavy client. The others have the following addresses.
const FIRST_CLIENT: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 100);

pub(super) fn measure(lab: &Lab, report: &mut Report) -> Result<()> {
    let client = &lab.state.client.netns;
    for namespace in [client.as_str(), PEER] {
        for nth in 0..=LIGHT_CLIENTS {
            netns::ip(&["-n", namespace, "address", "add", &format!("{}/32", address(nth)), "dev", "lo"])?;
        }
    }
    let containers: serde_json::Value = serde_json::from_str(&remuda(lab, &["ps", "-o", "json"])?)?;
    let container = format!("/proc/{}/ns/net", containers[0]["pid"].as_u64().context("the container has no process")?);
    let listen = |namespace| netns::inside(namespace, || TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)));
    let (ours, peers) = (listen(&container)??, listen(PEER)??);
    let ours_at = lab.host("h1")?.underlay_ip.parse()?;

    let syn = format!("tcp dport {PORT} tcp flags syn");
    let shared = format!("{syn} limit rate over {BUDGET}/second burst {} packets drop;", BUDGET / 4);
    let meter = format!("{syn} meter clients {{ ip saddr limit rate over {}/second }} drop;", BUDGET / 5);
    let peer_rules = [("nftables, one limit", shared.clone()), ("nftables, meter and limit", meter + &shared)];
    for _ in 0..ROUNDS {
        note(report, "remuda", netns::inside(client, || offer(&ours, ours_at))??);
        for (name, rules) in &peer_rules {
            nftables(
                lab,
                &format!("table ip bench {{ chain input {{ type filter hook input priority 0; {rules} }}; }}"),
            )?;
            note(report, name, netns::inside(PEER, || offer(&peers, Ipv4Addr::LOCALHOST))??);
        }
    }
    Ok(())
}

fn note(report: &mut Report, name: &str, ([heavy, light], took): ([u32; 2], Duration)) {
    let percent = f64::from(light) / f64::from(LIGHT * SECONDS) * 100.0;
    report.sample(&format!("overloaded port, {name}: others' connections that succeed"), "%", percent);
    let per_s = f64::from(heavy + light) / took.as_secs_f64();
    let offered = f64::from(HEAVY * SECONDS) / took.as_secs_f64();
    report.sample(&format!("overloaded port, {name}: attempts of the heavy client"), "1/s", offered);
    report.sample(&format!("overloaded port, {name}: connections admitted"), "1/s", per_s);
}

fn address(nth: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(FIRST_CLIENT.to_bits() + nth)
}

/// The client of the `n`th attempt; 0 is the heavy one. Each group of attempts has one light client, at a pseudo-random
/// position, so that the light clients are not in phase with the limiter.
fn client_of(n: u32) -> u32 {
    const GROUP: u32 = (HEAVY + LIGHT) / LIGHT;
    let position = remuda_abi::hash::flow_hash(0, n / GROUP, 0, 0) % GROUP;
    if n % GROUP == position { 1 + n / GROUP % LIGHT_CLIENTS } else { 0 }
}

/// Connects at fixed rates, and returns how many connections of the heavy client and of the others succeeded, and in what time.
fn offer(listener: &TcpListener, to: Ipv4Addr) -> Result<([u32; 2], Duration)> {
    // The budget is per core, and the lab's packets are received on the core that sends them.
    crate::bench::lb::pin_to_one_cpu()?;
    listener.set_nonblocking(true)?;
    let (began, mut pending, mut opened) = (Instant::now(), VecDeque::new(), [0; 2]);
    let mut settle = |(_, nth, stream): (Instant, u32, TcpStream)| {
        opened[usize::from(nth != 0)] += u32::from(stream.peer_addr().is_ok());
    };
    let mut accepted = VecDeque::new();
    for n in 0..(HEAVY + LIGHT) * SECONDS {
        std::thread::sleep((Duration::from_secs(1) * n / (HEAVY + LIGHT)).saturating_sub(began.elapsed()));
        let nth = client_of(n);
        pending.push_back((Instant::now(), nth, start(address(nth), to)?));
        while let Some(due) = pending.pop_front_if(|(started, ..)| started.elapsed() >= PATIENCE) {
            settle(due);
        }
        accepted.extend(std::iter::from_fn(|| listener.accept().ok()));
        accepted.drain(..accepted.len().saturating_sub(BUDGET as usize / 2));
    }
    let took = began.elapsed();
    std::thread::sleep(PATIENCE);
    pending.into_iter().for_each(settle);
    Ok((opened, took))
}

/// Sends the SYN. The socket is reset when it is dropped, so that no port stays in use.
fn start(from: Ipv4Addr, to: Ipv4Addr) -> Result<TcpStream> {
    let fd = socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_NONBLOCK, None)?;
    setsockopt(&fd, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 })?;
    bind(fd.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(from, 0)))?;
    match connect(fd.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(to, PORT))) {
        Ok(()) | Err(nix::errno::Errno::EINPROGRESS) => Ok(fd.into()),
        Err(error) => Err(error).context("connecting"),
    }
}

//! Under native routing, TCP between containers uses the whole MTU and survives a fallback to the tunnel.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_agent::action::{Action, Plug};
use remuda_agent::kernel::NativeTarget;
use remuda_lab::netns;

use crate::pair::{Pair, address, address6, underlay};

fn plug(pair: &Pair, has_full_mtu: bool) -> Result<()> {
    for host in [1, 2] {
        let Action::PlugEndpoint(plug) = pair.plug(host, 1) else { unreachable!() };
        let observed = pair.apply(host, &[Action::PlugEndpoint(Plug { has_full_mtu, ..plug })])?;
        let plugged = &observed.endpoints[&address(host, 1)];
        assert_eq!((plugged.mtu, plugged.has_full_mtu), (1450, has_full_mtu));
    }
    Ok(())
}

/// Sets whether host 1 sends natively. Host 2 accepts native packets, and replies through the tunnel.
fn send_natively(pair: &Pair, sends: bool) -> Result<()> {
    for (host, sends) in [(2, false), (1, sends)] {
        netns::output(&pair.host(host), &["ping", "-c", "1", "-W", "20", &underlay(3 - host).to_string()])?;
        let target = NativeTarget { underlay_ip: underlay(3 - host), sends_ipv4: sends, sends_ipv6: sends };
        let obstacles = pair.agent(host, async |mut kernel| kernel.route_natively(&[target]))??;
        assert_eq!(obstacles, [None]);
    }
    Ok(())
}

struct Connection {
    near: TcpStream,
    far: TcpStream,
}

impl Connection {
    fn open(pair: &Pair, ip: IpAddr) -> Result<Connection> {
        let listener = netns::inside(&pair.container(2, 1), move || TcpListener::bind((ip, 0)))??;
        let to: SocketAddr = listener.local_addr()?;
        let near = netns::inside(&pair.container(1, 1), move || TcpStream::connect(to))??;
        let far = listener.accept()?.0;
        far.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Connection { near, far })
    }

    /// Sends a megabyte, and returns the path MTU that the sender has afterwards.
    fn mtu_after_transfer(&mut self) -> Result<u32> {
        let sent: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
        let mut got = vec![0; sent.len()];
        std::thread::scope(|scope| {
            scope.spawn(|| self.near.write_all(&sent));
            self.far.read_exact(&mut got)
        })?;
        ensure!(got == sent, "the bytes differ");
        // SAFETY: all zero is a valid `tcp_info`, and it lives across the call with the size given.
        let info = unsafe {
            let (mut info, mut len): (libc::tcp_info, _) = (std::mem::zeroed(), size_of::<libc::tcp_info>() as u32);
            let fd = std::os::fd::AsRawFd::as_raw_fd(&self.near);
            ensure!(libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &raw mut len) == 0);
            info
        };
        Ok(info.tcpi_pmtu)
    }
}

#[test]
fn tcp_uses_the_whole_mtu_until_it_meets_the_tunnel() -> Result<()> {
    let pair = Pair::with_ipv6(142)?;
    pair.up()?;
    pair.use_mtu_sized_frames()?;
    plug(&pair, true)?;
    let peers: [IpAddr; 2] = [address(2, 1).into(), address6(2, 1).into()];
    // The lease lasts ten seconds, so the transfers follow at once.
    send_natively(&pair, true)?;
    let mut connections = [Connection::open(&pair, peers[0])?, Connection::open(&pair, peers[1])?];
    for connection in &mut connections {
        assert_eq!(connection.mtu_after_transfer()?, 1500);
    }
    for ip in peers {
        // Fragments always take the tunnel, so they must fit it on the first try.
        netns::output(&pair.container(1, 1), &["ping", "-c", "1", "-W", "20", "-s", "4000", &ip.to_string()])?;
    }
    let to_outside = netns::output(&pair.container(1, 1), &["ip", "route", "get", "192.0.2.100", "ipproto", "tcp"])?;
    assert!(to_outside.contains("mtu 1450"), "{to_outside}");

    send_natively(&pair, false)?;
    for connection in &mut connections {
        assert_eq!(connection.mtu_after_transfer()?, 1450);
    }

    plug(&pair, false)?;
    let rules = netns::output(&pair.container(1, 1), &["sh", "-c", "ip rule; ip -6 rule"])?;
    assert!(!rules.contains("ipproto"), "{rules}");
    connections.iter_mut().try_for_each(|connection| connection.mtu_after_transfer().map(drop))
}

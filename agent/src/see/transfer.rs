//! Sends bulk data to neighbouring hosts and back, for `remuda doctor --fleet`.
//!
//! Probes are single packets. Only a stream makes the kernel merge packets, which a faulty offload then loses.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use remuda_abi::addr::METADATA_LISTEN_PORT;
use remuda_abi::tunnel::REPLY_PROBE_MARK;
use remuda_api::see::doctor::{Check, CheckVerdict};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Firewalls admit this port from `remuda0`, but may close it on the underlay. The metadata API has it at another address.
const PORT: u16 = METADATA_LISTEN_PORT;
/// The listener sends this first, so that another program at the port receives no data.
const GREETING: &[u8; 16] = b"remuda transfer\n";
const TRANSFER_BYTES: usize = 1 << 20;
/// A path that loses its merged packets carries about half of this within the timeout.
const STALLED_BYTES: usize = 256 << 10;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The peer begins to listen when it receives the same request from the server.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const CONNECT_INTERVAL: Duration = Duration::from_millis(100);
/// A peer first measures its tunnels, for up to six seconds.
const LISTEN_TIME: Duration = Duration::from_secs(15);
/// Makes the kernel segment tunnel packets in software.
const OFFLOADS_OFF: &str = "ethtool -K INTERFACE tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off";
/// Allows for four neighbours and several concurrent requests.
const CONNECTIONS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    /// Between the overlay addresses.
    Overlay,
    /// Between the underlay addresses, with the offload state of a reply that an ingress host sends on to a client.
    Reply,
}

impl Path {
    /// The name of the check, and the words that describe the path in its messages.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Path::Overlay => ("transfer", ""),
            Path::Reply => ("reply-transfer", " as a forwarded reply"),
        }
    }

    fn unverified(self, peer: &str, why: &str) -> Check {
        let (check, via) = self.names();
        Check::new("fleet", check, CheckVerdict::Warn, format!("bulk traffic to {peer}{via} is not verified: {why}"))
    }
}

/// The result for a peer that is reached over IPv6. The dataplane gives only IPv4 packets the state of [`Path::Reply`].
pub(super) fn reply_over_ipv6(peer: &str) -> Check {
    let warning = Path::Reply.unverified(peer, "the test needs IPv4 between the hosts");
    warning.with_fix(format!("if downloads through this host's published ports are slow, run `{OFFLOADS_OFF}` on it"))
}

/// Echoes what `peers` send to this address of the host, for [`LISTEN_TIME`].
pub(super) fn listen(own: Ipv4Addr, peers: Vec<Ipv4Addr>) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    // The listener of an earlier request may still be open.
    socket.set_reuseport(true)?;
    socket.bind((own, PORT).into())?;
    tokio::spawn(timeout(LISTEN_TIME, echo(socket.listen(CONNECTIONS_MAX as u32)?, peers)));
    Ok(())
}

async fn echo(listener: TcpListener, peers: Vec<Ipv4Addr>) {
    let mut connections = JoinSet::new();
    while let Ok((mut stream, from)) = listener.accept().await {
        if connections.len() < CONNECTIONS_MAX && matches!(from.ip(), IpAddr::V4(ip) if peers.contains(&ip)) {
            connections.spawn(async move {
                let (reader, mut writer) = stream.split();
                writer.write_all(GREETING).await?;
                let mut reader = tokio::io::BufReader::with_capacity(1 << 16, reader.take(TRANSFER_BYTES as u64));
                tokio::io::copy_buf(&mut reader, &mut writer).await
            });
        }
    }
}

/// Returns no result for the overlay if the peer does not take part, because it is older or was not asked.
pub(super) async fn check(path: Path, own: Ipv4Addr, peer: Ipv4Addr, name: &str) -> Option<Check> {
    let (check, via) = path.names();
    let place = if path == Path::Overlay { format!("on remuda0 on {name}") } else { format!("from {own} to {peer}") };
    let result = |verdict, message: String| Check::new("fleet", check, verdict, message);
    let unverified = |why: &str| {
        path.unverified(name, why).with_fix(format!("allow TCP port {PORT} {place}, and run the command again"))
    };
    let mut stream = match connect(path, own, peer).await {
        Ok(stream) => stream,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && path == Path::Overlay => return None,
        Err(error) => return Some(unverified(&error.to_string())),
    };
    let mut greeting = [0; GREETING.len()];
    if timeout(TRANSFER_TIMEOUT, stream.read_exact(&mut greeting)).await.is_err() || greeting != *GREETING {
        return Some(unverified("its agent did not answer at the port"));
    }
    let sent = (0..=u8::MAX).collect::<Vec<u8>>().repeat(TRANSFER_BYTES / 256);
    let mut echoed = Vec::with_capacity(TRANSFER_BYTES);
    let (reader, mut writer) = stream.split();
    let mut reader = reader.take(TRANSFER_BYTES as u64);
    let exchange = async { tokio::try_join!(writer.write_all(&sent), reader.read_to_end(&mut echoed)) };
    let is_late = timeout(TRANSFER_TIMEOUT, exchange).await.is_err();
    let (kib, seconds) = (echoed.len() >> 10, TRANSFER_TIMEOUT.as_secs());
    let (verdict, fault) = if echoed == sent {
        return Some(result(CheckVerdict::Ok, format!("1 MiB reached {name}{via} and returned")));
    } else if !sent.starts_with(&echoed) {
        (CheckVerdict::Fail, format!("data that was sent to {name}{via} returned changed"))
    } else if is_late {
        let verdict = if echoed.len() < STALLED_BYTES { CheckVerdict::Fail } else { CheckVerdict::Warn };
        (verdict, format!("small packets reach {name}{via}, but only {kib} KiB of 1 MiB returned in {seconds} s"))
    } else {
        return Some(unverified("the connection was closed"));
    };
    Some(result(verdict, fault).with_fix(format!(
        "unless the network is that slow, a card's offload is faulty: on both hosts, try `{OFFLOADS_OFF}`, and then `tx off`"
    )))
}

async fn connect(path: Path, own: Ipv4Addr, peer: Ipv4Addr) -> io::Result<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::TimedOut);
    let attempts = async {
        loop {
            let socket = TcpSocket::new_v4()?;
            socket.bind((own, 0).into())?;
            if path == Path::Reply {
                setsockopt(&socket, sockopt::Mark, &REPLY_PROBE_MARK)?;
            }
            match socket.connect((peer, PORT).into()).await {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => last = error,
                result => return result,
            }
            sleep(CONNECT_INTERVAL).await;
        }
    };
    let connected = timeout(CONNECT_TIMEOUT, attempts).await;
    connected.unwrap_or(Err(last))
}

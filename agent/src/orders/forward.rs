//! One TCP connection between a user far away and a port of a container here.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use remuda_api::link::{ForwardOrder, Frame, FrameKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Streaming;

use super::out::Out;
use crate::kernel::inside;
use crate::runtime::Runtimes;

/// Nothing lies between: what does not answer at once is not there.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Bytes per frame.
const PIECE_BYTES: usize = 16 * 1024;

/// Copies both ways until either side ends.
pub(super) async fn forward(
    runtimes: &Runtimes,
    order: &ForwardOrder,
    mut input: Streaming<Frame>,
    out: &Out,
) -> Result<i32, String> {
    let port = u16::try_from(order.port).ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| format!("{} is not a valid port", order.port))?;
    let stream = connect(runtimes, &order.container, port)
        .await
        .map_err(|error| format!("cannot connect to {} on port {port}: {error}", order.container))?;
    let (mut from, mut to) = stream.into_split();
    let incoming = async {
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match from.read(&mut piece).await {
                Ok(0) | Err(_) => return,
                Ok(count) if !out.send(FrameKind::Stdout(piece[..count].to_vec())).await => return,
                Ok(_) => {}
            }
        }
    };
    let outgoing = async {
        while let Ok(Some(frame)) = input.message().await {
            let is_over = match frame.kind {
                Some(FrameKind::Stdin(bytes)) => to.write_all(&bytes).await.is_err(),
                Some(FrameKind::StdinEnd(_)) => to.shutdown().await.is_err(),
                _ => false,
            };
            if is_over {
                return;
            }
        }
    };
    tokio::select! {
        () = incoming => {}
        () = async { outgoing.await; out.closed().await } => {}
    }
    Ok(0)
}

/// On localhost, where also listens what is not for others.
async fn connect(runtimes: &Runtimes, container: &str, port: u16) -> io::Result<TcpStream> {
    let namespace = runtimes.namespace(container);
    let dial = move || {
        let at = |ip: IpAddr| std::net::TcpStream::connect_timeout(&SocketAddr::new(ip, port), CONNECT_LIMIT);
        at(Ipv4Addr::LOCALHOST.into()).or_else(|refused| at(Ipv6Addr::LOCALHOST.into()).map_err(|_| refused))
    };
    let dialled = tokio::task::spawn_blocking(move || match namespace {
        Some(namespace) => inside(&namespace, dial),
        None => dial(),
    });
    let stream = dialled.await.map_err(io::Error::other)??;
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream)
}

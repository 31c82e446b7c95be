//! The process that copies the connections of one forwarder to and from a service of the fleet.
//!
//! It accepts in the forwarder's network namespace and connects from the host's, so network policy admits it.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How often the relay checks that it is still needed.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Traefik's own limit for a connection to a backend. A sleeping service must start within it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The host has no more source ports for one backend. Further clients wait in the listener's queue.
const CONNECTIONS_MAX: usize = 28_000;
/// `accept` fails at once while the process has no free descriptor.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Relays the connections of the listener on standard input to the address in `file`, until that file is removed.
pub fn run_relay(file: &Path) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(serve(file))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot forward connections: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(file: &Path) -> io::Result<()> {
    let listener = std::net::TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.set_nonblocking(true)?;
    let (listener, mut checks) = (TcpListener::from_std(listener)?, tokio::time::interval(CHECK_INTERVAL));
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((client, _)) => drop(connections.spawn(relay(client, file.to_owned()))),
                Err(_) => sleep(ACCEPT_RETRY).await,
            },
            Some(_) = connections.join_next() => {}
            _ = checks.tick() => if !file.exists() {
                return Ok(());
            },
        }
    }
}

/// An error closes the client's connection.
async fn relay(mut client: TcpStream, file: PathBuf) -> io::Result<()> {
    let port = u16::from_be(getsockopt(&client, sockopt::OriginalDst)?.sin_port);
    let vip: Ipv4Addr = std::fs::read_to_string(file)?.parse().map_err(io::Error::other)?;
    let mut server = timeout(CONNECT_TIMEOUT, TcpStream::connect((vip, port))).await??;
    for stream in [&client, &server] {
        stream.set_nodelay(true)?;
        setsockopt(stream, sockopt::KeepAlive, &true)?;
    }
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}

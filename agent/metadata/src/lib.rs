//! Serves Rancher's metadata API to the containers of one host.
//!
//! The socket hook redirects port 80 of the DNS server's address to this listener. A client is identified by its source
//! address, which the dataplane has verified, and the server builds the response. `serve` speaks HTTP, and `relay` asks
//! the server and keeps its last responses.

mod relay;
mod serve;

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Arc;

use remuda_abi::addr::METADATA_LISTEN_PORT;
use remuda_agent_model::shown::Shown;
use remuda_sys::problems::Problems;
use remuda_throttle::Backoff;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub use relay::Ask;

const PROBLEM: &str = "metadata API";
const RETRY: Backoff = Backoff::from_millis(20, 1_000);

/// Listens whenever the environment has the API on.
pub async fn run(mut shown: watch::Receiver<Arc<Shown>>, ask: Ask, problems: Problems) {
    let ask = Arc::new(ask);
    loop {
        let wanted = address(&shown.borrow_and_update());
        let current = shown.clone();
        let serving = async {
            let Some(ip) = wanted else { return std::future::pending().await };
            let listener = listen(ip, &problems).await;
            serve::accept(listener, &|client| identify(&current.borrow(), ip, client), relay::Relay::new(ask.clone()))
                .await;
        };
        let is_closed = tokio::select! {
            is_closed = async { shown.wait_for(|shown| address(shown) != wanted).await.is_err() } => is_closed,
            () = serving => true,
        };
        problems.clear(PROBLEM);
        if is_closed {
            return;
        }
    }
}

fn address(shown: &Shown) -> Option<Ipv4Addr> {
    let assignment = shown.told.as_ref()?.rest();
    assignment.environment.as_ref().filter(|environment| environment.has_metadata)?;
    assignment.fleet.as_ref()?.dns_ip.parse().ok()
}

async fn listen(ip: Ipv4Addr, problems: &Problems) -> TcpListener {
    let mut backoff = RETRY;
    loop {
        match TcpListener::bind((ip, METADATA_LISTEN_PORT)).await {
            Ok(listener) => {
                problems.clear(PROBLEM);
                return listener;
            }
            // The reconcile loop adds the address, and reports if it cannot.
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {}
            Err(error) => {
                let fix = "free the port, or run `remuda env set metadata=false`";
                problems.set(PROBLEM, format!("cannot listen on {ip}:{METADATA_LISTEN_PORT}: {error}; {fix}"));
            }
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// The container with this address. A client in the host's network namespace has the listener's own address, and no name.
fn identify(shown: &Shown, own: Ipv4Addr, client: Ipv4Addr) -> Option<serve::Client> {
    if client == own {
        return Some(serve::Client::default());
    }
    let (containers, ip) = (&shown.told.as_ref()?.rest().containers, client.to_string());
    // A replacement can have the address of a container that is kept for a rollback.
    let container = containers.iter().filter(|container| container.ip == ip).min_by_key(|container| container.stop)?;
    Some(serve::Client { container: container.name.clone(), endpoint_id: container.endpoint_id })
}

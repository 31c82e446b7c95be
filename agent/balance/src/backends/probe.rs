//! Checks that a backend's failures are its own, and not those of a client, a port or an overloaded service.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use futures::future::join_all;
use remuda_api::traffic::BackendFault;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// If load fills the suspect's accept queue, it fills those of the others within about this time too.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(500);
const OTHER_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Accepted,
    Refused,
    None,
}

/// Returns a fault if `suspect` accepts no connection to `port`, while enough of `others` do.
pub(super) async fn confirm(suspect: Ipv4Addr, others: &[Ipv4Addr], port: u16) -> Option<BackendFault> {
    if others.is_empty() {
        return None;
    }
    let is_refused = match connect(suspect, port, SUSPECT_TIMEOUT).await {
        Answer::Accepted => return None,
        answer => answer == Answer::Refused,
    };
    let answers = join_all(others.iter().map(|ip| connect(*ip, port, OTHER_TIMEOUT))).await;
    let accepted = answers.into_iter().filter(|answer| *answer == Answer::Accepted).count();
    // Silence can be overload, so it needs a majority that answers.
    let is_outlier = accepted * 2 >= others.len() + usize::from(!is_refused);
    is_outlier.then_some(BackendFault { port: port.into(), is_refused })
}

async fn connect(ip: Ipv4Addr, port: u16, limit: Duration) -> Answer {
    match timeout(limit, TcpStream::connect((ip, port))).await {
        Ok(Ok(_)) => Answer::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Refused,
        // It completed the handshake.
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionReset => Answer::Accepted,
        _ => Answer::None,
    }
}

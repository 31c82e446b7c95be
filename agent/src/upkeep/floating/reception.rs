//! Tells a standby whose peers have failed from one that can send but receives nothing, by probing the link's router.

use std::net::IpAddr;
use std::time::Duration;

use crate::kernel::floating::{Link, NeighbourSocket};
use crate::kernel::netlink::Netlink;

/// The time between searches for a router that answers.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// A router answers within this time, and a packet proves reception for as long. It is shorter than a takeover.
const TIMEOUT: Duration = Duration::from_millis(700);

/// The state of one link and address family.
#[derive(Default)]
pub(super) struct Reception {
    /// A router that has answered. Without one, silence proves nothing.
    router: Option<IpAddr>,
    /// Open for the router, while an answer is expected.
    socket: Option<(IpAddr, NeighbourSocket)>,
    searched: Option<Duration>,
    received: Option<Duration>,
    /// The router has answered the last search.
    is_confirmed: bool,
}

impl Reception {
    /// Whether the link may deliver packets to this host. Call it in every round, with the floating addresses of the family.
    pub(super) fn test(
        &mut self,
        netlink: &mut Netlink,
        link: &Link,
        floating: &[IpAddr],
        is_alone: bool,
        now: Duration,
    ) -> bool {
        if let Some((router, socket)) = &self.socket {
            // Any packet counts, because the router may have failed together with the holder.
            let received = socket.receive();
            self.received = if received.has_any { Some(now) } else { self.received };
            if received.owner.is_some() {
                (self.router, self.is_confirmed) = (Some(*router), true);
            }
        }
        let is_recent = |time: Option<Duration>, limit| time.is_some_and(|time| now < time + limit);
        match self.router {
            Some(router) if is_alone => {
                self.probe(link, router, floating);
                return self.socket.is_none() || is_recent(self.received, TIMEOUT);
            }
            // The router is looked up again, because it can be replaced.
            _ if !is_recent(self.searched, SEARCH_INTERVAL) => {
                (self.searched, self.socket, self.is_confirmed) = (Some(now), None, false);
                if let Some(router) = floating.first().and_then(|ip| netlink.router(link.index, *ip).ok()?) {
                    self.probe(link, router, floating);
                }
            }
            _ if !is_recent(self.searched, TIMEOUT) => {
                (self.socket, self.router) = (None, self.router.filter(|_| self.is_confirmed));
            }
            _ => {}
        }
        true
    }

    fn probe(&mut self, link: &Link, router: IpAddr, floating: &[IpAddr]) {
        let listen = |socket: &NeighbourSocket| floating.iter().all(|ip| socket.listen_for(*ip).is_ok());
        let open = || NeighbourSocket::open(link, router).ok().filter(listen);
        let socket = self.socket.take().or_else(|| Some((router, open()?)));
        self.socket = socket.filter(|(_, socket)| socket.probe().is_ok());
    }
}

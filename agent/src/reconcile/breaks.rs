//! Connections to backends that are gone are broken beside the loop: that enters every namespace of the host, and news would wait.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use tokio::sync::{oneshot, watch};

use super::Parts;
use super::vacancies::Vacancies;
use crate::kernel::{Breaker, KernelError};

/// The news of the same death, on its way to names and to the fleet, goes first: this gets a third of its share of a core.
const NICENESS: i32 = 5;

/// Whose connections are not broken yet, oldest first. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Breaks {
    waiting: watch::Sender<Vec<Break>>,
    vacancies: Vacancies,
}

struct Break {
    peer: SocketAddrV4,
    /// The generation that was reached when this was asked for: no later one is, until it is done.
    reached: u64,
}

impl Breaks {
    pub(super) fn add(&self, peers: &[SocketAddrV4], reached: u64) {
        self.waiting.send_modify(|waiting| waiting.extend(peers.iter().map(|peer| Break { peer: *peer, reached })));
        self.vacancies.add(peers);
    }

    /// The last generation whose breaks are done, unless all are.
    pub(super) fn hold_at(&self) -> Option<u64> {
        self.waiting.borrow().first().map(|oldest| oldest.reached)
    }

    /// Until they hold the host at this one no more.
    pub(super) async fn past(&self, generation: u64) {
        self.until(|waiting| waiting.first().is_none_or(|oldest| oldest.reached != generation)).await;
    }

    pub(super) async fn done(&self) {
        self.until(Vec::is_empty).await;
    }

    /// Before these addresses serve again: their new connections would be broken with the old ones.
    pub(super) async fn done_with(&self, ips: impl Iterator<Item = Ipv4Addr>) {
        if self.hold_at().is_some() || !self.vacancies.is_empty() {
            let ips: BTreeSet<Ipv4Addr> = ips.collect();
            self.vacancies.fill(&ips);
            self.until(|waiting| waiting.iter().all(|one| !ips.contains(one.peer.ip()))).await;
        }
    }

    /// Does them until dropped; all that came during one go make the next.
    pub(super) async fn follow(self, parts: Parts) {
        loop {
            tokio::select! {
                () = self.until(|waiting| !waiting.is_empty()) => {}
                peers = self.vacancies.expired() => {
                    if let Err(error) = with_breaker(&parts, move |breaker| breaker.destroy_udp_sockets(&peers)).await {
                        tracing::warn!("{error}");
                    }
                    continue;
                }
            }
            let peers: Vec<_> = self.waiting.borrow().iter().map(|one| one.peer).collect();
            let count = peers.len();
            if let Err(error) = with_breaker(&parts, move |breaker| breaker.break_flows(&peers)).await {
                tracing::warn!("{error}; these connections will time out instead");
            }
            self.waiting.send_modify(|waiting| drop(waiting.drain(..count)));
        }
    }

    async fn until(&self, holds: impl FnMut(&Vec<Break>) -> bool) {
        let _ = self.waiting.subscribe().wait_for(holds).await; // fails without a sender, and this is one
    }
}

async fn with_breaker(
    parts: &Parts,
    task: impl FnOnce(Breaker) -> Result<(), KernelError> + Send + 'static,
) -> Result<(), String> {
    let Some(breaker) = parts.dataplane().with(|kernel| Breaker::of(kernel)).await else { return Ok(()) };
    let (tell, told) = oneshot::channel();
    let work = move || {
        // SAFETY: no pointers. On Linux it holds for this thread and those it starts; refused, they are as urgent as all others.
        unsafe { libc::nice(NICENESS) };
        let _ = tell.send(breaker.and_then(task)); // fails while the agent ends
    };
    std::thread::Builder::new()
        .name("remuda-breaks".into())
        .spawn(work)
        .map_err(|error| format!("start a thread: {error}"))?;
    told.await.map_err(|_| "the thread that resets connections panicked")?.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_host_gets_on_although_there_is_always_something_to_break() {
        let (breaks, peer) = (Breaks::default(), SocketAddrV4::new(Ipv4Addr::new(10, 42, 0, 2), 0));
        [7, 8].into_iter().for_each(|reached| breaks.add(&[peer], reached));
        assert_eq!((breaks.hold_at(), breaks.past(7).now_or_never()), (Some(7), None));
        breaks.waiting.send_modify(|waiting| drop(waiting.drain(..1)));
        assert_eq!((breaks.hold_at(), breaks.past(7).now_or_never()), (Some(8), Some(())));
    }

    #[test]
    fn only_an_address_whose_connections_are_yet_to_be_broken_waits() {
        let (breaks, [dead, other]) = (Breaks::default(), [2, 3].map(|last| Ipv4Addr::new(10, 42, 0, last)));
        breaks.add(&[SocketAddrV4::new(dead, 0)], 7);
        assert!(breaks.done_with([other].into_iter()).now_or_never().is_some());
        let mut back = Box::pin(breaks.done_with([other, dead].into_iter()));
        assert!(back.as_mut().now_or_never().is_none());
        breaks.waiting.send_replace(Vec::new());
        assert!(back.now_or_never().is_some());
    }
}

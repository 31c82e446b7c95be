//! Ports of hosts that have lost their host-network backend and wait for a replacement.

use std::collections::{BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// How long UDP sockets stay connected to such a port. It covers a replacement on that host, and limits the time without
/// an error if the host has failed.
const REPLACEMENT_TIME: Duration = Duration::from_secs(30);

/// Each port with its deadline, earliest first. Clones share the list.
#[derive(Clone, Default)]
pub(super) struct Vacancies(watch::Sender<VecDeque<(SocketAddrV4, Instant)>>);

impl Vacancies {
    /// Containers, which have port 0, are skipped.
    pub(super) fn add(&self, peers: &[SocketAddrV4]) {
        let deadline = Instant::now() + REPLACEMENT_TIME;
        let ports = peers.iter().filter(|peer| peer.port() != 0);
        self.0.send_modify(|vacancies| vacancies.extend(ports.map(|peer| (*peer, deadline))));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// These hosts have a backend again.
    pub(super) fn fill(&self, ips: &BTreeSet<Ipv4Addr>) {
        self.0.send_modify(|vacancies| vacancies.retain(|(peer, _)| !ips.contains(peer.ip())));
    }

    /// Waits for ports whose deadline has passed, and removes them.
    pub(super) async fn expired(&self) -> Vec<SocketAddrV4> {
        let mut changes = self.0.subscribe();
        loop {
            let first = changes.borrow_and_update().front().map(|(_, deadline)| *deadline);
            match first {
                Some(deadline) => tokio::time::sleep_until(deadline).await,
                None => drop(changes.changed().await),
            }
            let mut due = Vec::new();
            self.0.send_modify(|vacancies| {
                let count = vacancies.partition_point(|(_, deadline)| *deadline <= Instant::now());
                due.extend(vacancies.drain(..count).map(|(peer, _)| peer));
            });
            if !due.is_empty() {
                return due;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_host_port_that_gets_no_replacement_in_time_expires() {
        let [replaced, moved, container] =
            [(1, 53), (2, 53), (3, 0)].map(|(last, port)| SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, last), port));
        let (vacancies, start) = (Vacancies::default(), Instant::now());
        vacancies.add(&[replaced, moved, container]);
        vacancies.fill(&[*replaced.ip()].into());
        assert_eq!((vacancies.expired().await, start.elapsed()), (vec![moved], REPLACEMENT_TIME));
        assert!(tokio::time::timeout(REPLACEMENT_TIME * 2, vacancies.expired()).await.is_err());
    }
}

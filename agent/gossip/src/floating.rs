//! The link between the election of floating addresses and gossip, which carries its heartbeats and probes its holders.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, PoisonError};

use remuda_api::assignment::floating::Announcement;
use tokio::sync::{Notify, watch};

/// The first byte of a heartbeat's payload. SWIM messages start with 1 to 6.
pub(crate) const HEARTBEAT: u8 = 0xf1;
/// The first byte of a notice to all hosts. The addresses that the sender announces follow, as 16 bytes each.
pub(crate) const NOTICE: u8 = 0xf2;
/// Limits the memory for addresses that have been removed.
const HOLDERS_MAX: usize = 256;

/// The mailboxes of the election, and its results for reports and metrics.
#[derive(Default)]
pub struct Floating {
    mail: Mutex<Mail>,
    pub(crate) has_outgoing: Notify,
    /// This host's view of the addresses for which it is a candidate.
    pub view: watch::Sender<Vec<Announcement>>,
    /// The host that last announced each address. All hosts learn this, and not only the candidates.
    pub holders: watch::Sender<BTreeMap<IpAddr, u16>>,
    pub takeovers: AtomicU64,
    pub conflicts: AtomicU64,
    pub announcements: AtomicU64,
}

/// A heartbeat replaces the one before it, so no mailbox grows beyond one message per peer.
#[derive(Default)]
struct Mail {
    outgoing: (Vec<u8>, BTreeSet<u16>),
    incoming: BTreeMap<u16, Vec<u8>>,
    watched: BTreeSet<u16>,
    notice: Option<Vec<u8>>,
}

impl Floating {
    /// Sends `message` to `peers`, and has the tunnel to the `watched` hosts probed from now on.
    pub fn send(&self, message: &[u8], peers: BTreeSet<u16>, watched: BTreeSet<u16>) {
        let mut mail = self.mail();
        (mail.outgoing, mail.watched) = (([&[HEARTBEAT], message].concat(), peers), watched);
        self.has_outgoing.notify_one();
    }

    /// The newest heartbeat of each peer that has sent one since the last call.
    pub fn receive(&self) -> BTreeMap<u16, Vec<u8>> {
        std::mem::take(&mut self.mail().incoming)
    }

    /// Notifies all hosts, along with the next heartbeat, that this host has just announced these addresses.
    pub fn publish(&self, node_id: u16, addresses: &[IpAddr]) {
        let octets = |ip: &IpAddr| match ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
            IpAddr::V6(ip) => ip.octets(),
        };
        let notice: Vec<u8> = std::iter::once(NOTICE).chain(addresses.iter().flat_map(octets)).collect();
        self.deliver_notice(node_id, &notice[1..]);
        self.mail().notice = Some(notice);
    }

    pub(crate) fn take_notice(&self) -> Option<Vec<u8>> {
        self.mail().notice.take()
    }

    pub(crate) fn deliver_notice(&self, from: u16, addresses: &[u8]) {
        self.holders.send_if_modified(|holders| {
            if holders.len() > HOLDERS_MAX {
                holders.clear();
            }
            let mut is_changed = false;
            for octets in addresses.as_chunks::<16>().0 {
                is_changed |= holders.insert(IpAddr::from(*octets).to_canonical(), from) != Some(from);
            }
            is_changed
        });
    }

    pub(crate) fn deliver(&self, from: u16, message: &[u8]) {
        self.mail().incoming.insert(from, message.to_vec());
    }

    pub(crate) fn take_outgoing(&self) -> (Vec<u8>, BTreeSet<u16>) {
        std::mem::take(&mut self.mail().outgoing)
    }

    pub(crate) fn watched(&self) -> BTreeSet<u16> {
        self.mail().watched.clone()
    }

    fn mail(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

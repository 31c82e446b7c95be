//! Egress policy for DNS itself: the clients whose queries are dropped.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::View;

/// The clients that may not query, for each transport.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Denied {
    pub udp: BTreeSet<IpAddr>,
    pub tcp: BTreeSet<IpAddr>,
}

impl View {
    /// Drops the queries of these clients from now on. The kernel's list of clients must be written again.
    pub fn deny(&mut self, denied: &Denied) {
        self.denied.clone_from(denied);
    }
}

//! The metrics about floating addresses.

use std::sync::atomic::Ordering::Relaxed;

use remuda_sys::metrics::Scrape;

use super::catalog;
use crate::peers::floating::Floating;

pub(super) fn add(scrape: &mut Scrape, floating: &Floating, node_id: u32) {
    let view = floating.view.borrow();
    scrape.family(&catalog::FLOATING_HELD, view.iter().map(|one| ([&one.address], u64::from(one.holder == node_id))));
    scrape.single(&catalog::FLOATING_TAKEOVERS, floating.takeovers.load(Relaxed));
    scrape.single(&catalog::FLOATING_CONFLICTS, floating.conflicts.load(Relaxed));
    scrape.single(&catalog::FLOATING_ANNOUNCEMENTS, floating.announcements.load(Relaxed));
}

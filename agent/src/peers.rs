//! Feeds the gossip crate's tasks the list of hosts from the current assignment.

use std::sync::Arc;

use remuda_agent_gossip::roster::Roster;
use remuda_agent_gossip::tunnel::targets::{self, Target};
pub use remuda_agent_gossip::*;
use remuda_agent_model::shown::Shown;
use tokio::sync::watch;

/// Most assignments change containers; the roster is told only when hosts changed.
pub(crate) async fn follow(
    mut shown: watch::Receiver<Arc<Shown>>,
    peers: Peers,
    rosters: watch::Sender<Option<Arc<Roster>>>,
    targets: watch::Sender<Vec<Target>>,
) {
    let mut last = None;
    loop {
        let now = shown.borrow_and_update().clone();
        let assignment = now.told.as_ref().map(|told| told.rest().clone());
        let is_same = match (&assignment, &last) {
            (Some(assignment), Some(last)) => Arc::ptr_eq(assignment, last),
            (assignment, _) => assignment.is_none(),
        };
        if !is_same {
            let roster = assignment.as_deref().and_then(Roster::of);
            let roster = match &now.desired {
                Some(desired) => roster.map(|roster| roster.with_tunnel_addresses(desired)),
                None => roster,
            };
            roster.iter().for_each(|roster| peers.keep(roster));
            rosters.send_if_modified(|held| {
                let is_news = held.as_deref() != roster.as_ref();
                if is_news {
                    *held = roster.map(Arc::new);
                }
                is_news
            });
            last = assignment;
        }
        let nearest = |roster: &Roster| targets::nearest(roster, &now.observed.kernel, tunnel::EACH_SIDE);
        let wanted = rosters.borrow().as_deref().map(nearest).unwrap_or_default();
        if *targets.borrow() != wanted {
            targets.send_replace(wanted);
        }
        drop(now);
        if shown.changed().await.is_err() {
            return;
        }
    }
}

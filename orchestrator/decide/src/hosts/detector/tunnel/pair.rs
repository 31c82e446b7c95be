//! Combines the reports of both ends of a path.

use remuda_api::tunnel::{Cause, PathState, PeerPath};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pair {
    /// One end is starting, stopped, overloaded or too old to probe, or the ends disagree.
    Unknown,
    Works,
    Failed(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub cause: Cause,
    /// The end whose report shows the cause best.
    pub observer: u32,
    /// The other end. With [`Cause::Nat`], its address is translated.
    pub peer: u32,
    /// The observer's packets reach the peer, so only the way to the observer is broken.
    pub is_one_way: bool,
    pub(super) path_mtu: u32,
    pub(super) translated_source: String,
}

/// `there` is a host's report about a peer, and `back` the peer's report about it. A failure needs both.
/// `fleet_mtu` is the size that a full probe must have: reports from before a change of it say nothing.
pub(super) fn judge(there: Option<&PeerPath>, back: Option<&PeerPath>, fleet_mtu: u32) -> Pair {
    use PathState::{Narrow, Silent, Unanswered, Works};
    if there.into_iter().chain(back).any(|path| path.state() == Works) {
        return Pair::Works;
    }
    let Some((there, back)) = there.zip(back) else { return Pair::Unknown };
    let is_current = there.probed_mtu == fleet_mtu && back.probed_mtu == fleet_mtu;
    match (there.state(), back.state()) {
        // Requests pass in both directions. Both hosts ignore them.
        (Unanswered, Unanswered) => Pair::Works,
        (Silent, Silent | Unanswered) | (Unanswered, Silent) => failure(there, back),
        (Narrow, Narrow | Unanswered) | (Unanswered, Narrow) if is_current => failure(there, back),
        _ => Pair::Unknown,
    }
}

fn failure(one: &PeerPath, other: &PeerPath) -> Pair {
    // The node id makes the result the same from either end.
    let rank = |path: &PeerPath| (path.cause(), path.path_mtu, path.node_id);
    let (best, rest) = if rank(one) > rank(other) { (one, other) } else { (other, one) };
    let Some(cause) = best.cause() else { return Pair::Unknown };
    let is_one_way = best.state() == PathState::Silent && rest.state() == PathState::Unanswered;
    Pair::Failed(Failure {
        // Packets that arrive in one direction prove that there is a route.
        cause: if is_one_way { cause.max(Cause::BlockedPort) } else { cause },
        observer: rest.node_id,
        peer: best.node_id,
        is_one_way,
        path_mtu: best.path_mtu,
        translated_source: best.translated_source.clone(),
    })
}

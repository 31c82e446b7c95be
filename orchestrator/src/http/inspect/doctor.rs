//! `/v1/doctor`: runs the checks on the hosts, and adds what the server knows about their tunnels.

use std::sync::Arc;

use axum::{Extension, Json};
use remuda_api::resource::{HostState, Problem};
use remuda_api::see::doctor::{Check, CheckVerdict, Checkup, CheckupOptions, Link};
use remuda_api::see::{Answers, Question};
use remuda_decide::hosts::underlay;
use remuda_decide::state::State;

use super::see;
use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};

/// Peers that each host measures when all hosts are checked. The work then grows only linearly with the fleet.
const FLEET_PEERS_MAX: usize = 32;
/// The same when one host is checked.
const HOST_PEERS_MAX: usize = 256;
/// The longest DNS name (RFC 1035).
const NAME_MAX_BYTES: usize = 253;

/// Check hosts and the network between them
///
/// Each host runs the checks of `remuda doctor`, measures the tunnel to its nearest peers, and tests DNS and egress
/// from one of its containers.
#[utoipa::path(get, path = "/v1/doctor", tag = "hosts", operation_id = "check_hosts",
    params(("host" = Option<String>, Query, description = "Check only this host."),
        ("egress" = Option<String>, Query, description = "ADDRESS:PORT to which a container connects over TCP. By default, it pings its host's gateway."),
        ("resolve" = Option<String>, Query, description = "A name that a container resolves. By default, it queries its host's resolvers for the root zone.")),
    responses((status = 200, body = Answers<Checkup>), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn check(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<Answers<Checkup>>, Refusal> {
    let query = query.only(&["host", "egress", "resolve"])?;
    let egress = query.text("egress").map(str::parse).transpose();
    let egress = egress.map_err(|_| wrong("egress", "must be an IP address and a port, such as 192.0.2.7:443"))?;
    let resolve = query.text("resolve").map(str::to_owned);
    if resolve.as_ref().is_some_and(|name| name.is_empty() || name.len() > NAME_MAX_BYTES) {
        return Err(wrong("resolve", "must be a DNS name"));
    }
    let peers_max = if query.text("host").is_some() { HOST_PEERS_MAX } else { FLEET_PEERS_MAX };
    let question = Question::Checkup(CheckupOptions { peers_max, egress, resolve });
    let hosts = see::hosts(&fleet, &query)?;
    let state = fleet.state();
    let apart = underlay::no_common_family(&state, &state.hosts_without_common_family());
    let mut answers = Answers { rows: Vec::new(), unanswered: Vec::new() };
    let asked =
        hosts.into_iter().map(|host| async { (host.clone(), see::ask_all(&fleet, vec![host], &question).await) });
    for ((node_id, host), answer) in futures::future::join_all(asked).await {
        let complete = |checkup| complete(&fleet, node_id, apart.as_deref(), Checkup { host: host.clone(), ..checkup });
        answers.rows.extend(answer.rows.into_iter().map(complete));
        answers.unanswered.extend(answer.unanswered);
    }
    Ok(Json(answers))
}

/// `apart` describes the hosts without a common address family.
fn complete(fleet: &Fleet, node_id: u32, apart: Option<&str>, mut checkup: Checkup) -> Checkup {
    let state = fleet.state();
    checkup.links = checkup.links.into_iter().map(|link| with_both_ends(fleet, &state, node_id, link)).collect();
    checkup.links.sort_by(|a, b| a.peer.cmp(&b.peer));
    checkup.checks.extend(checkup.links.iter().map(Link::check));
    if let Some(message) = apart.filter(|_| state.nodes.get(&node_id).is_some_and(|node| !node.is_dual_stack())) {
        let failed = Check::new("fleet", "address family", CheckVerdict::Fail, message);
        checkup.checks.push(failed.with_fix(underlay::NO_COMMON_FAMILY_FIX));
    }
    if remuda_decide::policy::is_unenforced(&state, node_id) {
        let failed = Check::new("fleet", "network policy", CheckVerdict::Fail, "this agent does not enforce it");
        checkup.checks.push(failed.with_fix("upgrade the agent; until then, its containers are not isolated"));
    }
    if let Some(fault) = state.live.get(&node_id).and_then(|live| live.tunnel_fault.as_ref()) {
        let failed = Check::new("fleet", "condition", CheckVerdict::Fail, &fault.message);
        checkup.checks.push(failed.with_fix("repair the tunnel; the host returns to service a few seconds later"));
    }
    checkup
}

/// A host sees only its own end of a path. The server also knows the other end, and whether the peer is running.
fn with_both_ends(fleet: &Fleet, state: &State, node_id: u32, link: Link) -> Link {
    if link.verdict == CheckVerdict::Ok {
        return link;
    }
    let Some(peer) = state.node_by_name(&link.peer) else { return link };
    let why = match state.host_state(peer.id) {
        HostState::Joining => "is still joining",
        HostState::Suspect | HostState::Dead => "is not responding",
        HostState::Ready | HostState::ControlLost => {
            return match fleet.liveness.tunnel_failure(state, node_id, peer.id) {
                Some(failure) => link.failed(failure.cause, &failure.explain(state), state.underlay_port()),
                None => link,
            };
        }
    };
    let message = format!("the tunnel to {0} is not verified: {0} {why}", link.peer);
    let cure = Some("check the host with `remuda hosts -o wide`".to_owned());
    Link { verdict: CheckVerdict::Warn, cause: None, message, cure, ..link }
}

//! The service map: the connection record, joined with the state of deployments.

mod edges;
mod nodes;
mod trace;
mod types;

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::policy::FEATURE;
use remuda_api::resource::Service;
use remuda_api::traffic::BackendTraffic;
use remuda_api::units::counted;
use remuda_policy::record::{Edge, Observed};
use remuda_records::state::{self, State};

use self::edges::{End, Link};
pub use self::types::*;
use crate::Statistics;

/// A picture with more nodes or edges can be neither laid out quickly nor read.
const NODES_MAX: usize = 150;
const EDGES_MAX: usize = 400;

/// What a map is built from.
pub struct Sources<'a> {
    pub state: &'a State,
    pub statistics: &'a Statistics,
    /// See [`remuda_policy::record::Record::edges`].
    pub totals: BTreeMap<Edge, Observed>,
    /// See [`remuda_policy::record::Record::rates`].
    pub rates: BTreeMap<Edge, Observed>,
    pub has_overflowed: bool,
    pub backends: &'a [BackendTraffic],
    /// Returns the API's view of a service.
    pub view: fn(&State, &state::Service) -> Service,
    pub now_ms: u64,
}

/// The map of all services, or of one stack and its direct neighbours.
pub fn build(sources: &Sources, stack: Option<&str>) -> ServiceMap {
    let state = sources.state;
    let is_selected = |service: &state::Service| stack.is_none_or(|stack| service.stack == stack);
    let mut links = edges::links(sources, &is_selected);
    links.sort_by(|a, b| b.weight().total_cmp(&a.weight()));
    let own = state.services.values().filter(|service| is_selected(service) && service.spec.has_containers());
    let (changing, settled): (Vec<_>, Vec<_>) = own.partition(|service| service.rollout.is_under_way());

    // If the map is too large, it keeps rolling updates, then problems, then the busiest edges.
    let mut ends: BTreeSet<End> = changing.iter().take(NODES_MAX / 2).map(|service| End::Service(service.id)).collect();
    let (mut shown, link_count): (Vec<Link>, _) = (Vec::new(), links.len());
    for link in links {
        let more = [&link.from, &link.to].into_iter().filter(|end| !ends.contains(*end)).count();
        if shown.len() < EDGES_MAX && ends.len() + more <= NODES_MAX {
            ends.extend([link.from.clone(), link.to.clone()]);
            shown.push(link);
        }
    }
    let mut hidden_services = 0;
    for end in changing.iter().chain(&settled).map(|service| End::Service(service.id)) {
        if ends.len() < NODES_MAX {
            ends.insert(end);
        } else if !ends.contains(&end) {
            hidden_services += 1;
        }
    }
    let traffic = sources.backends.iter().map(|backend| (backend.container.as_str(), backend)).collect();
    let mut map = ServiceMap {
        warnings: warnings(sources, hidden_services, (link_count - shown.len()) as u64),
        nodes: ends.iter().map(|end| nodes::node(sources, &traffic, end)).collect(),
        edges: shown.into_iter().map(|link| link.into_edge(state)).collect(),
    };
    map.edges.sort_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
    map
}

fn warnings(sources: &Sources, hidden_services: u64, hidden_edges: u64) -> Vec<String> {
    let (state, mut warnings) = (sources.state, Vec::new());
    if hidden_services + hidden_edges > 0 {
        let (services, edges) = (counted(hidden_services, "service"), counted(hidden_edges, "connection"));
        warnings.push(format!("the map is too large, so it leaves out {services} and {edges} with the least traffic"));
    }
    let outdated = state.nodes.keys().filter(|id| !state.has_feature(**id, FEATURE)).count() as u64;
    if outdated > 0 {
        warnings
            .push(format!("connections from {} are not recorded: upgrade the agent there", counted(outdated, "host")));
    }
    if sources.has_overflowed {
        warnings.push("the connection record is full, so some connections are missing".to_owned());
    }
    warnings
}

//! The routes that a deployment adds and removes.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::apply::ServiceChange;
use remuda_decide::state::State;

use crate::compiler::Cache;
use crate::entry::Standing;

/// Adds the routes to the changes of the services of `stack`. While the ingress is off, no route is served or named.
pub fn add_routes(cache: &Cache, before: &State, after: &State, stack: &str, changes: &mut [ServiceChange]) {
    if !after.ingress.is_enabled {
        return;
    }
    let (mut old, mut new) = (by_service(cache, before, stack), by_service(cache, after, stack));
    for change in changes {
        let [old, new] = [&mut old, &mut new].map(|routes| routes.remove(&change.service).unwrap_or_default());
        change.added_routes = new.difference(&old).cloned().collect();
        change.removed_routes = old.difference(&new).cloned().collect();
    }
}

fn by_service(cache: &Cache, state: &State, stack: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut routes: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for entry in cache.table(state).entries().filter(|entry| entry.stack == stack && entry.standing == Standing::Active)
    {
        let listeners: Vec<String> = entry.route.entry_points.iter().map(ToString::to_string).collect();
        let route = format!("{} ({})", entry.route.rule, listeners.join(" "));
        routes.entry(entry.service.clone()).or_default().insert(route);
    }
    routes
}

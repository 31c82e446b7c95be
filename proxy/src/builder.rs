//! Makes the next routing table from the current one and an update. The work depends on the size of the update.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use remuda_routes::{Certificate, Changes, Update};

use crate::certificates::{Certificates, Loaded};
use crate::table::{Route, Table};
use crate::upstream::Upstream;

#[derive(Default)]
pub(crate) struct Builder {
    /// The position of each route in the table.
    positions: HashMap<Arc<str>, usize>,
    free_positions: Vec<usize>,
    upstreams: HashMap<Box<str>, Arc<Upstream>>,
    /// The positions of the routes that name each upstream.
    users: BTreeSet<(Arc<str>, usize)>,
    certificates: BTreeMap<String, Loaded>,
    /// Why a route or certificate is not served, by its kind and name.
    problems: BTreeMap<(&'static str, String), String>,
}

impl Builder {
    /// The table that follows `current`, which must be the last one returned. `None` if the update changes nothing.
    pub(crate) fn apply(&mut self, current: &Table, update: Update) -> Option<Table> {
        let Update { is_complete, settings, mut routes, mut upstreams, certificates, challenges } = update;
        let is_empty = routes.is_empty() && upstreams.is_empty() && certificates.is_empty() && challenges.is_empty();
        if is_empty && !is_complete && settings == current.settings {
            return None;
        }
        let mut table = current.clone();
        table.settings = settings;
        if is_complete {
            self.positions.keys().for_each(|name| _ = routes.entry(name.to_string()).or_default());
            self.upstreams.keys().for_each(|name| _ = upstreams.entry(name.to_string()).or_default());
            self.certificates.retain(|name, _| certificates.contains_key(name));
            self.problems.clear();
            table.challenges.clear();
        }
        for (token, answer) in challenges {
            match answer {
                Some(answer) => table.challenges.insert(token, answer),
                None => table.challenges.remove(&token),
            };
        }
        if is_complete || !certificates.is_empty() {
            table.certificates = self.load(certificates);
        }
        upstreams.into_iter().for_each(|(name, upstream)| self.set_upstream(&mut table, name, upstream));
        routes.into_iter().for_each(|(name, route)| self.set_route(&mut table, name, route));
        Some(table)
    }

    /// An invalid certificate leaves the previous one of its name in place.
    fn load(&mut self, changes: Changes<Certificate>) -> Arc<Certificates> {
        for (name, certificate) in changes {
            let key = ("certificate", name.clone());
            self.problems.remove(&key);
            match certificate.map(Loaded::new) {
                Some(Ok(loaded)) => drop(self.certificates.insert(name, loaded)),
                Some(Err(problem)) => drop(self.problems.insert(key, problem)),
                None => drop(self.certificates.remove(&name)),
            }
        }
        Arc::new(Certificates::new(self.certificates.values()))
    }

    fn set_upstream(&mut self, table: &mut Table, name: String, source: Option<remuda_routes::Upstream>) {
        let before = self.upstreams.get(name.as_str()).map(Arc::as_ref);
        let new = source.map(|source| Arc::new(Upstream::new(&name, &source).with_counts_of(before)));
        let key: Arc<str> = name.as_str().into();
        for (_, position) in self.users.range((key.clone(), 0)..=(key, usize::MAX)) {
            if let Some((_, upstream)) = table.target_mut(*position) {
                upstream.clone_from(&new);
            }
        }
        let old = self.upstreams.remove(name.as_str());
        for (upstream, step) in [(&old, -1), (&new, 1)] {
            for backend in upstream.iter().flat_map(|upstream| &upstream.backends).filter(|backend| backend.weight > 0)
            {
                count(Arc::make_mut(&mut table.active_backends), backend.address, step);
            }
        }
        self.upstreams.extend(new.map(|new| (name.into_boxed_str(), new)));
    }

    fn set_route(&mut self, table: &mut Table, name: String, source: Option<remuda_routes::Route>) {
        let counters = self.remove_route(table, &name).map(|previous| previous.counters.clone());
        let key = ("route", name);
        self.problems.remove(&key);
        let Some(source) = source else { return };
        let (route, problem) = Route::new(source, counters.unwrap_or_default());
        if let Some(route) = route {
            let position = self.free_positions.pop().unwrap_or(self.positions.len());
            let name = if *route.rule.name == *key.1 { route.rule.name.clone() } else { key.1.as_str().into() };
            self.positions.insert(name, position);
            self.users.extend(route.upstream.clone().map(|upstream| (upstream, position)));
            count_stream_ports(table, &route, 1);
            table.matcher.insert(position, &route.rule);
            let upstream = route.upstream.as_deref().and_then(|name| self.upstreams.get(name)).cloned();
            *table.target_mut(position) = Some((Arc::new(route), upstream));
        }
        self.problems.extend(problem.map(|problem| (key, problem)));
    }

    fn remove_route(&mut self, table: &mut Table, name: &str) -> Option<Arc<Route>> {
        let position = self.positions.remove(name)?;
        self.free_positions.push(position);
        let (route, _) = table.target_mut(position).take()?;
        if let Some(upstream) = &route.upstream {
            self.users.remove(&(upstream.clone(), position));
        }
        count_stream_ports(table, &route, -1);
        table.matcher.remove(position, &route.rule);
        Some(route)
    }

    /// The responses and 5xx responses since the last call, of each backend that has had any.
    pub(crate) fn take_responses(&self) -> Vec<(std::net::IpAddr, u64, u64)> {
        let backends = self.upstreams.values().flat_map(|upstream| &upstream.backends);
        backends.filter_map(|backend| backend.take_responses()).collect()
    }

    pub(crate) fn route_count(&self) -> usize {
        self.positions.len()
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        self.problems.iter().map(|((kind, name), problem)| format!("{kind} {name}: {problem}"))
    }
}

fn count_stream_ports(table: &mut Table, route: &Route, step: isize) {
    for entry in route.rule.entry_points.iter().filter(|entry| entry.protocol.is_stream()) {
        count(&mut table.stream_ports, entry.port, step);
    }
}

/// A key is removed when its count reaches 0.
fn count<K: Copy + Eq + Hash>(counts: &mut HashMap<K, usize>, key: K, step: isize) {
    match counts.get(&key).map_or(0, |count| *count).saturating_add_signed(step) {
        0 => counts.remove(&key),
        count => counts.insert(key, count),
    };
}

//! Makes the next routing table from the current one and an update. The work depends on the size of the update.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::Arc;

use remuda_routes::{Backend, Certificate, Changes, Update};

use crate::certificates::{Certificates, Loaded};
use crate::meter::Meters;
use crate::names::{self, Answers};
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
    /// The upstreams that middlewares name, each with the number of those middlewares.
    side_users: HashMap<Arc<str>, usize>,
    /// The upstreams that have DNS names, which are built again when an answer changes.
    named: BTreeMap<String, remuda_routes::Upstream>,
    answers: Answers,
    pub(crate) meters: Meters,
    certificates: BTreeMap<String, Loaded>,
    /// Why a route, upstream or certificate is not served, by its kind and name.
    problems: BTreeMap<(&'static str, String), String>,
}

impl Builder {
    /// The table that follows `current`, which must be the last one returned. `None` if the update changes nothing.
    pub(crate) fn apply(&mut self, current: &Table, update: Update) -> Option<Table> {
        let Update { is_complete, settings, mut routes, mut upstreams, certificates, challenges } = update;
        let is_empty = routes.is_empty() && upstreams.is_empty() && certificates.is_empty() && challenges.is_empty();
        if is_empty && !is_complete && settings == *current.settings {
            return None;
        }
        let mut table = current.clone();
        table.settings = Arc::new(settings);
        if is_complete {
            self.positions.keys().for_each(|name| _ = routes.entry(name.to_string()).or_default());
            self.upstreams.keys().for_each(|name| _ = upstreams.entry(name.to_string()).or_default());
            self.named.keys().for_each(|name| _ = upstreams.entry(name.clone()).or_default());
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
        if table.settings.forbidden_ranges != current.settings.forbidden_ranges {
            for (name, source) in &self.named {
                upstreams.entry(name.clone()).or_insert_with(|| Some(source.clone()));
            }
        }
        if is_complete || !certificates.is_empty() {
            table.certificates = self.load(certificates);
        }
        upstreams.into_iter().for_each(|(name, upstream)| self.set_upstream(&mut table, name, upstream));
        routes.into_iter().for_each(|(name, route)| self.set_route(&mut table, name, route));
        Some(table)
    }

    /// The DNS names of all upstreams.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.named.values().flat_map(|upstream| &upstream.names).map(|named| named.name.clone()).collect()
    }

    /// The DNS names in `update` that have not been looked up.
    pub(crate) fn new_names(&self, update: &Update) -> BTreeSet<String> {
        let names = update.upstreams.values().flatten().flat_map(|upstream| &upstream.names);
        names.map(|named| named.name.clone()).filter(|name| !self.answers.contains_key(name)).collect()
    }

    /// Takes the answers for [`Builder::new_names`].
    pub(crate) fn add_answers(&mut self, answers: Answers) {
        self.answers.extend(answers);
    }

    /// The table that follows `current` if an answer has changed. A failed lookup keeps the previous addresses.
    pub(crate) fn refresh(&mut self, current: &Table, mut answers: Answers) -> Option<Table> {
        let names = self.names();
        self.answers.retain(|name, _| names.contains(name));
        answers
            .retain(|name, new| self.answers.get(name).is_some_and(|old| old != new && (new.is_ok() || old.is_err())));
        let mut stale = self.named.clone();
        stale.retain(|_, upstream| upstream.names.iter().any(|named| answers.contains_key(&named.name)));
        self.answers.extend(answers);
        let upstreams = stale.into_iter().map(|(name, upstream)| (name, Some(upstream))).collect();
        self.apply(current, Update { settings: (*current.settings).clone(), upstreams, ..Update::default() })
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

    /// `None` if its TLS settings are invalid. A name without a usable address only lacks its backends.
    fn build_upstream(&mut self, table: &Table, name: &str, source: &remuda_routes::Upstream) -> Option<Upstream> {
        let (mut resolved, mut report) =
            (Vec::new(), |problem| self.problems.insert(("upstream", name.into()), problem));
        for named in &source.names {
            let backend = |ip| Backend { address: SocketAddr::new(ip, named.port), weight: named.weight };
            match names::usable(named, &self.answers, &table.settings.forbidden_ranges) {
                Ok(addresses) => resolved.extend(addresses.into_iter().map(|ip| (backend(ip), named.name.as_str()))),
                Err(problem) => drop(report(problem)),
            }
        }
        let upstream = Upstream::new(name, source, &resolved).map_err(report).ok()?;
        let upstream = upstream.with_meters(&source.adaptive, &mut self.meters);
        Some(upstream.with_counts_of(self.upstreams.get(name).map(Arc::as_ref)))
    }

    fn set_upstream(&mut self, table: &mut Table, name: String, source: Option<remuda_routes::Upstream>) {
        self.problems.remove(&("upstream", name.clone()));
        let new = source.as_ref().and_then(|source| self.build_upstream(table, &name, source)).map(Arc::new);
        match source.filter(|source| !source.names.is_empty()) {
            Some(source) => self.named.insert(name.clone(), source),
            None => self.named.remove(&name),
        };
        let key: Arc<str> = name.as_str().into();
        if self.side_users.contains_key(&key) {
            set_side_upstream(table, &key, new.as_ref());
        }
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
            self.count_uses(table, &route, 1);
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
        self.count_uses(table, &route, -1);
        table.matcher.remove(position, &route.rule);
        Some(route)
    }

    fn count_uses(&mut self, table: &mut Table, route: &Route, step: isize) {
        route.rule.entry_points.iter().for_each(|entry| count(&mut table.entry_points, *entry, step));
        for name in &route.side_upstreams {
            count(&mut self.side_users, name.clone(), step);
            set_side_upstream(table, name, self.upstreams.get(&**name).filter(|_| self.side_users.contains_key(name)));
        }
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

fn set_side_upstream(table: &mut Table, name: &Arc<str>, upstream: Option<&Arc<Upstream>>) {
    let upstreams = Arc::make_mut(&mut table.side_upstreams);
    match upstream {
        Some(upstream) => upstreams.insert(name.clone(), upstream.clone()),
        None => upstreams.remove(name),
    };
}

/// A key is removed when its count reaches 0.
fn count<K: Eq + Hash>(counts: &mut HashMap<K, usize>, key: K, step: isize) {
    match counts.get(&key).map_or(0, |count| *count).saturating_add_signed(step) {
        0 => counts.remove(&key),
        count => counts.insert(key, count),
    };
}

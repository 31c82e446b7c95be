//! The names of removed stacks, services and hosts, which clients must not treat as prefixes of other names.

use std::sync::Arc;

use remuda_api::former_names::FormerNames;
use serde::{Deserialize, Serialize};

use super::State;
use crate::table::{RestoreRule, Schema, Stored};

/// Names of each kind, so that many removed services displace no stack or host. The oldest are dropped first.
const NAMES_MAX: usize = 2_000;
const STACK: &str = "stack/";
const SERVICE: &str = "service/";
const HOST: &str = "host/";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerName {
    pub removed_ms: u64,
}

impl Stored for FormerName {
    const SCHEMA: Schema<Self> = Schema { prefix: "former-name", encrypted: None, restore: RestoreRule::Disposable };
}

impl State {
    /// Stores the names of the objects that `old` has and this state lacks.
    pub fn record_former_names(&mut self, old: &State, now_ms: u64) {
        let stacks = self.stacks.differences(&old.stacks).into_iter().filter(|(_, _, after)| after.is_none());
        let stacks: Vec<String> = stacks.map(|(name, _, _)| name.clone()).collect();
        let services = self.services.differences(&old.services).into_iter().filter(|(_, _, after)| after.is_none());
        let services: Vec<String> = services.filter_map(|(_, before, _)| Some(before?.path())).collect();
        let hosts = self.nodes.differences(&old.nodes).into_iter().filter_map(|(_, before, after)| {
            let name = &before?.name;
            after.is_none_or(|node| node.name != *name).then(|| name.clone())
        });
        let hosts: Vec<String> = hosts.collect();
        for (kind, names) in [(STACK, stacks), (SERVICE, services), (HOST, hosts)] {
            if !names.is_empty() {
                self.add_former_names(kind, &names, now_ms);
            }
        }
    }

    fn add_former_names(&mut self, kind: &str, names: &[String], removed_ms: u64) {
        for name in names {
            self.former_names.insert(format!("{kind}{name}"), Arc::new(FormerName { removed_ms }));
        }
        let of_kind = self.former_names.iter().filter(|(key, _)| key.starts_with(kind));
        let mut by_age: Vec<(u64, String)> = of_kind.map(|(key, name)| (name.removed_ms, key.clone())).collect();
        by_age.sort();
        for (_, key) in &by_age[..by_age.len().saturating_sub(NAMES_MAX)] {
            self.former_names.remove(key);
        }
    }

    /// The former names that are not in use again. `may_see` selects stacks.
    pub fn unused_names(&self, may_see: impl Fn(&str) -> bool) -> FormerNames {
        let mut names = FormerNames::default();
        for key in self.former_names.keys() {
            if let Some(stack) = key.strip_prefix(STACK) {
                names.stacks.extend((may_see(stack) && !self.stacks.contains_key(stack)).then(|| stack.to_owned()));
            } else if let Some((stack, service)) = key.strip_prefix(SERVICE).and_then(|path| path.split_once('/')) {
                let is_listed = may_see(stack) && self.service(stack, service).is_none();
                names.services.extend(is_listed.then(|| format!("{stack}/{service}")));
            } else if let Some(host) = key.strip_prefix(HOST) {
                names.hosts.extend(self.nodes.values().all(|node| node.name != host).then(|| host.to_owned()));
            }
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Node, Stack};

    #[test]
    fn a_removed_name_is_listed_until_it_is_used_again() {
        let mut old = State::default();
        old.stacks.insert("blog".into(), Arc::new(Stack::default()));
        old.nodes.insert(1, Arc::new(Node { name: "h1".into(), ..Node::default() }));
        let mut state = State::default();
        state.record_former_names(&old, 1);
        let names = state.unused_names(|_| true);
        assert_eq!([names.stacks, names.hosts], [["blog"], ["h1"]]);
        assert!(state.unused_names(|stack| stack == "shop").stacks.is_empty());
        old.former_names = state.former_names;
        assert_eq!(old.unused_names(|_| true), FormerNames::default());
    }

    #[test]
    fn the_oldest_names_of_the_same_kind_are_dropped_at_the_limit() {
        let mut state = State::default();
        state.add_former_names(STACK, &["blog".into()], 1);
        state.add_former_names(SERVICE, &["z/oldest".into()], 2);
        let many: Vec<String> = (0..NAMES_MAX).map(|n| format!("shop/s{n}")).collect();
        state.add_former_names(SERVICE, &many, 3);
        let names = state.unused_names(|_| true);
        assert_eq!((names.stacks.len(), names.services.len()), (1, NAMES_MAX));
        assert!(names.services.iter().all(|name| name.starts_with("shop/")));
    }
}

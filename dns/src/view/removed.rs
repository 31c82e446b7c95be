//! The names of recently removed services. Their clients keep querying for a while, and must not reach a public domain.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use super::View;

/// `SERVICE.STACK` and `STACK_SERVICE` in lower case, each with the Unix time in seconds until which it is reserved.
pub type Removed = Arc<BTreeMap<String, u64>>;

/// Long enough to stop or redeploy the clients.
const RESERVED_S: u64 = 600;
/// Two names for each service of a large fleet. Further ones are not reserved.
const NAMES_MAX: usize = 1 << 15;

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}

impl View {
    pub fn removed(&self) -> &Removed {
        &self.removed
    }

    /// Takes over the reserved names of an earlier view.
    pub fn set_removed(&mut self, removed: Removed) {
        self.removed = removed;
    }

    /// Takes over the reserved names of the view that this one replaces, and reserves those of its services that are gone.
    pub(crate) fn succeed(&mut self, earlier: &View) {
        self.removed = earlier.removed.clone();
        self.reserve(earlier.positions.values().map(|at| earlier.services[*at].names()));
    }

    /// Reserves the names of those of these services, given by stack and name, that do not exist.
    pub(super) fn reserve<'a>(&mut self, services: impl Iterator<Item = (&'a str, &'a str)>) {
        let is_gone = |(stack, name): &(&str, &str)| self.service(&super::label(name), &super::label(stack)).is_none();
        let gone: Vec<_> = services.filter(is_gone).collect();
        if gone.is_empty() || self.cluster.is_some() {
            return;
        }
        let (now_s, removed) = (now_s(), Arc::make_mut(&mut self.removed));
        removed.retain(|_, until_s| *until_s > now_s);
        let names = gone.iter().flat_map(|(stack, name)| [format!("{name}.{stack}"), format!("{stack}_{name}")]);
        let names = names.take(NAMES_MAX.saturating_sub(removed.len()));
        removed.extend(names.map(|name| (name.to_ascii_lowercase(), now_s + RESERVED_S)));
    }

    pub(crate) fn is_removed(&self, name: &[u8]) -> bool {
        let until_s = std::str::from_utf8(name).ok().and_then(|name| self.removed.get(name));
        until_s.is_some_and(|until_s| *until_s > now_s())
    }
}

//! The list of this host's anonymous volumes: which replica each belongs to, or when its protection ends. Pure.

use std::collections::BTreeMap;

use remuda_agent_model::action::UnitSpec;
use remuda_api::link::{AnonymousVolume, RETIRED_VOLUME_DAYS};
use remuda_api::names::replica_name;
use serde::{Deserialize, Serialize};

/// Docker names an anonymous volume with this many hexadecimal digits.
const GENERATED_NAME_BYTES: usize = 64;
const HOUR_MS: u64 = 3_600_000;
const RETIRED_MS: u64 = RETIRED_VOLUME_DAYS * 24 * HOUR_MS;

/// Whether Docker may have chosen this volume name.
pub(crate) fn is_generated_name(name: &str) -> bool {
    name.len() == GENERATED_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A volume in a container.
pub(super) struct Mounted {
    pub(super) name: String,
    pub(super) target: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// At most one for each replica and target.
    pub(super) current: Vec<AnonymousVolume>,
    /// When the protection of each retired volume ends, in Unix milliseconds.
    pub(super) retired: BTreeMap<String, u64>,
}

impl Ledger {
    /// Records the volumes of an existing container. Of two new volumes for one path, the later one is current.
    pub(super) fn record(&mut self, spec: &UnitSpec, mounted: &[Mounted], now_ms: u64) {
        let replica = replica_name(&spec.name);
        for Mounted { name, target } in mounted.iter().filter(|volume| is_generated_name(&volume.name)) {
            if spec.engine.mounts.iter().any(|mount| mount.source == *name) {
                // The user has recovered it by name.
                self.retired.remove(name);
            } else if let Some(expires_ms) = self.retired.get_mut(name) {
                // The period starts when its container is gone. The extra hour avoids a write at every listing.
                if *expires_ms < now_ms + RETIRED_MS {
                    *expires_ms = now_ms + RETIRED_MS + HOUR_MS;
                }
            } else if self.current.iter().all(|volume| volume.name != *name) {
                self.retire(|volume| volume.replica == replica && volume.target == *target, now_ms);
                let (name, replica, target) = (name.clone(), replica.to_owned(), target.clone());
                self.current.push(AnonymousVolume { name, replica, target, is_unused: false });
            }
        }
    }

    /// Records the volumes of a replica's newest container.
    pub(super) fn record_newest(&mut self, spec: &UnitSpec, mounted: &[Mounted], now_ms: u64) {
        self.record(spec, mounted, now_ms);
        for volume in self.current.iter_mut().filter(|volume| volume.replica == replica_name(&spec.name)) {
            volume.is_unused = mounted.iter().all(|other| other.name != volume.name);
        }
    }

    /// No new container gets the chosen volumes.
    pub(super) fn retire(&mut self, is_chosen: impl Fn(&AnonymousVolume) -> bool, now_ms: u64) {
        for volume in self.current.extract_if(.., |volume| is_chosen(volume)) {
            self.retired.insert(volume.name, now_ms + RETIRED_MS);
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.current.retain(|volume| volume.name != name);
        self.retired.remove(name);
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.current.iter().map(|volume| &volume.name).chain(self.retired.keys())
    }

    pub(super) fn expired(&self, now_ms: u64) -> impl Iterator<Item = &String> {
        self.retired.iter().filter(move |(_, expires_ms)| **expires_ms <= now_ms).map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::engine::Mount;

    use super::*;
    use crate::docker::tests::spec;

    fn at_data(digit: &str) -> [Mounted; 1] {
        [Mounted { name: digit.repeat(GENERATED_NAME_BYTES), target: "/data".into() }]
    }

    #[test]
    fn released_anonymous_volumes_are_read_whole() {
        let files = remuda_compat::Release::AB5E4D23.unpack();
        assert!(files.json("agent/volumes.json")["current"][0].is_object());
        files.assert_whole::<Ledger>("agent/volumes.json");
    }

    #[test]
    fn a_replica_has_one_volume_per_path_and_keeps_one_that_its_newest_container_lacks() {
        let mut ledger = Ledger::default();
        let successor = UnitSpec { name: "shop-web-1b".into(), ..spec() };
        ledger.record(&spec(), &[Mounted { name: "shop_db".into(), target: "/db".into() }], 0);
        ledger.record_newest(&spec(), &at_data("a"), 0);
        ledger.record_newest(&successor, &at_data("b"), 0);
        ledger.record(&spec(), &at_data("a"), 0);
        ledger.record_newest(&spec(), &[], 0);
        let (name, replica) = ("b".repeat(64), "shop-web-1".into());
        assert_eq!(ledger.current, [AnonymousVolume { name, replica, target: "/data".into(), is_unused: true }]);
        assert_eq!(ledger.expired(u64::MAX).collect::<Vec<_>>(), [&"a".repeat(64)]);
    }

    #[test]
    fn a_retired_volume_expires_a_week_after_its_last_use_unless_it_is_mounted_by_name() {
        const WEEK_MS: u64 = 604_800_000;
        let mut ledger = Ledger::default();
        ledger.record(&spec(), &at_data("a"), 0);
        ledger.retire(|_| true, 5);
        assert_eq!([WEEK_MS + 4, WEEK_MS + 5].map(|now_ms| ledger.expired(now_ms).count()), [0, 1]);
        ledger.record(&spec(), &at_data("a"), WEEK_MS);
        assert_eq!([2 * WEEK_MS, 3 * WEEK_MS].map(|now_ms| ledger.expired(now_ms).count()), [0, 1]);
        let mut by_name = spec();
        by_name.engine.mounts.push(Mount { source: "a".repeat(64), ..Mount::default() });
        ledger.record(&by_name, &at_data("a"), WEEK_MS);
        assert_eq!(ledger, Ledger::default());
    }
}

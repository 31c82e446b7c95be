//! The problems, the disks, the volumes and the etcd of an environment as Prometheus metrics.

use std::collections::BTreeMap;

use remuda_api::inspection::Disk;
use remuda_api::resource::status::FleetStatus;
use remuda_api::servers::Server;
use remuda_decide::state::{State, Volume};
use remuda_decide::volumes::operations::view;
use remuda_sys::metrics::{Metric, Scrape};

use crate::overview::disks::Located;

const SEVERITY: Metric = Metric::gauge(
    "remuda_status_severity",
    &[],
    "The exit code of `remuda status`: 0 is ok, 1 warning and 2 critical.",
);
const PROBLEMS: Metric = Metric::gauge(
    "remuda_status_problems",
    &["kind", "object", "severity", "caused_by"],
    "Number of open problems. `caused_by` is the ID of their root cause, and empty for a root cause.",
);

/// A metric, and its value for a disk.
type OfDisk = (Metric, fn(&Disk) -> u64);
const DISK: &[&str] = &["host", "role"];
const DISKS: [OfDisk; 4] = [
    (
        Metric::gauge(
            "remuda_disk_used_bytes",
            DISK,
            "Space in use on the file system of Docker, a volume, an agent or a server.",
        ),
        |disk| disk.used_bytes,
    ),
    (Metric::gauge("remuda_disk_available_bytes", DISK, "Space that is available on that file system."), |disk| {
        disk.available_bytes
    }),
    (Metric::gauge("remuda_disk_used_inodes", DISK, "Inodes in use on that file system."), |disk| disk.used_inodes),
    (Metric::gauge("remuda_disk_available_inodes", DISK, "Inodes that are available on that file system."), |disk| {
        disk.available_inodes
    }),
];

const ETCD_SIZE: Metric =
    Metric::gauge("remuda_etcd_size_bytes", &["server"], "Size of the database of a server's etcd member.");
const ETCD_QUOTA: Metric =
    Metric::gauge("remuda_etcd_quota_bytes", &["server"], "The limit of that size, if it is known.");

/// A metric, and its value for a volume that has one.
type OfVolume = (Metric, fn(&State, &Volume) -> Option<u64>);
const VOLUME: &[&str] = &["volume", "stack"];
const VOLUMES: [OfVolume; 4] = [
    (
        Metric::gauge("remuda_volume_size_bytes", VOLUME, "Disk usage of a volume, once its host has measured it."),
        view::size_bytes,
    ),
    (
        Metric::gauge(
            "remuda_volume_backup_timestamp_seconds",
            VOLUME,
            "Unix time of the data in the last backup of a volume. It is 0 if the volume has a `backup` setting and no backup yet.",
        ),
        |state, volume| {
            Some(view::backup(state, volume, state.observed_ms)?.last.map_or(0, |_| volume.backup.last_ms / 1000))
        },
    ),
    (
        Metric::gauge(
            "remuda_volume_verified_timestamp_seconds",
            VOLUME,
            "Unix time of the last restore drill that a volume passed. It is 0 if the volume has backups and none is verified.",
        ),
        |state, volume| {
            let verified = view::backup(state, volume, state.observed_ms)?.verified;
            Some(verified.and(volume.verification.passed.as_ref()).map_or(0, |passed| passed.at_ms / 1000))
        },
    ),
    (
        Metric::gauge(
            "remuda_volume_standby_timestamp_seconds",
            VOLUME,
            "Unix time of the data in the standby copy of a volume. It is 0 if the volume has a `standby` setting and no copy.",
        ),
        |state, volume| {
            let copy = view::standby(state, volume, state.observed_ms)?.copy.and(volume.standby.copy.as_ref());
            Some(copy.map_or(0, |copy| copy.time_ms / 1000))
        },
    ),
];

/// Every metric that [`encode`] writes.
pub fn all() -> Vec<Metric> {
    let all = [SEVERITY, PROBLEMS, ETCD_SIZE, ETCD_QUOTA].into_iter();
    all.chain(DISKS.map(|(metric, _)| metric)).chain(VOLUMES.map(|(metric, _)| metric)).collect()
}

/// `status` has all problems.
pub fn encode(state: &State, status: &FleetStatus, servers: &[Server], disks: &[Located]) -> String {
    let (mut scrape, mut counts) = (Scrape::default(), BTreeMap::<_, u64>::new());
    for problem in &status.problems {
        let cause = problem.caused_by.as_deref().unwrap_or_default();
        *counts.entry([problem.kind.as_str(), &problem.object, problem.severity.name(), cause]).or_default() += 1;
    }
    scrape.single(&SEVERITY, status.severity as u64);
    scrape.family(&PROBLEMS, counts);
    let members = || servers.iter().filter_map(|server| Some(([&server.name], server.etcd.as_ref()?)));
    scrape.family(&ETCD_SIZE, members().map(|(labels, member)| (labels, member.size_bytes)));
    scrape.family(&ETCD_QUOTA, members().filter_map(|(labels, member)| Some((labels, member.quota_bytes?))));
    for (metric, value) in &DISKS {
        // Two servers can share a host.
        let measured = disks.iter().filter(|one| one.disk.error.is_empty());
        let rows: BTreeMap<_, _> = measured.map(|one| ([one.owner, &one.disk.role], value(one.disk))).collect();
        scrape.family(metric, rows);
    }
    for (metric, value) in &VOLUMES {
        let rows = state.volumes.values().filter_map(|one| Some(([&one.name, &one.stack], value(state, one)?)));
        scrape.family(metric, rows);
    }
    scrape.encode()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_lists_these_metrics() {
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/metrics.md");
        assert_eq!(remuda_sys::metrics::reference::check_page(&page, "status", &super::all()), Ok(()));
    }
}

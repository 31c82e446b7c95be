//! The zone on disk, from which the keeper answers while no agent runs.
//!
//! Each agent starts its own keeper, so only `removed` is ever read by another version.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use remuda_api::assignment::{Assignment, Container, Environment, Fleet};
use remuda_api::engine::EngineSpec;
use remuda_dns::view::{Denied, Hidden, Namespaces, Removed};
use remuda_dns::{Local, View};
use serde::{Deserialize, Serialize};

use crate::told::Told;

/// In the agent's data directory.
pub(super) const FILE: &str = "names.json";
/// After a write, the writer pauses for this many times as long, which bounds its share of a CPU in a large fleet.
const PAUSE_FACTOR: u32 = 20;
/// Changes that follow each other more closely are written together.
const PAUSE_MIN: Duration = Duration::from_millis(50);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Snapshot {
    pub(super) assignment: Assignment,
    host_ips: Vec<IpAddr>,
    unlisted: BTreeSet<u32>,
    hidden: Hidden,
    denied_udp: BTreeSet<IpAddr>,
    denied_tcp: BTreeSet<IpAddr>,
    pub(super) removed: Removed,
    /// Whether an egress rule names a domain. Only an agent can allow the addresses of a response.
    pub(super) has_name_rules: bool,
    /// Of the containers with their own resolvers.
    namespaces: BTreeMap<String, PathBuf>,
}

/// What a snapshot is made of. It is cheap to make.
pub(super) struct Source {
    pub(super) told: Told,
    pub(super) local: Local,
    pub(super) hidden: Hidden,
    pub(super) denied: Denied,
    pub(super) removed: Removed,
    pub(super) namespaces: Namespaces,
}

impl Snapshot {
    fn of(source: Source) -> Snapshot {
        let Source { told, local, hidden, denied, removed, namespaces } = source;
        let Assignment {
            generation,
            node_id,
            fleet,
            environment,
            nodes,
            services,
            endpoints,
            containers,
            policies,
            ..
        } = told.assignment();
        let containers: Vec<Container> = containers.into_iter().map(without_secrets).collect();
        let with_resolvers = containers.iter().filter(|one| one.engine.is_some());
        let namespaces = with_resolvers.filter_map(|one| Some((one.name.clone(), namespaces(&one.name)?))).collect();
        let (fleet, environment) = (fleet.map(fleet_without_keys), environment.map(environment_without_logins));
        let zone = Assignment { generation, node_id, fleet, environment, nodes, ..Assignment::default() };
        Snapshot {
            assignment: Assignment { services, endpoints, containers, ..zone },
            host_ips: local.host_ips,
            unlisted: local.gone.into_iter().collect(),
            hidden,
            denied_udp: denied.udp,
            denied_tcp: denied.tcp,
            removed,
            has_name_rules: policies.iter().flat_map(|policy| &policy.rules).any(|rule| !rule.dns_names.is_empty()),
            namespaces,
        }
    }

    pub(super) fn read(dir: &Path) -> Option<Snapshot> {
        serde_json::from_slice(&std::fs::read(dir.join(FILE)).ok()?).ok()
    }

    /// Does not sync, because the keeper does not survive a reboot either.
    fn write(&self, dir: &Path) -> io::Result<()> {
        let beside = dir.join("names.json.new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&beside)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        std::fs::rename(beside, dir.join(FILE))
    }

    pub(super) fn into_view(self) -> View {
        let local = Local { host_ips: self.host_ips, gone: self.unlisted.into_iter().collect() };
        let (mut view, namespaces) = (View::build(&self.assignment, &local), self.namespaces);
        view.deny(&Denied { udp: self.denied_udp, tcp: self.denied_tcp });
        view.hide(&self.hidden);
        view.set_removed(self.removed);
        view.find_namespaces(Arc::new(move |name: &str| namespaces.get(name).cloned()));
        view
    }
}

/// Only the fields that DNS needs.
fn without_secrets(container: Container) -> Container {
    let Container { name, stack, endpoint_id, ip, networks, internal, links, engine, .. } = container;
    let dns = engine.map(|engine| engine.dns).filter(|dns| !dns.is_empty());
    let engine = dns.map(|dns| EngineSpec { dns, ..EngineSpec::default() });
    Container { name, stack, endpoint_id, ip, networks, internal, links, engine, ..Container::default() }
}

fn fleet_without_keys(fleet: Fleet) -> Fleet {
    let Fleet { overlay_pools, vip_pools, overlay_prefix6, dns_ip, cluster_domain, .. } = fleet;
    Fleet { overlay_pools, vip_pools, overlay_prefix6, dns_ip, cluster_domain, ..Fleet::default() }
}

fn environment_without_logins(environment: Environment) -> Environment {
    let Environment { id, name, no_egress, has_metadata, .. } = environment;
    Environment { id, name, no_egress, has_metadata, ..Environment::default() }
}

/// Writes snapshots in the background. Dropping it writes the last one.
pub(super) struct Writer(Option<(mpsc::Sender<Source>, JoinHandle<()>)>);

impl Writer {
    pub(super) fn start(dir: PathBuf) -> io::Result<Writer> {
        let (sender, sources) = mpsc::channel();
        let thread = thread::Builder::new().name("dns-snapshot".into()).spawn(move || write_all(&dir, &sources))?;
        Ok(Writer(Some((sender, thread))))
    }

    pub(super) fn save(&self, source: Source) {
        if let Some((sender, _)) = &self.0 {
            let _ = sender.send(source);
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

fn write_all(dir: &Path, sources: &mpsc::Receiver<Source>) {
    let (mut due, mut is_failing) = (Instant::now(), false);
    while let Ok(mut source) = sources.recv() {
        while let Ok(newer) = sources.recv_timeout(due.saturating_duration_since(Instant::now())) {
            source = newer;
        }
        let began = Instant::now();
        let written = Snapshot::of(source).write(dir);
        if let Err(error) = &written {
            // An old snapshot could show names that policy has since hidden.
            let _ = std::fs::remove_file(dir.join(FILE));
            if !is_failing {
                tracing::warn!(%error, "cannot write {FILE}: only service names will resolve while the agent is down");
            }
        }
        is_failing = written.is_err();
        due = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_the_fleet_are_left_out() {
        let (gossip_key, other_gossip_key) = ("secret-1".into(), "secret-2".into());
        let fleet = Fleet { gossip_key, other_gossip_key, dns_ip: "169.254.169.250".into(), ..Fleet::default() };
        let snapshot = Snapshot::of(Source {
            told: Assignment { fleet: Some(fleet), ..Assignment::default() }.into(),
            local: Local::default(),
            hidden: Hidden::default(),
            denied: Denied::default(),
            removed: Removed::default(),
            namespaces: Arc::new(|_: &str| None),
        });
        let text = serde_json::to_string(&snapshot).unwrap();
        assert!(text.contains("169.254.169.250") && !text.contains("secret-"), "{text}");
    }
}

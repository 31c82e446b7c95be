//! The rows of `remuda stats`: the current usage by container, service or host.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::moment::rfc3339;
use remuda_api::stats::{Stats, Usage, UsageRow};
use remuda_records::state::{Container, Node, State};
use serde::Deserialize;

use crate::store::{Machine, Statistics, add, usage};

/// A warning names at most this many hosts.
const NAMES_MAX: usize = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum By {
    #[default]
    Container,
    Service,
    Host,
}

/// All orders but the one by name put the largest value first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Sort {
    #[default]
    Name,
    Cpu,
    Memory,
    Network,
    Oom,
}

/// The rows that a request asks for.
pub struct Selection<'a> {
    pub by: By,
    pub sort: Sort,
    /// 0 means all.
    pub limit: usize,
    pub node_id: Option<u32>,
    /// Selects containers. `None` selects all.
    pub containers: Option<&'a dyn Fn(&Container) -> bool>,
}

impl Selection<'_> {
    pub const ALL_SERVICES: Selection<'static> =
        Selection { by: By::Service, sort: Sort::Name, limit: 0, node_id: None, containers: None };

    fn has(&self, container: &Container) -> bool {
        self.node_id.is_none_or(|id| id == container.node_id) && self.containers.is_none_or(|has| has(container))
    }
}

/// One measured container.
struct Measured<'a> {
    container: &'a Container,
    is_running: bool,
    usage: Usage,
    at_ms: u64,
}

pub fn list(state: &State, statistics: &Statistics, selection: &Selection, now_ms: u64) -> Stats {
    let selected: Vec<&Container> =
        state.containers.values().map(|one| &**one).filter(|one| selection.has(one)).collect();
    let (mut measured, mut unmeasured) = (Vec::new(), 0);
    let mut node_ids: BTreeSet<u32> = selected.iter().filter(|one| one.is_alive()).map(|one| one.node_id).collect();
    if selection.by == By::Host && selection.containers.is_none() {
        node_ids = state.nodes.keys().copied().filter(|id| selection.node_id.is_none_or(|one| one == *id)).collect();
    }
    // Reports wait for this lock, so only numbers are copied under it.
    let samples = statistics.lock();
    for container in selected {
        let found = samples.container(container, now_ms);
        unmeasured += u32::from(container.is_running() && found.is_none());
        measured.extend(found.map(|(entry, at_ms)| Measured {
            container,
            is_running: entry.is_running,
            usage: usage(entry.sample),
            at_ms,
        }));
    }
    let host = |id: &u32| Some((&**state.nodes.get(id)?, samples.host(*id, now_ms).map(|host| host.machine)));
    let hosts: Vec<_> = node_ids.iter().filter_map(host).collect();
    drop(samples);

    let silent: Vec<&str> = hosts.iter().filter(|(_, found)| found.is_none()).map(|(node, _)| &*node.name).collect();
    let rows = match selection.by {
        By::Container => measured.iter().map(|one| container_row(state, one)).collect(),
        By::Service => service_rows(state, statistics, &measured),
        By::Host => {
            unmeasured = silent.len() as u32;
            let mut counts: BTreeMap<u32, u32> = BTreeMap::new();
            measured
                .iter()
                .for_each(|one| *counts.entry(one.container.node_id).or_default() += u32::from(one.is_running));
            hosts
                .iter()
                .filter_map(|(node, found)| Some(host_row(node, counts.get(&node.id).copied(), (*found)?)))
                .collect()
        }
    };
    Stats { unmeasured, warnings: warning(&silent).into_iter().collect(), ..arrange(rows, selection) }
}

fn limits(state: &State, container: &Container) -> (Option<f64>, Option<u64>) {
    let service = state.services.get(&container.service_id);
    let resources = service.map(|service| service.spec_as_of(container.spec_revision).resources).unwrap_or_default();
    let cores = (resources.limit_cpu_milli > 0).then(|| resources.limit_cpu_milli as f64 / 1000.0);
    (cores, Some(resources.limit_memory_bytes).filter(|bytes| *bytes > 0))
}

fn container_row(state: &State, one: &Measured) -> UsageRow {
    let (cpu_limit_cores, memory_limit_bytes) = limits(state, one.container);
    UsageRow {
        name: state.public_name(one.container).into_owned(),
        service: Some(format!("{}/{}", one.container.stack, one.container.service)),
        host: state.nodes.get(&one.container.node_id).map(|node| node.name.clone()),
        containers: one.is_running.into(),
        usage: one.usage,
        cpu_limit_cores,
        memory_limit_bytes,
        sampled: rfc3339(one.at_ms),
    }
}

fn service_rows(state: &State, statistics: &Statistics, measured: &[Measured]) -> Vec<UsageRow> {
    let mut groups: BTreeMap<u32, Vec<&Measured>> = BTreeMap::new();
    measured.iter().for_each(|one| groups.entry(one.container.service_id).or_default().push(one));
    let row = |(id, group): (u32, Vec<&Measured>)| {
        let name = state.services.get(&id)?.path();
        let mut row = UsageRow { service: Some(name.clone()), name, ..UsageRow::default() };
        group.iter().for_each(|one| add(&mut row.usage, one.usage));
        row.usage.oom_kills = row.usage.oom_kills.max(statistics.lock().oom_kills(id));
        let running: Vec<_> =
            group.iter().filter(|one| one.is_running).map(|one| limits(state, one.container)).collect();
        row.containers = running.len() as u32;
        if !running.is_empty() {
            // One container without a limit leaves the service without one.
            row.cpu_limit_cores = running.iter().map(|(cores, _)| *cores).sum();
            row.memory_limit_bytes =
                running.iter().try_fold(0, |sum: u64, (_, bytes)| Some(sum.saturating_add((*bytes)?)));
        }
        row.sampled = rfc3339(group.iter().map(|one| one.at_ms).min()?);
        Some(row)
    };
    groups.into_iter().filter_map(row).collect()
}

fn host_row(node: &Node, containers: Option<u32>, machine: Machine) -> UsageRow {
    UsageRow {
        name: node.name.clone(),
        service: None,
        host: Some(node.name.clone()),
        containers: containers.unwrap_or(0),
        usage: usage(machine.sample),
        cpu_limit_cores: (machine.cores > 0).then(|| machine.cores.into()),
        memory_limit_bytes: Some(machine.memory_capacity_bytes).filter(|bytes| *bytes > 0),
        sampled: rfc3339(machine.at_ms),
    }
}

fn arrange(mut rows: Vec<UsageRow>, selection: &Selection) -> Stats {
    let (mut total, count) = (Usage::default(), rows.len() as u32);
    rows.iter().for_each(|row| add(&mut total, row.usage));
    let value = |usage: &Usage| match selection.sort {
        Sort::Name => 0.0,
        Sort::Cpu => usage.cpu_cores,
        Sort::Memory => usage.memory_bytes as f64,
        Sort::Network => usage.rx_bytes_per_second as f64 + usage.tx_bytes_per_second as f64,
        Sort::Oom => usage.oom_kills as f64,
    };
    rows.sort_unstable_by(|a, b| {
        value(&b.usage).total_cmp(&value(&a.usage)).then_with(|| natural(&a.name).cmp(&natural(&b.name)))
    });
    if selection.limit > 0 {
        rows.truncate(selection.limit);
    }
    Stats { rows, total, count, ..Stats::default() }
}

/// A sort key that puts `web-2` before `web-10`.
fn natural(name: &str) -> (&str, usize, &str) {
    (name.trim_end_matches(|c: char| c.is_ascii_digit()), name.len(), name)
}

fn warning(silent: &[&str]) -> Option<String> {
    let mut names = silent.get(..NAMES_MAX).unwrap_or(silent).join(", ");
    if silent.len() > NAMES_MAX {
        names += &format!(" and {} more", silent.len() - NAMES_MAX);
    }
    let why = "the agent is not connected, has just started or is too old to send them";
    (!silent.is_empty()).then(|| format!("no current statistics from {names}: {why}"))
}

//! What operators write: a stack of up to four services, changed line by line.

use std::collections::BTreeMap;

use remuda_api::health::HealthCommand;
use remuda_api::placement::Constraint;
use remuda_api::spec::{
    NetworkMode, OnPartition, PortSpec, PublishMode, Resources, ServiceMode, ServiceSpec, StackSpec,
};
use remuda_api::update::{FailureAction, UpdateOrder, UpdateSpec};

use super::release::other_name;
use crate::random::Random;

pub const STACK: &str = "s";
const SERVICES: [&str; 4] = ["api", "db", "ui", "web"];
pub const GIB: u64 = 1 << 30;
/// What is wrong with a program, as its environment says.
const FAULTS: [&str; 3] = ["ends", "ends-later", "sick"];

/// A health command that always fails.
pub const MISTYPED: &str = "chekc";

/// The file of a fleet that begins.
pub fn file(random: &mut Random) -> StackSpec {
    let count = random.range(1, SERVICES.len() as u64) as usize;
    let services = SERVICES[..count].iter().map(|name| ((*name).to_owned(), service(name, random)));
    StackSpec { name: STACK.into(), services: services.collect(), ..StackSpec::default() }
}

fn service(name: &str, random: &mut Random) -> ServiceSpec {
    let at = SERVICES.iter().position(|known| *known == name).unwrap_or(0) as u16;
    let port = |published, mode| PortSpec { target: 80, published: Some(published), mode, ..PortSpec::default() };
    let ports = match random.range(0, 29) {
        0..=2 => vec![port(8_000 + at, PublishMode::Host)],
        // Seldom: steps of a ring cost more than all else that is played.
        3 => vec![port(9_000 + at, PublishMode::Ingress)],
        _ => Vec::new(),
    };
    let command = Some(vec![name.to_owned()]);
    let mut spec = ServiceSpec { command, ports, ..ServiceSpec::default() };
    spec.environment.insert("VERSION".into(), "1".into());
    spec.healthcheck = one_in(random, 2).then(|| HealthCommand::new(vec!["check".into()]));
    spec.retain_ip = one_in(random, 12);
    spec.mode = if one_in(random, 8) { ServiceMode::Global } else { replicas(random) };
    if one_in(random, 12) && spec.ports.is_empty() {
        spec.network_mode = NetworkMode::Host;
    }
    spec.drain_timeout_ms = random.range(0, 3) * 1_000;
    (spec.update, spec.rollback) = (update(random), UpdateSpec { parallelism: 0, ..update(random) });
    spec.resources = resources(random);
    if name == "db" && one_in(random, 2) {
        spec.on_partition = OnPartition::StopAfter { ms: random.range(5, 15) * 1_000 };
        spec.mode = ServiceMode::Replicated { replicas: Some(1) };
        (spec.update.order, spec.rollback.order) = (UpdateOrder::StopFirst, UpdateOrder::StopFirst);
        spec.stop_grace_ms = 2_000;
    }
    spec
}

pub fn one_in(random: &mut Random, n: u64) -> bool {
    random.range(1, n) == 1
}

fn replicas(random: &mut Random) -> ServiceMode {
    ServiceMode::Replicated { replicas: Some(random.range(1, 5) as u32) }
}

fn resources(random: &mut Random) -> Resources {
    let gib = [0, 0, 0, 1, 1, 2][random.range(0, 5) as usize];
    let cpu_milli = [0, 0, 500, 1_000][random.range(0, 3) as usize];
    Resources { reserve_memory_bytes: gib * GIB, reserve_cpu_milli: cpu_milli, ..Resources::default() }
}

pub fn update(random: &mut Random) -> UpdateSpec {
    UpdateSpec {
        parallelism: [1, 1, 1, 2, 3, 0][random.range(0, 5) as usize],
        delay_ms: [0, 0, 3_000][random.range(0, 2) as usize],
        failure_action: FailureAction::ALL[random.range(0, 2) as usize],
        monitor_ms: [500, 5_000][random.range(0, 1) as usize],
        max_failure_permille: [0, 0, 300][random.range(0, 2) as usize],
        order: UpdateOrder::ALL[random.range(0, 1) as usize],
    }
}

/// Changes a line or two of one service's part of the file; the service's name, and what was changed.
pub fn edit(file: &mut StackSpec, version: u64, random: &mut Random) -> String {
    let name = SERVICES[random.range(0, SERVICES.len() as u64 - 1) as usize];
    let renamed = other_name(name);
    let name = if file.services.contains_key(&renamed) { &renamed } else { name };
    let has_volumes = !file.volumes.is_empty() || file.services.values().any(|spec| !spec.engine.mounts.is_empty());
    let Some(spec) = file.services.get_mut(name) else {
        file.services.insert(name.to_owned(), service(name, random));
        return format!("{name}: added");
    };
    let mut set = |key: &str, value: &str| spec.environment.insert(key.to_owned(), value.to_owned());
    let what = match random.range(0, 17) {
        0..=5 => {
            set("VERSION", &version.to_string());
            spec.environment.remove("FAULT");
            format!("version {version}")
        }
        6..=8 => {
            let fault = FAULTS[random.range(0, 2) as usize];
            set("VERSION", &version.to_string());
            set("FAULT", fault);
            format!("version {version}, which {fault}")
        }
        // A global service has other volumes than a replicated one.
        9 | 10 if has_volumes && spec.mode == ServiceMode::Global => "unchanged".into(),
        10 if has_volumes => "unchanged".into(),
        9 => {
            spec.mode = replicas(random);
            format!("{:?}", spec.mode)
        }
        10 => {
            spec.mode = ServiceMode::Global;
            "global".into()
        }
        11 => {
            spec.resources = resources(random);
            format!("{:?}", spec.resources)
        }
        12 => {
            spec.constraints = constraints(random);
            format!("{:?}", spec.constraints)
        }
        13 => {
            spec.max_replicas_per_node = random.range(0, 2) as u32;
            format!("max_replicas_per_node {}", spec.max_replicas_per_node)
        }
        14 => {
            spec.update = update(random);
            format!("{:?}", spec.update)
        }
        15 => {
            spec.healthcheck = Some(HealthCommand::new(vec![MISTYPED.into()]));
            "a mistyped health command".into()
        }
        16 | 17 if !spec.ports.is_empty() => {
            spec.ports.iter_mut().for_each(|port| port.target += 1);
            "another target port".into()
        }
        _ => {
            spec.healthcheck = spec.healthcheck.is_none().then(|| HealthCommand::new(vec!["check".into()]));
            format!("health command {}", spec.healthcheck.is_some())
        }
    };
    format!("{name}: {what}")
}

fn constraints(random: &mut Random) -> Vec<Constraint> {
    let zone = ["a", "b"][random.range(0, 1) as usize];
    let one = Constraint { key: "node.labels.zone".into(), equal: one_in(random, 2), value: zone.into() };
    if one_in(random, 3) { Vec::new() } else { vec![one] }
}

/// Every program of the file works, and no scheduled job is due for weeks.
pub fn mend(file: &mut StackSpec, version: u64) {
    for spec in file.services.values_mut().filter(|spec| spec.environment.contains_key("FAULT")) {
        spec.environment = BTreeMap::from([("VERSION".to_owned(), version.to_string())]);
    }
    for spec in file.services.values_mut() {
        spec.healthcheck.take_if(|command| command.argv == [MISTYPED]);
    }
    for schedule in file.services.values_mut().filter_map(|spec| spec.schedule.as_mut()) {
        schedule.cron = "0 0 1 1 *".into();
    }
}

//! Adds the settings of a seed's [`Focus`] to its stack. `coverage` checks that none is left out.

use remuda_api::access::Role;
use remuda_api::blob::{BlobFile, BlobSpec, Content};
use remuda_api::dns::Link;
use remuda_api::engine::Mount;
use remuda_api::health::{HealthCheck, Strategy};
use remuda_api::login::identity::ServiceIdentity;
use remuda_api::placement::{Affinity, Beside, SERVICE_LABEL};
use remuda_api::scaling::{Autoscale, Overlap, Schedule};
use remuda_api::spec::{
    AttachmentSpec, BalancerRule, BalancerSpec, DependsOn, DockerSocket, EndpointMode, ExternalSpec, HttpRoute,
    NetworkMode, NetworkSpec, PortSpec, ProxyRule, ProxySpec, PublishMode, RestartPolicy, RuntimeKind, ServiceMode,
    ServiceSpec, StackSpec, VolumeSpec,
};
use remuda_api::traffic::{Balance, CanaryStep};
use remuda_api::update::{UpdateOrder, UpgradeStrategy};

use super::focus::Focus;
use super::wish::{self, STACK, one_in};
use crate::random::Random;

/// Every stack starts with this service.
pub const PRIMARY: &str = "api";
pub const SIDEKICK: &str = "log";
pub const JOB: &str = "job";
/// The command of a program that exits when its work is done.
pub const WORK: &str = "work";
/// In the name of a volume of which each host has its own.
pub const PER_HOST: &str = "host-";
/// In the name of a volume that all replicas of a service mount.
pub const COMMON: &str = "common-";

pub fn extend(file: &mut StackSpec, focus: Focus, random: &mut Random) {
    let names: Vec<String> = file.services.keys().cloned().collect();
    for name in &names {
        let mut spec = file.services[name].clone();
        let is_chosen = |has: bool, random: &mut Random| has && (name == PRIMARY || one_in(random, 3));
        if is_chosen(focus.has_traffic, random) {
            traffic(&mut spec, random);
        }
        if is_chosen(focus.has_scaling, random) {
            scaling(&mut spec, random);
        }
        if is_chosen(focus.has_volumes, random) {
            let is_global = spec.mode == ServiceMode::Global;
            volume(file, (name, &mut spec), is_global, random);
        }
        for _ in 0..if focus.has_options { 3 } else { 0 } {
            container_option(&mut spec, random);
            stack_option(file, (name, &mut spec), random);
        }
        if spec.traffic.eject && spec.network_mode == NetworkMode::Managed && spec.endpoint_mode != EndpointMode::List {
            spec.traffic.balance = Balance::Adaptive;
        }
        file.services.insert(name.clone(), spec);
    }
    if focus.has_sidekicks {
        add_sidekick(file, focus, random);
    }
    if focus.has_jobs {
        add_job(file, focus, random);
    }
    if focus.has_ingress {
        add_routes(file, random);
    } else if focus.has_options && one_in(random, 3) {
        add_containerless(file, random);
    }
}

fn add_routes(file: &mut StackSpec, random: &mut Random) {
    let route = HttpRoute { hosts: vec!["www.example".into()], port: Some(80), tls: Some(true), ..Default::default() };
    file.services.get_mut(PRIMARY).into_iter().for_each(|spec| spec.http = vec![route.clone()]);
    if one_in(random, 2) {
        let rule = ProxyRule { source_port: 80, target_port: 80, service: PRIMARY.into(), ..Default::default() };
        let proxy = Some(Box::new(ProxySpec { rules: vec![rule], ..Default::default() }));
        let balancer = Some(BalancerSpec { rules: Vec::new() });
        file.services.insert("front".into(), ServiceSpec { balancer, proxy, ..ServiceSpec::default() });
    }
}

fn traffic(spec: &mut ServiceSpec, random: &mut Random) {
    spec.network_mode = NetworkMode::Managed;
    spec.traffic.eject = one_in(random, 2);
    spec.traffic.skip_rollout_analysis = one_in(random, 10);
    if !one_in(random, 3) && spec.on_partition.is_default() {
        let weights = random.pick(&[&[10][..], &[30], &[20, 50]]);
        let step = |weight: &u32| CanaryStep { weight: *weight, pause_ms: random.range(2, 12) * 1_000 };
        spec.traffic.canary = weights.iter().map(step).collect();
        spec.mode = ServiceMode::Replicated { replicas: Some(random.range(2, 4) as u32) };
    }
}

fn scaling(spec: &mut ServiceSpec, random: &mut Random) {
    if spec.mode == ServiceMode::Global {
        spec.mode = ServiceMode::default();
    }
    spec.network_mode = NetworkMode::Managed;
    spec.ports.retain(|port| port.mode != PublishMode::Host);
    let range = Autoscale {
        max: 4,
        stabilization_ms: 8_000,
        up_stabilization_ms: random.range(0, 2_000),
        ..Default::default()
    };
    let autoscale = match random.range(0, 5) {
        0 => Some(Autoscale { cpu_percent: Some(50), ..range }),
        1 => Some(Autoscale { connections: Some(2), ..range }),
        2 => Some(Autoscale { requests: Some(2), ..range }),
        3 => Some(Autoscale { increment: Some(1), ..range }),
        _ => None,
    };
    spec.idle_ms = (autoscale.is_none() || one_in(random, 3)).then(|| random.range(1, 8) * 1_000);
    spec.autoscale = autoscale.map(Box::new);
}

fn use_image(spec: &mut ServiceSpec) {
    spec.image = Some("localhost/app".into());
}

fn volume(file: &mut StackSpec, (name, spec): (&str, &mut ServiceSpec), is_global: bool, random: &mut Random) {
    let plain = VolumeSpec::default();
    let (key, declared) = match random.range(0, 9) {
        _ if is_global => (format!("{PER_HOST}{name}"), plain),
        0..=3 => (format!("{COMMON}{name}"), plain),
        4 => (format!("{COMMON}{name}"), VolumeSpec { driver: Some("network".into()), ..plain }),
        5..=6 => (format!("each-{name}"), VolumeSpec { per_container: true, ..plain }),
        7 => {
            spec.templates = true;
            (format!("slot-{name}"), VolumeSpec { name: Some(format!("slot-{name}-{{{{.Task.Slot}}}}")), ..plain })
        }
        _ => (String::new(), plain),
    };
    if key.starts_with(COMMON) && spec.traffic.canary.is_empty() && !one_in(random, 4) {
        spec.mode = ServiceMode::Replicated { replicas: Some(1) };
        (spec.update.order, spec.rollback.order) = (UpdateOrder::StopFirst, UpdateOrder::StopFirst);
    }
    if !key.is_empty() {
        file.volumes.insert(key.clone(), declared);
    } else if one_in(random, 2) {
        let source = format!("/srv/{name}");
        spec.engine.mounts.push(Mount { kind: "bind".into(), source, target: "/srv".into(), ..Mount::default() });
    }
    use_image(spec);
    spec.engine.mounts.push(Mount { kind: "volume".into(), source: key, target: "/data".into(), ..Mount::default() });
}

/// One setting that refers to nothing else in the stack.
fn container_option(spec: &mut ServiceSpec, random: &mut Random) {
    let is_managed = spec.network_mode == NetworkMode::Managed;
    match random.range(0, 13) {
        0..=1 if is_managed => {
            let strategy = random.pick(&[Strategy::Recreate, Strategy::RecreateOnQuorum { quorum: 1 }, Strategy::None]);
            let (initializing_timeout_ms, reinitializing_timeout_ms) = (10_000, 10_000);
            let check = HealthCheck { port: 80, strategy, ..HealthCheck::default() };
            spec.health_check = Some(HealthCheck { initializing_timeout_ms, reinitializing_timeout_ms, ..check });
        }
        2 => spec.placement.spread = vec!["node.labels.zone".into()],
        3 => {
            let to = Beside::ContainerLabel { label: SERVICE_LABEL.into(), value: format!("{STACK}/{PRIMARY}") };
            spec.placement.affinities = vec![Affinity { to, equal: one_in(random, 2), soft: true }];
        }
        4 => {
            use_image(spec);
            (spec.runtime, spec.image_platforms) = (Some(RuntimeKind::Docker), vec!["linux/amd64".into()]);
        }
        5 => spec.start_on_create = false,
        6 => {
            let start_first = spec.on_partition.is_default() && one_in(random, 2);
            spec.upgrade_strategy =
                Some(UpgradeStrategy { batch_size: Some(2), interval_ms: Some(1_000), start_first });
        }
        7 => (spec.templates, spec.hostname) = (true, Some("n{{.Task.Slot}}".into())),
        8 => spec.identity = Some(ServiceIdentity { role: Role::ReadOnly, stacks: [].into() }),
        9 if is_managed => spec.policy.ingress = Some(Vec::new()),
        10 if is_managed => (spec.endpoint_mode, spec.weight) = (EndpointMode::Vip, 3),
        11 if spec.docker_socket.is_none() => {
            let (source, target) = (DockerSocket::PATH.to_owned(), DockerSocket::PATH.to_owned());
            use_image(spec);
            spec.docker_socket = Some(DockerSocket::ReadOnly);
            spec.engine.mounts.push(Mount { kind: "bind".into(), source, target, ..Mount::default() });
        }
        12 => spec.restart = RestartPolicy::OnFailure,
        _ => spec.may_overlap = spec.mode == ServiceMode::Global && is_managed && spec.ports.is_empty(),
    }
}

/// One setting that refers to another part of the stack.
fn stack_option(file: &mut StackSpec, (name, spec): (&str, &mut ServiceSpec), random: &mut Random) {
    let mounted =
        |kind: &str| vec![BlobFile { source: kind.into(), target: format!("/{kind}"), ..BlobFile::default() }];
    let declared = BlobSpec { content: Some(Content(b"1".to_vec())), ..BlobSpec::default() };
    match random.range(0, 7) {
        0 => {
            file.secrets.insert("secret".into(), declared);
            spec.secrets = mounted("secret");
        }
        1 => {
            file.configs.insert("config".into(), declared);
            spec.configs = mounted("config");
        }
        2..=3 if name != PRIMARY => {
            spec.depends_on
                .insert(PRIMARY.into(), random.pick(&[DependsOn::ServiceStarted, DependsOn::ServiceHealthy]));
        }
        4 if name != PRIMARY => spec.links = vec![link("backend")],
        5 if spec.network_mode == NetworkMode::Managed => {
            file.networks.insert("back".into(), NetworkSpec::default());
            spec.networks.insert("back".into(), AttachmentSpec::default());
        }
        _ => {}
    }
}

fn link(name: &str) -> Link {
    Link { name: name.into(), stack: String::new(), service: PRIMARY.into() }
}

fn program(command: &str, random: &mut Random) -> ServiceSpec {
    ServiceSpec {
        command: Some(vec![command.into()]),
        environment: [("VERSION".to_owned(), "1".to_owned())].into(),
        drain_timeout_ms: 1_000,
        update: wish::update(random),
        ..ServiceSpec::default()
    }
}

pub fn add_sidekick(file: &mut StackSpec, focus: Focus, random: &mut Random) {
    let Some(primary) = file.services.get_mut(PRIMARY) else { return };
    primary.sidekicks = vec![SIDEKICK.into()];
    let mut spec = program(SIDEKICK, random);
    if primary.network_mode == NetworkMode::Managed && one_in(random, 4) {
        spec.network_mode = NetworkMode::Shared;
    }
    if one_in(random, 4) {
        spec.depends_on.insert(PRIMARY.into(), DependsOn::ServiceStarted);
    }
    let is_global = primary.mode == ServiceMode::Global;
    // The volumes of a primary and of a sidekick that was added later can be on different hosts.
    if focus.has_volumes && one_in(random, 3) {
        volume(file, (SIDEKICK, &mut spec), is_global, random);
    }
    file.services.insert(SIDEKICK.into(), spec);
}

/// A job, a scheduled job or a one-shot service.
fn add_job(file: &mut StackSpec, focus: Focus, random: &mut Random) {
    let mut spec = program(WORK, random);
    spec.job = !one_in(random, 6);
    spec.restart = random.pick(&[RestartPolicy::OnFailure, RestartPolicy::Never]);
    spec.mode = match random.range(0, 3) as u32 {
        0 => ServiceMode::Global,
        replicas => ServiceMode::Replicated { replicas: Some(replicas) },
    };
    let is_global = spec.mode == ServiceMode::Global;
    if spec.job && one_in(random, 2) {
        let overlaps = [Overlap::Skip, Overlap::Queue, Overlap::Replace, Overlap::Allow];
        let overlap = random.pick(&overlaps[..if is_global { 3 } else { 4 }]);
        let cron = format!("@every {}s", random.pick(&[10, 30]));
        spec.schedule = Some(Box::new(Schedule { cron, overlap, history: 3, ..Schedule::default() }));
        spec.restart_limits.max_attempts = one_in(random, 2).then_some(2);
    } else if let Some(web) = file.services.get_mut("web") {
        web.depends_on.insert(JOB.into(), DependsOn::ServiceCompletedSuccessfully);
    }
    if focus.has_volumes && one_in(random, 3) {
        volume(file, (JOB, &mut spec), is_global, random);
    }
    file.services.insert(JOB.into(), spec);
}

fn add_containerless(file: &mut StackSpec, random: &mut Random) {
    let mut spec = ServiceSpec::default();
    if one_in(random, 2) {
        let rule = BalancerRule { source_port: 80, target_port: 80, service: PRIMARY.into(), ..Default::default() };
        spec.balancer = Some(BalancerSpec { rules: vec![rule] });
        spec.ports = vec![PortSpec { target: 80, published: one_in(random, 4).then_some(7_000), ..Default::default() }];
    } else {
        spec.external = Some(ExternalSpec { services: vec![link("")], ..ExternalSpec::default() });
    }
    file.services.insert("front".into(), spec);
}

//! What to change so that a container that fits nowhere has a place: on one host, as little as possible.

use remuda_api::placement::{Affinity, Beside, Constraint};
use remuda_api::resource::HostState;
use remuda_api::spec::RuntimeKind;
use remuda_api::units;

use crate::{Candidate, REQUIRE_ANY, Wish, rule};

/// One thing to do, and how much it asks of who does it.
struct Step {
    effort: Effort,
    words: String,
}

/// From a word typed to a machine bought.
#[derive(Clone, Copy)]
enum Effort {
    Label = 1,
    Order = 2,
    Room = 5,
    Service = 6,
    Other = 8,
}

/// The smallest change that would place it, in steps an operator can take. Empty = some host fits, or none that is
/// there ever would and a new one does not help either: its data is elsewhere, or it belongs to a host that is gone.
pub fn cure(wish: &Wish, hosts: &[Candidate]) -> Vec<String> {
    let is_asked = |host: &&Candidate| {
        let is_data_there = wish.data.as_ref().is_none_or(|data| data.node_id == host.node_id);
        is_data_there && (wish.pinned_node == 0 || wish.pinned_node == host.node_id)
    };
    let open = hosts.iter().filter(is_asked).filter_map(|host| Some((host, steps(wish, host)?)));
    let effort = |steps: &[Step]| steps.iter().map(|step| step.effort as u32).sum::<u32>();
    let least = open.min_by_key(|(host, steps)| (effort(steps), missing_permille(wish, host), host.name.as_str()));
    match least {
        Some((_, steps)) => steps.into_iter().map(|step| step.words).collect(),
        None if wish.data.is_some() || wish.pinned_node != 0 => Vec::new(),
        None => vec![another_host(wish)],
    }
}

/// All that is to do on this host; None = nothing would help.
fn steps(wish: &Wish, host: &Candidate) -> Option<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    let mut add = |effort, words| steps.push(Step { effort, words });
    let name = &host.name;
    match host.state {
        HostState::Ready => {}
        HostState::Joining | HostState::Suspect => add(Effort::Order, format!("wait for {name} to become ready")),
        HostState::ControlLost | HostState::Dead => add(Effort::Other, format!("bring {name} back online")),
    }
    if host.availability != remuda_api::resource::Availability::Active {
        add(Effort::Order, format!("activate {name}: `remuda host activate {name}`"));
    }
    let is_unsaid = host.runtimes.is_empty() && wish.runtime == RuntimeKind::Process;
    if !is_unsaid && !host.runtimes.iter().any(|known| known == wish.runtime.name()) {
        add(Effort::Other, format!("start a container engine on {name}"));
    }
    if !rule::runs_platform(host, wish.platforms) {
        return None;
    }
    if host.has_tunnel_fault && wish.pinned_node == 0 && wish.data.is_none() {
        add(Effort::Other, format!("repair the tunnel to {name}: `remuda doctor --host {name}` shows the cause"));
    }
    if host.is_disk_full && wish.pinned_node == 0 && wish.data.is_none() {
        add(Effort::Other, format!("free disk space on {name}: `remuda status` names the disk"));
    }
    if (wish.is_image_pushed && !host.receives_images)
        || (wish.needs_docker_api && !host.serves_docker_api)
        || (wish.needs_pre_start && !host.runs_pre_start)
    {
        add(Effort::Other, format!("upgrade Remuda on {name}"));
    }
    for constraint in wish.constraints.iter().filter(|constraint| !rule::meets(wish, host, constraint)) {
        let (effort, words) = labelled(&rule::effective(wish, constraint), name)?;
        add(effort, words);
    }
    if !rule::is_let_in(wish.labels, host) {
        let required = host.labels.get(REQUIRE_ANY).map_or("", String::as_str);
        add(Effort::Service, format!("give the service one of the labels that {name} requires: {required}"));
    }
    for rule in wish.rules.iter().filter(|rule| !rule.affinity.soft && !rule.holds(host)) {
        let (effort, words) = beside(rule.affinity, name);
        add(effort, words);
    }
    if host.leftovers.contains(wish.name) {
        add(Effort::Order, format!("wait until {name} has stopped its old copy of this container"));
    }
    let here = host.count_of(wish.service_id);
    if wish.max_per_host != 0 && here >= wish.max_per_host {
        add(Effort::Service, format!("raise max_replicas_per_node to {}, or add a host", here.saturating_add(1)));
    }
    for port in &wish.claim.host_ports {
        if let Some(holder) = host.holder(port) {
            add(Effort::Room, format!("free port {port} on {name}, which {holder} is using"));
        }
    }
    steps.extend(room(wish, host)?);
    Some(steps)
}

/// None = it would not fit into the empty host.
fn room(wish: &Wish, host: &Candidate) -> Option<Vec<Step>> {
    let claim = wish.claim;
    if claim.cpu_milli > host.cpu_milli || claim.memory_bytes > host.memory_bytes {
        return None;
    }
    let cpu = claim.cpu_milli.saturating_sub(host.free_cpu_milli());
    let memory = claim.memory_bytes.saturating_sub(host.free_memory_bytes());
    let free = |amount, what: String| {
        let words = format!("free {what} on {}", host.name);
        (amount > 0).then_some(Step { effort: Effort::Room, words })
    };
    Some([free(cpu, units::cpu(cpu)), free(memory, units::bytes_rounded_up(memory))].into_iter().flatten().collect())
}

/// None = a host cannot become that.
fn labelled(constraint: &Constraint, host: &str) -> Option<(Effort, String)> {
    let (value, equal) = (&constraint.value, constraint.equal);
    if let Some(label) = constraint.key.strip_prefix("node.labels.") {
        return Some((Effort::Label, label_host(label, value, equal, host)));
    }
    let label = constraint.key.strip_prefix("engine.labels.")?;
    let word = if equal { "add" } else { "remove" };
    let from = if equal { "to" } else { "from" };
    Some((Effort::Other, format!("{word} label {label}={value} {from} the container engine of {host}")))
}

fn label_host(label: &str, value: &str, equal: bool, host: &str) -> String {
    match equal {
        true => format!("add label {label}={value} to a host: `remuda host label {host} {label}={value}`"),
        false => format!("remove label {label} from a host: `remuda host label {host} {label}-`"),
    }
}

fn beside(rule: &Affinity, host: &str) -> (Effort, String) {
    let what = match &rule.to {
        Beside::HostLabel { label, value } => return (Effort::Label, label_host(label, value, rule.equal, host)),
        Beside::ContainerLabel { label, value } => format!("a container labelled {label}={value}"),
        Beside::Container { name } => name.clone(),
    };
    match rule.equal {
        true => (Effort::Service, format!("run {what} on {host}")),
        false => (Effort::Service, format!("move {what} off {host}")),
    }
}

/// How much of the host would have to be freed.
fn missing_permille(wish: &Wish, host: &Candidate) -> u64 {
    let share =
        |needs: u64, free: u64, all: u64| needs.saturating_sub(free).saturating_mul(1000).checked_div(all).unwrap_or(0);
    let cpu = share(wish.claim.cpu_milli, host.free_cpu_milli(), host.cpu_milli);
    cpu.max(share(wish.claim.memory_bytes, host.free_memory_bytes(), host.memory_bytes))
}

/// `add a host with 8 cpu, 64 GiB of memory, node.labels.zone==b`.
fn another_host(wish: &Wish) -> String {
    let claim = wish.claim;
    let mut needs: Vec<String> = Vec::new();
    needs.extend((claim.cpu_milli > 0).then(|| units::cpu(claim.cpu_milli)));
    needs
        .extend((claim.memory_bytes > 0).then(|| format!("{} of memory", units::bytes_rounded_up(claim.memory_bytes))));
    needs.extend(wish.constraints.iter().map(|constraint| rule::effective(wish, constraint).to_string()));
    needs.extend((!wish.platforms.is_empty()).then(|| format!("platform {}", wish.platforms.join(" or "))));
    match needs.is_empty() {
        true => "add a host".to_owned(),
        false => format!("add a host with {}", needs.join(", ")),
    }
}

//! `io.rancher.…` labels: what they ask for is done, or said not to be.

use remuda_api::selector::Selector;
use remuda_api::spec::{RestartPolicy, RuntimeKind, ServiceMode, ServiceSpec};
use remuda_api::traffic::Balance;

use super::affinity;
use super::image::{self, Kind};
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::value::Value;
use crate::scheduling::sidekicks;
use crate::stack::identity;

const PREFIX: &str = "io.rancher.";
const CREATE_AGENT: &str = "io.rancher.container.create_agent";
const OF_CONTAINERS: &str = "io.rancher.container.";
/// Whom a service leads to by their labels: services, or containers, which here all have the labels of theirs.
const SELECTORS: [&str; 2] = ["io.rancher.service.selector.link", "io.rancher.service.selector.container"];

/// Acts on the labels of the service whose Compose keys are `whole`; they stay labels of its containers.
pub(crate) fn read(whole: &Field, service: &mut ServiceSpec, context: &mut Context) {
    let name = whole.key().to_owned();
    for value in service.labels.values_mut().filter(|value| value.contains("${")) {
        *value = value.replace("${stack_name}", context.stack).replace("${service_name}", &name);
    }
    if !service.labels.keys().any(|label| label.starts_with(PREFIX)) {
        return;
    }
    for labels in whole.members().iter().filter(|entry| entry.key() == "labels") {
        // Both forms, and what is wrong with them, have been read: here only the places count.
        for entry in labels.members() {
            act(entry.key(), &entry, (&name, service), context);
        }
        if let Value::List(_) = labels.node.value {
            for item in labels.items("", &mut context.report) {
                if let Value::Text { text, .. } = &item.node.value {
                    act(text.split('=').next().unwrap_or(text), &item, (&name, service), context);
                }
            }
        }
    }
}

/// It has such a label, right or wrong.
pub(super) fn has_selector(service: &ServiceSpec) -> bool {
    SELECTORS.iter().any(|label| service.labels.contains_key(*label))
}

/// Whom a service without containers leads to, by a label of its own; what is wrong with that has been reported.
pub(super) fn selector(service: &ServiceSpec) -> Option<Selector> {
    SELECTORS.iter().find_map(|label| service.labels.get(*label)?.parse().ok())
}

fn creates_agent(service: &ServiceSpec) -> bool {
    service.labels.get(CREATE_AGENT).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn act(label: &str, field: &Field, (name, service): (&str, &mut ServiceSpec), context: &mut Context) {
    let Some(value) = service.labels.get(label).filter(|_| label.starts_with(PREFIX)).cloned() else {
        return;
    };
    let is_true = value.eq_ignore_ascii_case("true");
    let has_containers = service.image.as_deref().is_none_or(|image| image::kind(image) == Kind::Containers);
    match label {
        "io.rancher.scheduler.global" if is_true => service.mode = ServiceMode::Global,
        "io.rancher.container.start_once" if is_true && has_containers => {
            (service.job, service.restart) = (true, RestartPolicy::Never);
        }
        "io.rancher.container.pull_image" if value == "always" => {
            if service.engine.pull.is_empty() && service.runtime != Some(RuntimeKind::Process) {
                service.engine.pull = "always".to_owned();
            }
        }
        CREATE_AGENT if is_true && has_containers => identity::read_label(field, service, &mut context.report),
        "io.rancher.container.agent.role" if creates_agent(service) => {}
        // That is what a container without `hostname` is called.
        "io.rancher.container.hostname_override" if value == "container_name" => service.hostname = None,
        "io.rancher.lb_service.target" if service.traffic.balance == Balance::Default => match value.as_str() {
            "only-local" => service.traffic.balance = Balance::Local,
            "prefer-local" => service.traffic.balance = Balance::PreferLocal,
            "any" => {}
            _ => field.problem(
                format!("{}: expected `any`, `only-local` or `prefer-local`", shown(&value)),
                &mut context.report,
            ),
        },
        _ if SELECTORS.contains(&label) && !has_containers => {
            if let Err(error) = value.parse::<Selector>() {
                field.problem(format!("selector {} {error}", shown(&value)), &mut context.report);
            }
        }
        _ => {
            if label == "io.rancher.sidekicks" {
                for sidekick in value.split(',').map(str::trim).filter(|sidekick| !sidekick.is_empty()) {
                    sidekicks::note(sidekick, name, field.place(), context);
                }
            }
            if let Some(rule) = label.strip_prefix(affinity::PREFIX) {
                affinity::read(rule, &value, field, (name, service), context);
            } else if let Some(meaning) =
                meaning(label, &value).filter(|_| has_containers || !label.starts_with(OF_CONTAINERS))
            {
                let message = format!("label `{label}` is ignored: {meaning}");
                context.report.notice(field.key_place(), message);
            }
        }
    }
}

/// What not acting on `label` means; None = nothing, or it is not Rancher's to act on.
fn meaning(label: &str, value: &str) -> Option<&'static str> {
    let is_true = value.eq_ignore_ascii_case("true");
    Some(match label {
        "io.rancher.container.hostname_override" => {
            "only the value `container_name` is supported, so the host name is `hostname:` or else the container name"
        }
        "io.rancher.container.requested_ip" => {
            "the container will not get this address (`retain_ip: true` keeps the address that Remuda assigns)"
        }
        "io.rancher.container.dns" if !is_true => "containers on the overlay network always use Remuda's DNS server",

        "io.rancher.container.agent.role" => "the container receives no API key",
        "io.rancher.service.selector.link" => {
            "no links are created (use the service name, or SERVICE.STACK for a service in another stack)"
        }
        "io.rancher.service.selector.container" => {
            "the selected containers do not join this service (use a service with the image `rancher/none` as a name \
             for them)"
        }
        _ if label.starts_with("io.rancher.loadbalancer.") => {
            "load balancer labels from before Rancher 1.2 create no rules (use `lb_config:` with `port_rules:`)"
        }
        _ if label.starts_with("io.rancher.scheduler.") && !matches!(label, "io.rancher.scheduler.global") => {
            "this rule does not affect scheduling"
        }
        _ => return None,
    })
}

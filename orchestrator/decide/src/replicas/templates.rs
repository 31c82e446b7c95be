//! The values that Swarm templates such as `{{.Task.Slot}}` expand to.

use std::borrow::Cow;

use remuda_api::spec::ServiceSpec;
use remuda_api::template::{self, Context};
use sha2::{Digest, Sha256};

use crate::state::{Container, Service, State};

/// Length of a task id, as in Swarm.
const TASK_ID_LEN_BYTES: usize = 25;

/// Expands the templates of one container.
pub struct Expander<'a> {
    context: Context<'a>,
    task_id: String,
}

impl<'a> Expander<'a> {
    /// Returns `None` if `spec`, the container's own revision, uses no templates.
    pub fn of(state: &'a State, service: &'a Service, spec: &'a ServiceSpec, container: &Container) -> Option<Self> {
        if !spec.templates {
            return None;
        }
        let node = state.nodes.get(&container.node_id);
        let context = Context {
            node_id: container.node_id,
            hostname: node.map_or("", |node| node.name.as_str()),
            architecture: node.map_or("", |node| node.facts.arch.as_str()),
            ..context(service, spec, container.replica())
        };
        let Container { name, created_ms, node_id, endpoint_id, .. } = container;
        let identity = format!("{name} {created_ms} {node_id} {endpoint_id} {}", container.program());
        let mut task_id = hex::encode(Sha256::digest(identity));
        task_id.truncate(TASK_ID_LEN_BYTES);
        Some(Expander { context, task_id })
    }

    pub fn expand(&self, text: &mut String) {
        if let Cow::Owned(expanded) = template::expand(text, &Context { task_id: &self.task_id, ..self.context }) {
            *text = expanded;
        }
    }

    /// Expands the value of `KEY=value`.
    pub fn expand_value(&self, pair: &mut String) {
        if let Some(at) = pair.find('=') {
            let mut value = pair.split_off(at + 1);
            self.expand(&mut value);
            pair.push_str(&value);
        }
    }
}

/// The container's `{{.Task.Name}}`, which resolves in DNS. Empty if it uses no templates and so cannot know the name.
pub fn task_name(state: &State, container: &Container) -> String {
    let expanded = || {
        let service = state.services.get(&container.service_id)?;
        let expander = Expander::of(state, service, service.spec_as_of(container.spec_revision), container)?;
        let mut name = "{{.Task.Name}}".to_owned();
        expander.expand(&mut name);
        Some(name)
    };
    expanded().unwrap_or_default()
}

/// What a volume's name depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Service,
    Replica,
    /// It is known only once a container has a host, so the volume cannot decide the host.
    Container,
}

pub fn scope(service: &Service, name: &str) -> Scope {
    if !service.spec.templates || !template::is_template(name) {
        return Scope::Service;
    }
    let first = context(service, &service.spec, 1);
    let differs = |other: Context| template::expand(name, &other) != template::expand(name, &first);
    if differs(Context { node_id: 1, hostname: "host", architecture: "arch", task_id: "task", ..first }) {
        Scope::Container
    } else if differs(Context { replica: 2, ..first }) {
        Scope::Replica
    } else {
        Scope::Service
    }
}

/// The name of a volume of replica `number`. It stays a template if it depends on the container, or on a replica and
/// `number` is 0.
pub fn volume_name(service: &Service, name: String, number: u32) -> String {
    match scope(service, &name) {
        Scope::Container => name,
        Scope::Replica if number == 0 => name,
        _ if !service.spec.templates => name,
        _ => template::expand(&name, &context(service, &service.spec, number)).into_owned(),
    }
}

fn context<'a>(service: &'a Service, spec: &'a ServiceSpec, replica: u32) -> Context<'a> {
    Context {
        stack: &service.stack,
        service: &service.name,
        service_id: service.id,
        spec,
        node_id: 0,
        hostname: "",
        architecture: "",
        task_id: "",
        replica,
    }
}

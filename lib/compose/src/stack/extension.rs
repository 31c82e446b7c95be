//! `x-remuda`: what Compose has no key for.

use remuda_api::engine::TIME_LIMIT_MS;
use remuda_api::scaling::IDLE_MS;
use remuda_api::spec::{DockerSocket, RuntimeKind, ServiceSpec};

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::quantity;
use crate::document::report::Report;
use crate::health::health_check;
use crate::network::{dns, traffic};
use crate::scheduling::{partition, sidekicks};
use crate::storage::shipping;
use crate::{keys, plain, rancher};

const RUNTIMES: &[(&str, RuntimeKind)] = &[("process", RuntimeKind::Process), ("docker", RuntimeKind::Docker)];
const SOCKETS: &[(&str, DockerSocket)] = &[("read-only", DockerSocket::ReadOnly), ("engine", DockerSocket::Engine)];

/// Reads everything under `x-remuda` of service `name`.
pub(crate) fn read(field: &Field, name: &str, service: &mut ServiceSpec, context: &mut Context) {
    for entry in keys::acted(field, &keys::X_REMUDA, &mut context.report) {
        match entry.key() {
            "runtime" => service.runtime = entry.choice(RUNTIMES, &mut context.report),
            "docker_socket" => service.docker_socket = entry.choice(SOCKETS, &mut context.report),
            "dns" => {
                for entry in keys::acted(&entry, &keys::SERVICE_DNS, &mut context.report) {
                    plain::read("x-remuda.dns.", &entry, service, context);
                }
            }
            "policy" => service.policy = crate::network::policy::read(&entry, context),
            "http" => service.http = crate::network::http::read(&entry, &mut context.report),
            "identity" => service.identity = Some(super::identity::read(&entry, &mut context.report)),
            "idle" => service.idle_ms = quantity::duration_ms(&entry, IDLE_MS, &mut context.report),
            "time_limit" => service.time_limit_ms = quantity::duration_ms(&entry, TIME_LIMIT_MS, &mut context.report),
            "autoscale" => crate::scheduling::scaling::read_autoscale(&entry, service, &mut context.report),
            "schedule" => service.schedule = crate::scheduling::schedule::read(&entry, &mut context.report),
            "sidekicks" => sidekicks::read(&entry, name, context),
            "ship_mounts" => shipping::read(&entry, name, context),
            "templates" => {
                let choice = entry.boolean(&mut context.report);
                context.references.templates.extend(choice.map(|choice| (name.to_owned(), choice)));
            }
            "on_partition" => service.on_partition = partition::read(&entry, &mut context.report),
            _ => rancher::service::read_key(&entry, service, context),
        }
    }
}

/// What must hold between `x-remuda` and the service's other keys, once all are read.
pub(crate) fn check(field: &Field, service: &ServiceSpec, report: &mut Report) {
    for entry in field.members() {
        health_check::check(&entry, service, report);
        traffic::check(&entry, service, report);
        dns::check(&entry, service, report);
        crate::network::policy::check(&entry, service, report);
        partition::check(&entry, service, report);
    }
}

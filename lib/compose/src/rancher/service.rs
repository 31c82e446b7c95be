//! A service's own keys in Rancher's words, from `rancher-compose.yml` or `x-remuda`: [`read`], [`read_key`].

use remuda_api::spec::{REPLICAS_MAX, ServiceMode, ServiceSpec};
use remuda_api::update::UpgradeStrategy;

use super::image::{self, Kind};
use super::{balancer, external, metadata, refusal};
use crate::container::engine::host_name::read_hostname;
use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::limits::CPU_MAX_MILLI;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::health::health_check;
use crate::keys::rancher as keys;
use crate::plain;

/// Longest pause between two batches of an upgrade, milliseconds: a day.
const UPGRADE_INTERVAL_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// Reads what the Rancher file says about `service`; where `x-remuda` of the Compose file says the same, this wins.
pub(crate) fn read(overlay: &Field, compose: &Field, service: &mut ServiceSpec, context: &mut Context) {
    let extension = compose.node.get("x-remuda");
    for entry in overlay.members().iter().filter(|entry| keys::SERVICE.find(entry.key()).is_some()) {
        if extension.is_some_and(|extension| extension.get(entry.key()).is_some()) {
            let message = format!("this value overrides {} under `x-remuda` in the Compose file", shown(entry.key()));
            context.report.notice(entry.key_place(), message);
        }
        read_key(entry, service, context);
        health_check::check(entry, service, &mut context.report);
    }
}

/// Reads one key of [`keys::SERVICE`].
pub(crate) fn read_key(entry: &Field, service: &mut ServiceSpec, context: &mut Context) {
    let report = &mut context.report;
    match entry.key() {
        "scale" => read_scale(entry, service, report),
        "scale_policy" => crate::scheduling::scaling::read_scale_policy(entry, service, report),
        "health_check" => service.health_check = health_check::read(entry, report),
        "lb_config" => balancer::read(entry, service, context),
        "certs" | "default_cert" => balancer::read_certificates(entry, service, report),
        "external_ips" => external::read_addresses(entry, service, report),
        "hostname" if entry.node.is_blank() => {}
        "hostname" if is_external(service) => external::read_hostname(entry, service, report),
        "hostname" => service.hostname = read_hostname(entry, report),
        "metadata" => service.metadata = metadata::read(entry, report),
        "upgrade_strategy" => service.upgrade_strategy = Some(read_upgrade(entry, report)),
        "milli_cpu_reservation" => {
            let milli = entry.number("a whole number of millicores", 0..=CPU_MAX_MILLI, report);
            service.resources.reserve_cpu_milli = milli.unwrap_or(0);
        }
        _ if plain::read("x-remuda.", entry, service, context) => {}
        _ => _ = refusal::tell(entry, &mut context.report),
    }
}

fn is_external(service: &ServiceSpec) -> bool {
    service.image.as_deref().is_some_and(|image| image::kind(image) == Kind::External)
}

fn read_scale(entry: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let Some(count) = entry.integer(0..=u64::from(REPLICAS_MAX), report) else {
        return;
    };
    if service.mode != ServiceMode::Global {
        service.mode = ServiceMode::Replicated { replicas: u32::try_from(count).ok() };
    } else if count > 1 {
        let message = "this replica count is ignored: a global service runs one container on every host".to_owned();
        report.notice(entry.key_place(), message);
    }
}

fn read_upgrade(field: &Field, report: &mut Report) -> UpgradeStrategy {
    let mut strategy = UpgradeStrategy::default();
    for entry in crate::keys::acted(field, &keys::UPGRADE_STRATEGY, report) {
        match entry.key() {
            "batch_size" => {
                strategy.batch_size = entry.bounded("a number of containers per batch", 1..=REPLICAS_MAX, report)
            }
            "interval_millis" => {
                let what = "a whole number of milliseconds";
                strategy.interval_ms = entry.number(what, 0..=UPGRADE_INTERVAL_MAX_MS, report);
            }
            _ => strategy.start_first = entry.boolean(report).unwrap_or(false),
        }
    }
    strategy
}

//! Automatic scaling as the API shows it.

use remuda_api::moment::rfc3339_seconds;
use remuda_api::scaling::{RunState, Scaling, ScalingDetails};

use crate::jobs::cron::Calendar;
use crate::scaling::Controller;
use crate::state::Service;

/// `None` for a service with a fixed replica count.
pub fn summary(service: &Service) -> Option<Box<Scaling>> {
    let (spec, cron) = (&service.spec, service.scaling.cron.as_ref());
    if spec.idle_ms.is_none() && spec.autoscale.is_none() && spec.schedule.is_none() {
        return None;
    }
    Some(Box::new(Scaling {
        is_asleep: service.is_asleep(),
        min: spec.autoscale.as_ref().map(|autoscale| autoscale.min),
        max: spec.autoscale.as_ref().map(|autoscale| autoscale.max),
        schedule: spec.schedule.as_ref().map(|schedule| schedule.cron.clone()),
        time_zone: spec.schedule.as_ref().map(|schedule| schedule.time_zone.clone()),
        next_run: cron.and_then(|cron| cron.next_ms).map(rfc3339_seconds),
        last_run: cron.and_then(|cron| cron.runs.iter().rfind(|run| run.started.is_some())).cloned(),
    }))
}

/// Why a service that is not stopped has no containers.
pub fn reason(service: &Service) -> Option<String> {
    if service.is_asleep() {
        return Some("sleeping: the next connection starts it".to_owned());
    }
    let cron = service.scaling.cron.as_ref().filter(|cron| cron.active.is_empty())?;
    let last = cron.runs.iter().rfind(|run| run.started.is_some()).filter(|run| run.state == RunState::Failed);
    let failure = last.map(|run| format!("run {} failed ({}); ", run.number, run.reason)).unwrap_or_default();
    Some(format!("{failure}{}", next_run(service)?))
}

fn next_run(service: &Service) -> Option<String> {
    let schedule = service.spec.schedule.as_deref()?;
    Some(match service.scaling.cron.as_ref().and_then(|cron| cron.next_ms) {
        Some(next_ms) => format!("the next run is at {}", rfc3339_seconds(next_ms)),
        None => match Calendar::of(schedule) {
            Err((field, message)) => format!("no run is planned: `{field}` {message}"),
            Ok(_) => "no run is planned, because the job is stopped or scaled to 0".to_owned(),
        },
    })
}

pub fn details(service: &Service, controller: &Controller) -> ScalingDetails {
    let mut status = controller.status(service.id);
    if service.is_asleep() {
        status = Vec::from_iter(reason(service));
    }
    if let Some((schedule, next)) = service.spec.schedule.as_ref().zip(next_run(service)) {
        let overlap = schedule.overlap.name();
        status.push(format!("schedule `{}` ({}, overlap: {overlap}): {next}", schedule.cron, schedule.time_zone));
    }
    let runs = service.scaling.cron.as_ref().map(|cron| cron.runs.clone()).unwrap_or_default();
    ScalingDetails { status, decisions: service.scaling.decisions.clone(), runs }
}

//! `x-remuda.schedule`, and the labels of swarm-cronjob and of Rancher's container-crontab.
//!
//! The server validates the expression and the time zone, because it has the time zone database.

use remuda_api::scaling::{CATCH_UP_MS, HISTORY_RUNS, Overlap, Schedule};
use remuda_api::spec::{REPLICAS_MAX, RestartPolicy, ServiceMode, ServiceSpec};

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::quantity;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;

pub(crate) const CRON: &str = "a cron expression such as `\"30 3 * * *\"`";
const OVERLAPS: &[(&str, Overlap)] =
    &[("skip", Overlap::Skip), ("queue", Overlap::Queue), ("replace", Overlap::Replace), ("allow", Overlap::Allow)];

/// Reads an expression, or a map with one under `cron`.
pub(crate) fn read(field: &Field, report: &mut Report) -> Option<Box<Schedule>> {
    if !matches!(field.node.value, Value::Map(_)) {
        return field.line(CRON, report).map(|text| Box::new(of_expression(text)));
    }
    let entries = keys::acted(field, &keys::SCHEDULE, report);
    let Some(cron) = entries.iter().find(|entry| entry.key() == "cron") else {
        field.problem_at_key(format!("needs `cron`, {CRON}"), report);
        return None;
    };
    let mut schedule = of_expression(cron.line(CRON, report)?);
    for entry in &entries {
        match entry.key() {
            "time_zone" => {
                let zone = entry.line("a time zone such as `Europe/Berlin`", report);
                zone.unwrap_or_default().clone_into(&mut schedule.time_zone);
            }
            "overlap" => schedule.overlap = entry.choice(OVERLAPS, report).unwrap_or_default(),
            "catch_up" => schedule.catch_up_ms = quantity::duration_ms(entry, CATCH_UP_MS, report).unwrap_or(0),
            "history" => {
                let range = u64::from(*HISTORY_RUNS.start())..=u64::from(*HISTORY_RUNS.end());
                schedule.history = entry.integer(range, report).map_or(1, |count| count as u32);
            }
            _ => {}
        }
    }
    Some(Box::new(schedule))
}

/// An expression can start with `CRON_TZ=ZONE` or `TZ=ZONE`.
pub(crate) fn of_expression(text: &str) -> Schedule {
    let text = text.trim().trim_matches('"');
    let zoned = ["CRON_TZ=", "TZ="].into_iter().find_map(|prefix| text.strip_prefix(prefix)?.split_once(' '));
    match zoned {
        Some((zone, cron)) => Schedule { cron: cron.trim().into(), time_zone: zone.into(), ..Schedule::default() },
        None => Schedule { cron: text.into(), ..Schedule::default() },
    }
}

/// Once everything else is read: takes a schedule from labels, and makes a scheduled service a job.
pub(crate) fn complete(field: &Field, service: &mut ServiceSpec, context: &mut Context) {
    let has_restart = !context.references.without_restart.contains(field.key());
    if service.schedule.is_none() && service.has_containers() {
        let keeps_running = has_restart && service.restart == RestartPolicy::Always;
        let message = match swarm_cronjob(service).or_else(|| container_crontab(service, keeps_running)) {
            None => return,
            Some(Err(why)) => format!("the schedule in the labels is not used: {why}"),
            Some(Ok(schedule)) => {
                let zone = schedule.time_zone.clone();
                service.schedule = Some(Box::new(schedule));
                format!(
                    "Remuda runs the schedule in the labels itself, in time zone {zone}: remove the scheduler's own \
                     service, and use `x-remuda.schedule` for another time zone"
                )
            }
        };
        context.report.notice(field.key_place(), message);
    }
    if service.schedule.is_none() {
        return;
    }
    service.job = true;
    if !has_restart {
        service.restart = RestartPolicy::Never;
    } else if service.restart == RestartPolicy::Always {
        service.restart = RestartPolicy::OnFailure;
        let message = "a scheduled job cannot restart after it succeeds, so it is restarted only on failure";
        context.report.notice(field.key_place(), message.to_owned());
    }
}

/// Such a service is deployed with no replicas, and a label has the number for each run.
fn swarm_cronjob(service: &mut ServiceSpec) -> Option<Result<Schedule, &'static str>> {
    let label = |name: &str| service.service_labels.get(&format!("swarm.cronjob.{name}")).map(|value| value.trim());
    let is_true = |name: &str| label(name).is_some_and(|value| value.eq_ignore_ascii_case("true") || value == "1");
    let cron = label("schedule").filter(|_| is_true("enable"))?;
    let overlap = if is_true("skip-running") { Overlap::Skip } else { Overlap::Replace };
    let schedule = Schedule { overlap, ..of_expression(cron) };
    let replicas = label("replicas").map_or(Some(1), |count| count.parse::<u32>().ok());
    let Some(replicas) = replicas.filter(|count| (1..=REPLICAS_MAX).contains(count)) else {
        return Some(Err("`swarm.cronjob.replicas` is not a positive number"));
    };
    if service.mode != ServiceMode::Global {
        service.mode = ServiceMode::Replicated { replicas: Some(replicas) };
    }
    Some(Ok(schedule))
}

fn container_crontab(service: &ServiceSpec, keeps_running: bool) -> Option<Result<Schedule, &'static str>> {
    let schedule = of_expression(service.labels.get("cron.schedule")?);
    Some(match () {
        () if service.labels.get("cron.action").is_some_and(|action| action != "start") => {
            Err("only `cron.action: start` is supported")
        }
        () if keeps_running => Err("the service restarts always, so there is nothing to start"),
        // Tools that read this label disagree on whether five fields begin with the second or the minute.
        () if schedule.cron.split_whitespace().count() == 5 => {
            Err("write six fields, starting with the second, or use `x-remuda.schedule`")
        }
        () => Ok(schedule),
    })
}

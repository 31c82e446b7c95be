//! `deploy.update_config` and `deploy.rollback_config`: how containers give way to those of another spec.

use remuda_api::spec::REPLICAS_MAX;
use remuda_api::update::{DELAY_MAX_MS, FailureAction, UpdateOrder, UpdateSpec};

use crate::document::field::Field;
use crate::document::quantity;
use crate::document::report::Report;
use crate::keys;

const ORDERS: &[(&str, UpdateOrder)] =
    &[("stop-first", UpdateOrder::StopFirst), ("start-first", UpdateOrder::StartFirst)];
const ACTIONS: &[(&str, FailureAction)] =
    &[("pause", FailureAction::Pause), ("continue", FailureAction::Continue), ("rollback", FailureAction::Rollback)];

pub(crate) fn read(field: &Field, report: &mut Report) -> UpdateSpec {
    let mut update = UpdateSpec::default();
    for entry in keys::acted(field, &keys::UPDATE, report) {
        match entry.key() {
            "parallelism" => {
                let count =
                    entry.number("a number of containers per batch (0 = all)", 0..=u64::from(REPLICAS_MAX), report);
                update.parallelism = count.and_then(|count| count.try_into().ok()).unwrap_or(update.parallelism);
            }
            "delay" => update.delay_ms = quantity::duration_ms(&entry, 0..=DELAY_MAX_MS, report).unwrap_or_default(),
            "monitor" => {
                let monitor_ms = quantity::duration_ms(&entry, 0..=DELAY_MAX_MS, report);
                update.monitor_ms = monitor_ms.unwrap_or(update.monitor_ms);
            }
            "failure_action" => update.failure_action = read_action(&entry, field.key() == "rollback_config", report),
            "order" => update.order = entry.choice(ORDERS, report).unwrap_or_default(),
            _ => update.max_failure_permille = read_ratio(&entry, report).unwrap_or_default(),
        }
    }
    update
}

/// A rollback that fails has nothing to go back to, so it pauses as in Swarm.
fn read_action(field: &Field, is_rollback: bool, report: &mut Report) -> FailureAction {
    let action = field.choice(ACTIONS, report).unwrap_or_default();
    if is_rollback && action == FailureAction::Rollback {
        report.notice(field.place(), "a rollback cannot be rolled back, so this is treated as `pause`".to_owned());
        return FailureAction::Pause;
    }
    action
}

/// A share from 0 to 1, in thousandths.
fn read_ratio(field: &Field, report: &mut Report) -> Option<u32> {
    let expected = "a fraction from 0 to 1, such as `0.25`";
    let share: Option<f64> = field.text(expected, report)?.trim().parse().ok();
    match share.filter(|share| (0.0..=1.0).contains(share)) {
        Some(share) => Some((share * 1_000.0).round() as u32),
        None => {
            field.expected(expected, report);
            None
        }
    }
}

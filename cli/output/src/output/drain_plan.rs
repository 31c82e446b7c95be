//! The plan of a drain, as a table for `--plan` and as the summary before a drain starts.

use remuda_api::link::RETIRED_VOLUME_DAYS;
use remuda_api::resource::{DrainAction, DrainPlan, DrainedContainer};

use crate::common::failure::Failure;
use crate::common::quantity::memory_words;
use crate::output::confirm::{Impact, listed};
use crate::output::listing::{Format, Row, json, or_dash, out, outln, print, word};

impl Row for DrainedContainer {
    const COLUMNS: &'static [&'static str] = &["CONTAINER", "ACTION", "TO", "REASON"];
    const WIDE: &'static [&'static str] = &["DATA LEFT BEHIND"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let reason = self.reason.clone().unwrap_or_default();
        vec![self.name.clone(), word(&self.action), or_dash(&self.to), reason, self.data_left_behind.join(", ")]
    }
}

/// Prints the plan on standard output.
pub fn show(plan: &DrainPlan, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return out(&json(plan)?);
    }
    match plan.containers.is_empty() {
        true => outln!("{} has no containers to move", plan.host)?,
        false => print(&plan.containers, format)?,
    }
    if !plan.volumes.is_empty() {
        out("\n")?;
        print(&plan.volumes, format)?;
    }
    losses(plan).iter().try_for_each(|line| outln!("{line}"))
}

/// The summary that precedes a drain.
pub fn impact(plan: &DrainPlan) -> Impact {
    let group = |(action, title): (DrainAction, &str)| {
        let chosen = plan.containers.iter().filter(|container| container.action == action);
        let name = |container: &DrainedContainer| match &container.to {
            Some(host) => format!("{} to {host}", container.name),
            None => container.name.clone(),
        };
        let names: Vec<String> = chosen.map(name).collect();
        (!names.is_empty()).then(|| format!("{title} {}", listed(&names)))
    };
    let groups = [
        (DrainAction::Move, "will move"),
        (DrainAction::Wait, "will stop and leave pending"),
        (DrainAction::Stop, "will stop"),
    ];
    let moves = plan.volumes.iter().map(|planned| {
        let names = listed(&planned.volumes);
        let size = planned.size_bytes.map(|bytes| format!(" ({})", memory_words(bytes))).unwrap_or_default();
        match &planned.to {
            Some(host) => format!("will move the data of {names}{size} to {host}"),
            None => format!("cannot move the data of {names}: {}", planned.reason.as_deref().unwrap_or_default()),
        }
    });
    let losses = losses(plan);
    let is_destructive = !losses.is_empty();
    Impact { is_destructive, lines: groups.into_iter().filter_map(group).chain(moves).chain(losses).collect() }
}

/// One line for each kind of outage or data loss.
fn losses(plan: &DrainPlan) -> Vec<String> {
    let with_data = plan.containers.iter().filter(|container| !container.data_left_behind.is_empty());
    let data: Vec<String> =
        with_data.map(|container| format!("{} ({})", container.name, container.data_left_behind.join(", "))).collect();
    let kinds = [
        (format!("down until {} is active again", plan.host), &plan.down),
        ("down until the replacement has started".to_owned(), &plan.interrupted),
        ("data that the replacement will not have".to_owned(), &data),
    ];
    let present = kinds.into_iter().filter(|(_, names)| !names.is_empty());
    let kept =
        format!("that data stays on {}; anonymous volumes can be pruned after {RETIRED_VOLUME_DAYS} days", plan.host);
    present
        .map(|(title, names)| format!("{title}: {}", names.join(", ")))
        .chain((!data.is_empty()).then_some(kept))
        .collect()
}

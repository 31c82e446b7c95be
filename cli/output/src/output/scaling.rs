//! Scaling decisions, scheduled jobs and their runs.

use remuda_api::moment::unix_ns;
use remuda_api::resource::Service;
use remuda_api::scaling::{JobRun, Scaling, ScalingDecision, ScalingDetails};
use remuda_api::units;
use serde::Serialize;

use crate::common::failure::Failure;
use crate::output::listing::{Format, Row, or_dash, out, plain, print};

/// `remuda why` shows this many runs. `remuda cron history` shows all.
const RECENT_RUNS: usize = 5;

/// A line of `remuda cron ls`.
#[derive(Serialize)]
pub struct ScheduledJob {
    stack: String,
    name: String,
    #[serde(flatten)]
    scaling: Scaling,
}

impl ScheduledJob {
    pub fn of(service: Service) -> Option<ScheduledJob> {
        let scaling = *service.scaling.filter(|scaling| scaling.schedule.is_some())?;
        Some(ScheduledJob { stack: service.stack, name: service.name, scaling })
    }
}

impl Row for ScheduledJob {
    const COLUMNS: &'static [&'static str] = &["NAME", "SCHEDULE", "TIME ZONE", "NEXT RUN", "LAST RUN", "RESULT"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let Scaling { schedule, time_zone, next_run, last_run, .. } = &self.scaling;
        let (time, result) = last_run.as_ref().map(|run| (&run.scheduled, run.state.name())).unzip();
        let name = format!("{}/{}", self.stack, self.name);
        vec![name, or_dash(schedule), or_dash(time_zone), or_dash(next_run), or_dash(&time), or_dash(&result)]
    }
}

impl Row for JobRun {
    const COLUMNS: &'static [&'static str] = &["RUN", "SCHEDULED", "STATE", "DURATION", "REASON"];
    const WIDE: &'static [&'static str] = &["STARTED", "FINISHED"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let [started, finished] = [&self.started, &self.finished].map(|time| unix_ns(time.as_deref()?));
        let tenths = started.zip(finished).map(|(started, finished)| finished.saturating_sub(started) / 100_000_000);
        vec![
            self.number.to_string(),
            self.scheduled.clone(),
            self.state.name().to_owned(),
            or_dash(&tenths.map(|tenths| units::duration_ms(tenths * 100))),
            plain(&self.reason),
            or_dash(&self.started),
            or_dash(&self.finished),
        ]
    }
}

impl Row for ScalingDecision {
    const COLUMNS: &'static [&'static str] = &["TIME", "REPLICAS", "REASON"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![self.time.clone(), format!("{} -> {}", self.from, self.to), plain(&self.reason)]
    }
}

/// Prints the section of `remuda why` about the replica count. Reasons are never cut off.
pub fn explain(details: &ScalingDetails) -> Result<(), Failure> {
    if !details.status.is_empty() {
        out(&format!("\n{}\n", details.status.iter().map(|line| plain(line)).collect::<Vec<_>>().join("\n")))?;
    }
    if !details.decisions.is_empty() {
        out("\n")?;
        print(&details.decisions, Format::Wide)?;
    }
    if !details.runs.is_empty() {
        out("\n")?;
        print(&details.runs[details.runs.len().saturating_sub(RECENT_RUNS)..], Format::Table)?;
    }
    Ok(())
}

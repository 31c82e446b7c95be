//! The table at the top of a benchmark's page, with its most important results.
//!
//! The page chooses the rows. Each has a label, and a comment that names a ratio or a measurement of the report:
//! `| Label <!-- name --> | median | range | samples |`.

use super::report::{Report, ends, median, number};
use anyhow::{Context, Result};

/// The label and the result's name, if this line is a row of the summary.
fn parse(line: &str) -> Option<(&str, &str)> {
    let (label, rest) = line.strip_prefix("| ")?.split_once(" <!-- ")?;
    Some((label, rest.split_once(" --> |")?.0))
}

/// The names of the results in the summary of `page`.
pub fn names(page: &str) -> Vec<&str> {
    page.lines().filter_map(parse).map(|(_, name)| name).collect()
}

/// Returns `page` with the values of `report` in its summary.
pub fn refresh(page: &str, report: &Report) -> Result<String> {
    let refreshed = |line| {
        let Some((label, name)) = parse(line) else { return Ok(format!("{line}\n")) };
        let cells =
            cells(report, name).with_context(|| format!("the summary names `{name}`, which was not measured"))?;
        Ok(format!("| {label} <!-- {name} --> | {cells} |\n"))
    };
    page.lines().map(refreshed).collect()
}

fn cells(report: &Report, name: &str) -> Option<String> {
    let ratios = report.ratios.iter().map(|ratio| (&ratio.name, &ratio.samples, ""));
    let series = report.series.iter().map(|series| (&series.name, &series.samples, series.unit.as_str()));
    let (_, samples, unit) = ratios.chain(series).find(|(known, ..)| *known == name)?;
    let (low, high) = ends(samples);
    let range = if samples.len() > 1 { format!("{} to {}", number(low), number(high)) } else { String::new() };
    let middle = format!("{} {unit}", number(median(samples)));
    Some(format!("{} | {range} | {}", middle.trim_end(), samples.len()))
}

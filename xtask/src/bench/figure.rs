//! Figures that tests and examples print for benches.

use super::report::Report;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Begins a line with a figure (`tests/src/figure.rs`): name, value, unit, apart by tabs.
const MARK: &str = "remuda-figure:";

/// Name, value and unit of a line that holds a figure.
pub fn figure(line: &str) -> Option<(String, f64, &'static str)> {
    let (name, rest) = line.strip_prefix(MARK)?.trim_start().split_once('\t')?;
    let (value, unit) = rest.split_once('\t').unwrap_or((rest, ""));
    let unit = ["s", "ms", "ns", "MB", "%"].into_iter().find(|known| *known == unit.trim()).unwrap_or("");
    Some((name.to_owned(), value.trim().parse().ok()?, unit))
}

/// Runs the tests of a suite that match `filter`, and adds their figures.
pub fn collect(report: &mut Report, mut command: Command, filter: &str) -> Result<()> {
    command.args(["--include-ignored", filter]).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot start cargo")?;
    let stderr = child.stderr.take().context("cargo's output is not piped")?;
    let mut has_figures = false;
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        println!("{line}");
        if let Some((name, value, unit)) = figure(&line) {
            report.sample(&name, unit, value);
            has_figures = true;
        }
    }
    ensure!(child.wait()?.success(), "the tests failed, so the results are not valid; see the output above");
    ensure!(has_figures, "no test that matches {filter} printed a figure");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_figures_is_an_error() {
        let error = collect(&mut Report::new("policy"), Command::new("true"), "renamed::").unwrap_err();
        assert_eq!(error.to_string(), "no test that matches renamed:: printed a figure");
    }

    #[test]
    fn figures_are_read_from_among_other_lines() {
        assert_eq!(figure("remuda-figure: link\t1.25\ts"), Some(("link".into(), 1.25, "s")));
        assert_eq!(figure("remuda-figure: failed\t0\t"), Some(("failed".into(), 0.0, "")));
        assert_eq!(figure("test cut::host ... ok"), None);
    }
}

//! Publishes a report: the summary and the "Results" section of `docs/benchmarks/NAME.md`, and the chart `NAME.svg`.
//!
//! The other sections of a page (method, caveats) are written by hand and left unchanged.

use super::report::{Report, Series, ends, median, number};
use super::summary;
use crate::cargo;
use anyhow::{Context, Result};
use std::fmt::Write as _;
use std::fs;

/// The generated section runs from this heading to the end of the page.
const RESULTS: &str = "\n## Results\n";

/// Writes both, and says where.
pub fn write(report: &Report) -> Result<()> {
    let file = |extension: &str| cargo::at(&format!("docs/benchmarks/{}.{extension}", report.name));
    let page = fs::read_to_string(file("md")).with_context(|| format!("reading {}", file("md").display()))?;
    let page = with_results(&page, report).with_context(|| {
        format!("correct {}, and run `cargo xtask bench --pages-only {}`", file("md").display(), report.name)
    })?;
    for (path, text) in [(file("md"), page), (file("svg"), picture(report))] {
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        println!("{}", path.display());
    }
    Ok(())
}

/// Refreshes the summary of `page`, and replaces its results section or appends one.
fn with_results(page: &str, report: &Report) -> Result<String> {
    let prose = page.split_once(RESULTS).map_or(page, |(prose, _)| prose);
    Ok(format!("{}{RESULTS}\n{}", summary::refresh(prose, report)?, tables(report, &summary::names(prose))))
}

/// The tables of the results that are not in the summary.
fn tables(report: &Report, in_summary: &[&str]) -> String {
    let series: Vec<_> = report.series.iter().filter(|series| !in_summary.contains(&series.name.as_str())).collect();
    let ratios: Vec<_> = report.ratios.iter().filter(|ratio| !in_summary.contains(&ratio.name.as_str())).collect();
    let mut page = format!(
        "<!-- `cargo xtask bench {name}` replaces everything below the heading. -->\n\n\
         Measured with `cargo xtask bench {name}`{commit} on {machine}.\n\n\
         ![Chart of the measurements]({name}.svg)\n",
        name = report.name,
        commit = report.commit.as_ref().map_or_else(String::new, |id| format!(" at commit {id}")),
        machine = report.machine
    );
    if !series.is_empty() {
        page += "\n| Measurement | Median | Unit | Min | Max | Samples |\n|---|--:|---|--:|--:|--:|\n";
    }
    for series in series {
        let (low, high) = ends(&series.samples);
        let [middle, low, high] = [median(&series.samples), low, high].map(number);
        let samples = series.samples.len().to_string();
        line(&mut page, &[series.name.clone(), middle, series.unit.clone(), low, high, samples]);
    }
    if !ratios.is_empty() {
        page += "\n| Ratio, computed per round | Median | Min | Max |\n|---|--:|--:|--:|\n";
    }
    for ratio in ratios {
        let [middle, low, high] = [ratio.median, ratio.spread[0], ratio.spread[1]].map(|value| format!("{value:.3}"));
        line(&mut page, &[ratio.name.clone(), middle, low, high]);
    }
    page
}

fn line(page: &mut String, cells: &[String]) {
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

/// Widths and heights in pixels.
const LETTER: usize = 7;
const BARS: usize = 360;
const VALUES: usize = 120;
const ROW: usize = 22;
const HEAD: usize = 34;

/// Series of one unit share a scale and stand together, in the order they were measured in.
fn picture(report: &Report) -> String {
    let mut units: Vec<&str> = Vec::new();
    report.series.iter().filter(|series| !series.samples.is_empty()).for_each(|series| {
        if !units.contains(&series.unit.as_str()) {
            units.push(&series.unit);
        }
    });
    let names = 24 + LETTER * report.series.iter().map(|series| series.name.len()).max().unwrap_or_default();
    let width = names + BARS + VALUES;
    let mut y = HEAD;
    let mut body = String::new();
    for unit in units {
        let group: Vec<&Series> = report.series.iter().filter(|s| s.unit == unit && !s.samples.is_empty()).collect();
        let most = group.iter().map(|series| ends(&series.samples).1).fold(f64::MIN_POSITIVE, f64::max);
        let _ = writeln!(body, r#"<text x="8" y="{}" class="unit">{}</text>"#, y + 14, escaped(unit));
        y += ROW;
        for series in group {
            body += &bar(series, names, y, most);
            y += ROW;
        }
        y += ROW / 2;
    }
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{y}" viewBox="0 0 {width} {y}" role="img">
<title>bench {name}: median, minimum and maximum</title>
<style>text {{ font: 12px sans-serif; fill: #333 }} .head {{ font-weight: bold; font-size: 14px }} .unit {{ fill: #777 }} .peer {{ fill: #b5bcc4 }} .ours {{ fill: #b8652a }} .span {{ stroke: #333; stroke-width: 1 }}</style>
<rect width="{width}" height="{y}" fill="#fff"/>
<text x="8" y="20" class="head">bench {name}: median, minimum and maximum</text>
{body}</svg>
"##,
        name = escaped(&report.name)
    )
}

/// `names`: where they end, and bars begin.
fn bar(series: &Series, names: usize, y: usize, most: f64) -> String {
    let middle = median(&series.samples);
    let (low, high) = ends(&series.samples);
    let x = |value: f64| names as f64 + (value / most).clamp(0.0, 1.0) * BARS as f64;
    let is_ours = series.name.to_lowercase().contains("remuda");
    let class = if is_ours { "ours" } else { "peer" };
    format!(
        "<text x=\"16\" y=\"{base}\">{name}</text>\n<rect x=\"{names}\" y=\"{top}\" width=\"{width:.1}\" height=\"14\" class=\"{class}\"/>\n\
         <line x1=\"{low:.1}\" x2=\"{high:.1}\" y1=\"{line}\" y2=\"{line}\" class=\"span\"/>\n\
         <text x=\"{right}\" y=\"{base}\">{value}</text>\n",
        base = y + 14,
        name = escaped(&series.name),
        top = y + 3,
        width = x(middle) - names as f64,
        low = x(low),
        high = x(high),
        line = y + 10,
        right = names + BARS + 12,
        value = number(middle)
    )
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let mut report = Report::new("t");
        for (ours, peer) in [(10.0, 5.0), (12.0, 5.0)] {
            report.sample("remuda <VIP>", "Gb/s", ours);
            report.sample("peer", "Gb/s", peer);
        }
        report.ratio("VIP / peer", "remuda <VIP>", "peer");
        report
    }

    #[test]
    fn a_page_has_a_row_per_series_and_per_ratio() {
        let page = tables(&report(), &[]);
        assert!(page.contains("| remuda <VIP> | 11.0 | Gb/s | 10.0 | 12.0 | 2 |\n"), "{page}");
        assert!(page.contains("| peer | 5.00 | Gb/s | 5.00 | 5.00 | 2 |\n"), "{page}");
        assert!(page.contains("| VIP / peer | 2.200 | 2.000 | 2.400 |\n"), "{page}");
    }

    #[test]
    fn new_results_replace_the_old_ones_and_keep_the_prose() {
        let prose = "# Title\n\n## Method\n\nText.\n";
        let page = with_results(&format!("{prose}\n## Results\n\n| old | 1 |\n"), &report()).unwrap();
        assert!(page.starts_with(prose) && page.contains("| peer |") && !page.contains("| old |"), "{page}");
        assert_eq!(with_results(prose, &report()).unwrap(), page);
    }

    #[test]
    fn a_result_in_the_summary_is_refreshed_and_appears_once() {
        let old = "| Speed <!-- VIP / peer --> | 9 | 9 to 9 | 9 |\n| Ours <!-- remuda <VIP> --> |\n";
        let new = "| Speed <!-- VIP / peer --> | 2.20 | 2.00 to 2.40 | 2 |\n\
                   | Ours <!-- remuda <VIP> --> | 11.0 Gb/s | 10.0 to 12.0 | 2 |\n";
        let page = with_results(old, &report()).unwrap();
        let rest = page.strip_prefix(new).expect(&page);
        assert!(rest.contains("| peer |") && !rest.contains("VIP") && !rest.contains("Ratio"), "{page}");

        let saved: Report = serde_json::from_str(&serde_json::to_string(&report()).unwrap()).unwrap();
        assert_eq!(with_results(&page, &saved).unwrap(), page);
    }

    #[test]
    fn a_summary_cannot_keep_a_result_that_was_not_measured() {
        let error = with_results("| Speed <!-- renamed --> | 9 | | 1 |\n", &report()).unwrap_err();
        assert!(error.to_string().contains("`renamed`"), "{error}");
    }

    #[test]
    fn every_benchmark_has_a_page_with_a_results_section() {
        for (name, _) in crate::bench::ALL {
            let page = fs::read_to_string(cargo::at(&format!("docs/benchmarks/{name}.md"))).expect(name);
            assert!(page.contains(RESULTS), "{name}");
        }
    }

    #[test]
    fn a_picture_has_a_bar_per_series_and_ours_stands_out() {
        let svg = picture(&report());
        assert_eq!(svg.matches("height=\"14\" class=").count(), 2);
        assert!(svg.contains("remuda &lt;VIP&gt;") && svg.contains("class=\"ours\""), "{svg}");
    }
}

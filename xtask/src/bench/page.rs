//! A bench's result for people: `docs/benchmarks/NAME.md` (tables) and `NAME.svg` (one bar per series).

use super::report::{Report, Series, median};
use crate::cargo;
use anyhow::{Context, Result};
use std::fmt::Write as _;
use std::fs;

/// Writes both, and says where.
pub fn write(report: &Report) -> Result<()> {
    let dir = cargo::at("docs/benchmarks");
    fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
    for (extension, text) in [("md", tables(report)), ("svg", picture(report))] {
        let path = dir.join(format!("{}.{extension}", report.name));
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        println!("{}", path.display());
    }
    Ok(())
}

fn tables(report: &Report) -> String {
    let mut page = format!(
        "# bench {name}\n\nWritten by `cargo xtask bench {name}` on {machine}. Absolute figures hold for that machine; \
         ratios were taken round by round in one run.\n\n![{name}]({name}.svg)\n\n| measured | median | unit | lowest | \
         highest | rounds | promised | |\n|---|---|---|---|---|---|---|---|\n",
        name = report.name,
        machine = report.machine
    );
    for series in &report.series {
        let (low, high) = ends(series);
        let middle = median(&series.samples);
        line(
            &mut page,
            &[
                series.name.clone(),
                number(middle),
                series.unit.to_owned(),
                number(low),
                number(high),
                series.samples.len().to_string(),
                series.most.map_or_else(String::new, |most| format!("<= {most}")),
                series.most.map_or("", |most| verdict(middle <= most)).to_owned(),
            ],
        );
    }
    if !report.ratios.is_empty() {
        page += "\n| ratio | median of rounds | lowest | highest | promised | |\n|---|---|---|---|---|---|\n";
    }
    for ratio in &report.ratios {
        let [low, high] = ratio.spread.map(|end| format!("{end:.3}"));
        let promised = ratio.floor.map_or_else(String::new, |floor| format!(">= {floor}"));
        let verdict = ratio.floor.map_or("", |floor| verdict(ratio.median >= floor));
        let median = format!("{:.3}", ratio.median);
        line(&mut page, &[ratio.name.clone(), median, low, high, promised, verdict.to_owned()]);
    }
    page
}

fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "not met" }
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
        if !units.contains(&series.unit) {
            units.push(series.unit);
        }
    });
    let names = 24 + LETTER * report.series.iter().map(|series| series.name.len()).max().unwrap_or_default();
    let width = names + BARS + VALUES;
    let mut y = HEAD;
    let mut body = String::new();
    for unit in units {
        let group: Vec<&Series> = report.series.iter().filter(|s| s.unit == unit && !s.samples.is_empty()).collect();
        let most = group.iter().map(|series| ends(series).1).fold(f64::MIN_POSITIVE, f64::max);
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
<title>bench {name}: medians, with the lowest and highest round</title>
<style>text {{ font: 12px sans-serif; fill: #333 }} .head {{ font-weight: bold; font-size: 14px }} .unit {{ fill: #777 }} .peer {{ fill: #b5bcc4 }} .ours {{ fill: #b8652a }} .span {{ stroke: #333; stroke-width: 1 }}</style>
<rect width="{width}" height="{y}" fill="#fff"/>
<text x="8" y="20" class="head">bench {name}: medians, with the lowest and highest round</text>
{body}</svg>
"##,
        name = escaped(&report.name)
    )
}

/// `names`: where they end, and bars begin.
fn bar(series: &Series, names: usize, y: usize, most: f64) -> String {
    let middle = median(&series.samples);
    let (low, high) = ends(series);
    let x = |value: f64| names as f64 + (value / most).clamp(0.0, 1.0) * BARS as f64;
    let is_ours = ["remuda", "ours", "our "].iter().any(|word| series.name.to_lowercase().contains(word));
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

fn ends(series: &Series) -> (f64, f64) {
    series.samples.iter().fold((f64::MAX, f64::MIN), |(low, high), s| (low.min(*s), high.max(*s)))
}

/// Three digits that count.
fn number(value: f64) -> String {
    match value.abs() {
        v if v >= 100.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        v if v >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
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
        report.ratio("VIP : peer", "remuda <VIP>", "peer", Some(3.0));
        report.promise("peer", 6.0);
        report
    }

    #[test]
    fn a_page_has_a_row_per_series_and_says_which_promise_was_not_met() {
        let page = tables(&report());
        assert!(page.contains("| remuda <VIP> | 11.0 | Gb/s | 10.0 | 12.0 | 2 |  |  |"), "{page}");
        assert!(page.contains("| peer | 5.00 | Gb/s | 5.00 | 5.00 | 2 | <= 6 | met |"), "{page}");
        assert!(page.contains("| VIP : peer | 2.200 | 2.000 | 2.400 | >= 3 | not met |"), "{page}");
    }

    #[test]
    fn a_picture_has_a_bar_per_series_and_ours_stands_out() {
        let svg = picture(&report());
        assert_eq!(svg.matches("height=\"14\" class=").count(), 2);
        assert!(svg.contains("remuda &lt;VIP&gt;") && svg.contains("class=\"ours\""), "{svg}");
    }
}

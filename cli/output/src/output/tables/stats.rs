//! The table rows of `remuda stats`.

use remuda_api::stats::UsageRow;
use serde::Serialize;

use crate::output::listing::Row;

#[derive(Serialize)]
pub struct OfContainer<'a>(pub &'a UsageRow);
#[derive(Serialize)]
pub struct OfService<'a>(pub &'a UsageRow);
#[derive(Serialize)]
pub struct OfHost<'a>(pub &'a UsageRow);

const WIDE: &[&str] = &["CPU LIMIT", "SAMPLED"];

impl Row for OfContainer<'_> {
    const COLUMNS: &'static [&'static str] =
        &["NAME", "HOST", "CPU %", "MEM USAGE / LIMIT", "MEM %", "NET RX/S", "NET TX/S", "OOM KILLS"];
    const WIDE: &'static [&'static str] = WIDE;
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        cells(self.0, self.0.host.clone().unwrap_or_default(), 1.0)
    }
}

impl Row for OfService<'_> {
    const COLUMNS: &'static [&'static str] =
        &["SERVICE", "CONTAINERS", "CPU %", "MEM USAGE / LIMIT", "MEM %", "NET RX/S", "NET TX/S", "OOM KILLS"];
    const WIDE: &'static [&'static str] = WIDE;
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        cells(self.0, self.0.containers.to_string(), 1.0)
    }
}

impl Row for OfHost<'_> {
    const COLUMNS: &'static [&'static str] =
        &["HOST", "CONTAINERS", "CPU %", "MEM USAGE / TOTAL", "MEM %", "NET RX/S", "NET TX/S", "OOM KILLS"];
    const WIDE: &'static [&'static str] = &["CORES", "SAMPLED"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        cells(self.0, self.0.containers.to_string(), self.0.cpu_limit_cores.unwrap_or(1.0))
    }
}

/// `full_cores` is the number of cores that 100% stands for.
fn cells(row: &UsageRow, second: String, full_cores: f64) -> Vec<String> {
    let (usage, none) = (row.usage, || "-".to_owned());
    vec![
        row.name.clone(),
        second,
        format!("{:.1}%", 100.0 * usage.cpu_cores / full_cores),
        format!("{} / {}", size(usage.memory_bytes), row.memory_limit_bytes.map_or_else(none, size)),
        row.memory_limit_bytes
            .map_or_else(none, |limit| format!("{:.1}%", 100.0 * usage.memory_bytes as f64 / limit as f64)),
        size(usage.rx_bytes_per_second),
        size(usage.tx_bytes_per_second),
        usage.oom_kills.to_string(),
        row.cpu_limit_cores.map_or_else(none, |cores| ((cores * 1000.0).round() / 1000.0).to_string()),
        row.sampled.clone(),
    ]
}

/// Always in binary units, so that the rows of a column can be compared.
fn size(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10).min(4);
    match ["B", "KiB", "MiB", "GiB", "TiB"][power as usize] {
        "B" => format!("{bytes}B"),
        unit => format!("{:.1}{unit}", bytes as f64 / (1_u64 << (10 * power)) as f64),
    }
}

#[cfg(test)]
mod resource_stats {
    use remuda_api::stats::Usage;

    use super::*;

    #[test]
    fn cpu_is_relative_to_one_core_for_a_container_and_to_all_cores_for_a_host() {
        let usage = Usage { cpu_cores: 1.5, memory_bytes: 3 << 19, rx_bytes_per_second: 1023, ..Usage::default() };
        let row =
            UsageRow { usage, cpu_limit_cores: Some(4.0), memory_limit_bytes: Some(6 << 20), ..UsageRow::default() };
        assert_eq!(OfContainer(&row).cells(false)[2..8], ["150.0%", "1.5MiB / 6.0MiB", "25.0%", "1023B", "0B", "0"]);
        assert_eq!(OfHost(&row).cells(false)[2], "37.5%");
        assert_eq!(OfService(&UsageRow::default()).cells(false)[3..5], ["0B / -", "-"]);
    }
}

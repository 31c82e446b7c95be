//! The keys of `x-remuda` that control load balancing, such as `balance`, `source_ranges`, `eject` and `canary`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use remuda_api::spec::ServiceSpec;
use remuda_api::traffic::{
    AFFINITY_MAX_S, Balance, CANARY_PAUSE_DEFAULT_MS, CanaryStep, SOURCE_RANGES_MAX, WARMUP_MAX_MS,
};
use remuda_api::update::DELAY_MAX_MS;
use serde_json::{Value, json};

use crate::document::field::Field;
use crate::document::quantity;
use crate::document::report::Report;
use crate::keys;

/// In seconds, rounded up.
pub(crate) fn read_affinity(entry: &Field, report: &mut Report) -> Option<u32> {
    quantity::duration_ms(entry, 0..=u64::from(AFFINITY_MAX_S) * 1_000, report)?.div_ceil(1_000).try_into().ok()
}

pub(crate) fn read_warmup(entry: &Field, report: &mut Report) -> Option<u64> {
    quantity::duration_ms(entry, 0..=WARMUP_MAX_MS, report)
}

pub(crate) fn print_warmup(warmup_ms: Option<u64>) -> Option<String> {
    warmup_ms.map(quantity::duration)
}

pub(crate) fn read_prefer(entry: &Field, report: &mut Report) -> Option<String> {
    let expected = "a host label such as `node.labels.zone`";
    let key = entry.text(expected, report)?;
    if key.strip_prefix("node.labels.").is_none_or(str::is_empty) {
        entry.expected(expected, report);
        return None;
    }
    Some(key.to_owned())
}

pub(crate) fn read_canary(entry: &Field, report: &mut Report) -> Vec<CanaryStep> {
    let items = entry.items("a list of steps such as `{weight: 10, pause: 1m}`", report);
    items.iter().filter_map(|item| read_step(item, report)).collect()
}

pub(crate) fn print_canary(steps: Vec<CanaryStep>) -> Value {
    steps.iter().map(|step| json!({"weight": step.weight, "pause": quantity::duration(step.pause_ms)})).collect()
}

fn read_step(item: &Field, report: &mut Report) -> Option<CanaryStep> {
    if item.entry("weight").is_none() {
        item.expected("a step such as `{weight: 10, pause: 1m}`", report);
        return None;
    }
    let (mut weight, mut pause_ms) = (None, Some(CANARY_PAUSE_DEFAULT_MS));
    for entry in keys::acted(item, &keys::CANARY_STEP, report) {
        match entry.key() {
            "weight" => weight = entry.number("a percentage", 1..=99, report),
            _ => pause_ms = quantity::duration_ms(&entry, 0..=DELAY_MAX_MS, report),
        }
    }
    Some(CanaryStep { weight: u32::try_from(weight?).ok()?, pause_ms: pause_ms? })
}

/// Sorted, each once.
pub(crate) fn read_ranges(entry: &Field, report: &mut Report) -> Vec<String> {
    let expected = "an address range such as `192.0.2.0/24`, or a list of them";
    let items = entry.one_or_more(expected, report);
    if items.len() > SOURCE_RANGES_MAX {
        entry.problem(format!("has {} ranges: the limit is {SOURCE_RANGES_MAX}", items.len()), report);
        return Vec::new();
    }
    let mut ranges: Vec<String> = items.iter().filter_map(|item| read_range(item, report)).collect();
    ranges.sort_unstable();
    ranges.dedup();
    ranges
}

fn read_range(item: &Field, report: &mut Report) -> Option<String> {
    let text = item.text("an address range such as `192.0.2.0/24`", report)?;
    let Some((address, bits)) = parse(text) else {
        item.expected("an IPv4 or IPv6 address range such as `192.0.2.0/24` or `2001:db8::/32`", report);
        return None;
    };
    let network = network(address, bits);
    if network != address {
        item.problem(format!("`{text}` has host bits set: write {network}/{bits} for the whole range"), report);
        return None;
    }
    Some(format!("{address}/{bits}"))
}

/// Address and length; an address alone is a range of one.
fn parse(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
    let address: IpAddr = address.parse().ok()?;
    let most = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.map_or(Ok(most), str::parse).ok()?;
    (bits <= most).then_some((address, bits))
}

/// The address without the bits behind its length.
fn network(address: IpAddr, bits: u32) -> IpAddr {
    match address {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & u32::MAX.checked_shl(32 - bits).unwrap_or(0)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & u128::MAX.checked_shl(128 - bits).unwrap_or(0)).into(),
    }
}

/// What must hold between these keys, once all of the service is read.
pub(crate) fn check(entry: &Field, service: &ServiceSpec, report: &mut Report) {
    let is_published = service.ports.iter().any(|port| port.published.is_some() || port.auto_publish);
    match entry.key() {
        "affinity_timeout" if service.traffic.balance != Balance::Source => {
            let message = "requires `balance: source`: add that, or remove this key";
            entry.problem_at_key(message, report);
        }
        key @ ("source_ranges" | "client_rate" | "host_firewall") if !is_published => {
            let message = format!("`{key}` has no effect, because the service publishes no port");
            report.notice(entry.key_place(), message);
        }
        _ => {}
    }
}

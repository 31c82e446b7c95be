//! The differences that `docs/guides/kubernetes/differences.md` lists and that the scenarios can show.

use super::probes::{Frontend, Outcome, Probe, Request};
use super::scenario::Kind;

/// A probe with its two results.
pub struct Difference<'a> {
    pub probe: &'a Probe<'a>,
    pub reference: &'a Outcome,
    pub remuda: &'a Outcome,
}

type Rule = fn(&Difference) -> bool;

/// Each with the name of its row.
const ALLOWED: [(&str, Rule); 6] = [
    ("Unassigned cluster IP", unassigned_cluster_ip),
    ("Datagram from a node without a local endpoint", dropped_datagram),
    ("PTR of an unnamed endpoint", unnamed_endpoint),
    ("PTR of an unused EndpointSlice", unused_slice),
    ("Name below an ExternalName", below_external_name),
    ("ExternalName without an address", external_name_without_address),
];

/// The row that allows a difference.
pub fn row(difference: &Difference) -> Option<&'static str> {
    ALLOWED.iter().find(|(_, applies)| applies(difference)).map(|(row, _)| *row)
}

fn is(outcome: &Outcome, word: &str) -> bool {
    outcome.iter().eq([word])
}

fn unassigned_cluster_ip(Difference { probe, reference, remuda }: &Difference) -> bool {
    matches!(probe.request, Request::Connect(Frontend::ClusterIp, _))
        && !probe.scenario.has_cluster_ip()
        && is(reference, "timeout")
        && is(remuda, "refused")
}

fn dropped_datagram(Difference { probe, reference, remuda }: &Difference) -> bool {
    matches!(probe.request, Request::Connect(Frontend::ClusterIp, port) if port.protocol == "udp")
        && probe.place == "n1"
        && probe.scenario.has_cluster_ip()
        && probe.scenario.is_internal_local
        && is(reference, "refused")
        && is(remuda, "timeout")
}

fn unnamed_endpoint(Difference { probe, reference, remuda }: &Difference) -> bool {
    matches!(probe.request, Request::Query(_, "PTR"))
        && probe.scenario.has_cluster_ip()
        && reference.iter().all(|name| name.starts_with('{'))
        && remuda.is_empty()
}

fn unused_slice(Difference { probe, remuda, .. }: &Difference) -> bool {
    matches!(probe.request, Request::Query(_, "PTR"))
        && matches!(probe.scenario.kind, Kind::Absent | Kind::ExternalName(_))
        && remuda.is_empty()
}

fn below_external_name(Difference { probe, reference, remuda }: &Difference) -> bool {
    matches!(&probe.request, Request::Query(name, _) if name.ends_with(&format!(".{}", probe.scenario.name())))
        && matches!(probe.scenario.kind, Kind::ExternalName(_))
        && reference.contains("NOERROR")
        && is(remuda, "NXDOMAIN")
}

fn external_name_without_address(Difference { probe, reference, remuda }: &Difference) -> bool {
    let Kind::ExternalName(target) = probe.scenario.kind else { return false };
    matches!(&probe.request, Request::Query(name, "A" | "AAAA" | "SRV") if *name == probe.scenario.name())
        && is(reference, "NOERROR")
        && remuda.contains(&format!("{}.", target.trim_end_matches('.')))
        && remuda.iter().all(|word| word.starts_with('N') || word.contains(".cluster.local."))
}

#[test]
fn every_allowed_difference_is_a_row_of_the_guide() {
    let guide = std::fs::read_to_string("../docs/guides/kubernetes/differences.md").unwrap();
    for (row, _) in ALLOWED {
        assert!(guide.contains(&format!("\n| {row} |")), "{row}");
    }
}

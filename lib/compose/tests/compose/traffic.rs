//! How connections to a service are spread, answered and allowed: `balance`, `dsr`, `source_ranges` of `x-remuda`.

use crate::common::{notices, problems, spec, web_file};
use remuda_api::traffic::{AFFINITY_DEFAULT_S, Balance, TrafficSpec};

fn traffic(keys: &str) -> TrafficSpec {
    spec(&web_file(&format!("ports: ['8080:80']\nx-remuda: {{{keys}}}"))).services["web"].traffic.clone()
}

#[test]
fn what_a_service_says_of_its_connections_is_read_and_printed_back() {
    assert_eq!(traffic(""), TrafficSpec::default());
    for balance in Balance::all() {
        assert_eq!(traffic(&format!("balance: {}", balance.name())).balance, balance);
    }
    assert_eq!(traffic("balance: source").affinity_s(), AFFINITY_DEFAULT_S);
    assert_eq!(traffic("balance: source, affinity_timeout: 1500ms").affinity_s(), 2, "rounded up");
    assert_eq!(traffic("balance: source, affinity_timeout: 0s").affinity_s(), 0);
    assert_eq!(traffic("balance: random").affinity_s(), 0, "only a client's own container can be kept");
    assert_eq!([traffic("dsr: true").dsr, traffic("dsr: false").dsr], [Some(true), Some(false)]);
    let ranges = traffic("source_ranges: [203.0.113.0/24, 198.51.100.7, 203.0.113.0/24, 0.0.0.0/0]").source_ranges;
    assert_eq!(ranges, ["0.0.0.0/0", "198.51.100.7/32", "203.0.113.0/24"], "sorted, each once, addresses as ranges");
    assert_eq!(traffic("source_ranges: 203.0.113.0/24").source_ranges, ["203.0.113.0/24"]);
    let ranges = traffic("source_ranges: ['2001:DB8::/32', 2001:db8::7, 203.0.113.0/24, '::/0']").source_ranges;
    assert_eq!(ranges, ["2001:db8::/32", "2001:db8::7/128", "203.0.113.0/24", "::/0"], "of both families");
}

#[test]
fn a_balancer_has_the_same_keys() {
    let lb = "balance: source, lb_config: {port_rules: [{source_port: 80, target_port: 80, service: web}]}";
    let file = format!(
        "services:\n  web: {{image: nginx}}\n  lb:\n    image: rancher/lb-service-haproxy\n    ports: ['80:80']\n    \
         x-remuda: {{{lb}, dsr: true}}\n"
    );
    let traffic = &spec(&file).services["lb"].traffic;
    assert_eq!((traffic.balance, traffic.dsr), (Balance::Source, Some(true)));
}

#[test]
fn what_cannot_be_meant_is_refused_at_its_place() {
    for (keys, place, part) in [
        ("balance: roundrobin", "x-remuda.balance", "`prefer-local`"),
        ("balance: source, affinity_timeout: 20h", "x-remuda.affinity_timeout", "up to 18 h"),
        ("balance: least, affinity_timeout: 5s", "x-remuda.affinity_timeout", "requires `balance: source`"),
        ("client_rate: 0", "x-remuda.client_rate", "connections per second"),
        ("client_rate: 1000001", "x-remuda.client_rate", "connections per second"),
        ("client_rate: 10/s", "x-remuda.client_rate", "connections per second"),
        ("dsr: maybe", "x-remuda.dsr", "`true` or `false`"),
        ("source_ranges: [203.0.113.1/24]", "x-remuda.source_ranges[0]", "write 203.0.113.0/24"),
        ("source_ranges: [203.0.113.0/33]", "x-remuda.source_ranges[0]", "IPv4 or IPv6"),
        ("source_ranges: ['2001:db8::7/32']", "x-remuda.source_ranges[0]", "write 2001:db8::/32"),
        ("source_ranges: ['2001:db8::/129']", "x-remuda.source_ranges[0]", "IPv4 or IPv6"),
        ("source_ranges: [everybody]", "x-remuda.source_ranges[0]", "IPv4 or IPv6"),
        ("source_range: 10.0.0.0/8", "", "did you mean `source_ranges`?"),
    ] {
        let found = problems(&web_file(&format!("ports: ['8080:80']\nx-remuda: {{{keys}}}")));
        let is_said = found.iter().any(|line| line.contains(place) && line.contains(part));
        assert!(is_said, "{keys}: {found:?}");
    }
}

#[test]
fn ranges_of_a_service_that_publishes_nothing_are_noticed() {
    let said = notices(&web_file("x-remuda: {source_ranges: 203.0.113.0/24}"));
    assert!(said.iter().any(|line| line.contains("publishes no port")), "{said:?}");
}

#[test]
fn client_rate_is_read_and_needs_a_published_port() {
    assert_eq!(traffic("client_rate: 50").client_rate, Some(50));
    assert!(notices(&web_file("x-remuda: {client_rate: 50}"))[0].contains("publishes no port"));
}

mod eject_tests {
    use super::*;

    #[test]
    fn eject_canary_and_rollout_analysis_are_read_and_bad_steps_are_rejected() {
        let read = traffic("eject: true, rollout_analysis: false, canary: [{weight: 5, pause: 2m}, {weight: 50}]");
        let steps: Vec<_> = read.canary.iter().map(|step| (step.weight, step.pause_ms)).collect();
        assert_eq!((read.eject, read.skip_rollout_analysis, steps), (true, true, vec![(5, 120_000), (50, 30_000)]));
        for steps in
            ["10", "[10]", "[{pause: 1s}]", "[{weight: 100}]", "[{weight: 5, pause: 3}]", "[{weight: 5, wait: 1s}]"]
        {
            let found = format!("{:?}", problems(&web_file(&format!("x-remuda: {{canary: {steps}}}"))));
            assert!(found.contains("canary"), "{steps}: {found}");
        }
    }
}

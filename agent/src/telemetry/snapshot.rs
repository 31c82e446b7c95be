//! Turns the agent's current state into metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use remuda_agent_model::shown::Shown;
use remuda_api::see::Traffic;
use remuda_dns::Stats;
use remuda_dns::histogram::Times;
use remuda_sys::metrics::{Scrape, Value};

use super::{catalog, metrics, tunnel};
use crate::freshness::Freshness;
use crate::kernel::xdp::{Mode, Uplink};
use crate::options::FlowRates;
use crate::peers::{Counts, Peers};

/// Everything that `/metrics` reports.
#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) shown: Arc<Shown>,
    pub(super) problems: usize,
    pub(super) resident_bytes: u64,
    pub(super) counters: BTreeMap<String, u64>,
    pub(super) traffic: Vec<Traffic>,
    /// Map, reason and count.
    pub(super) refusals: Vec<(&'static str, &'static str, u64)>,
    /// Used and total slots. None after the host has left the fleet.
    pub(super) ring_arena: Option<(u32, u32)>,
    pub(super) uplinks: Vec<Uplink>,
    pub(super) flow_rates: FlowRates,
    /// None if the kernel does not report it.
    pub(super) snat_failures: Option<u64>,
    pub(super) peers: Peers,
    pub(super) balance: Vec<remuda_agent_balance::load::Measured>,
    /// None until the DNS server has started.
    pub(super) dns: Option<Stats>,
    pub(super) freshness: Freshness,
}

impl Snapshot {
    pub(super) fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        scrape.single(&catalog::GENERATION, self.shown.generation);
        scrape.single(&catalog::WANTED_GENERATION, self.shown.wanted_generation);
        scrape.single(&catalog::PROBLEMS, self.problems as u64);
        scrape.single(&catalog::CONTAINERS, self.shown.containers.len() as u64);
        scrape.single(&catalog::AGENT_RESIDENT_BYTES, self.resident_bytes);
        metrics::add(&mut scrape, &self.counters, &self.traffic);
        scrape.family(&catalog::MAP_REFUSED, self.refusals.iter().map(|(map, why, count)| ([map, why], *count)));
        if let Some((taken, all)) = self.ring_arena {
            scrape.family(&catalog::RING_ARENA_SLOTS, [(["taken"], u64::from(taken)), (["all"], u64::from(all))]);
        }
        let modes = self.uplinks.iter().flat_map(|uplink| {
            Mode::ALL.map(|mode| ([uplink.interface.as_str(), mode.name()], u64::from(uplink.mode == mode)))
        });
        scrape.family(&catalog::XDP_MODE, modes);
        let FlowRates { port, container } = self.flow_rates;
        scrape.family(&catalog::NEW_FLOWS_MAX, [(["port"], u64::from(port)), (["container"], u64::from(container))]);
        if let Some(count) = self.snat_failures {
            scrape.single(&catalog::SNAT_FAILURES, count);
        }
        add_peers(&mut scrape, self.peers.counts());
        let node_id = self.shown.told.as_ref().map_or(0, |told| told.rest().node_id);
        super::floating::add(&mut scrape, self.peers.floating(), node_id);
        super::balance::add(&mut scrape, &self.balance, self.shown.told.as_ref());
        let nodes = self.shown.told.as_ref().map(|told| told.rest().nodes.as_slice());
        tunnel::add(&mut scrape, &self.peers.paths(), nodes.unwrap_or_default());
        if let Some(stats) = &self.dns {
            add_dns(&mut scrape, stats);
        }
        scrape.single(&catalog::NAMES_DELAY_SECONDS, histogram(&self.freshness.times()));
        scrape.single(&catalog::FLEET_AGE_SECONDS, self.freshness.age().as_secs_f64());
        scrape
    }
}

fn add_peers(scrape: &mut Scrape, counts: &Counts) {
    for (metric, counter) in [
        (catalog::GOSSIP_SENT, &counts.sent),
        (catalog::GOSSIP_RECEIVED, &counts.received),
        (catalog::PEER_PROBES_SENT, &counts.probes_sent),
        (catalog::PEER_PROBES_ANSWERED, &counts.probes_answered),
    ] {
        scrape.single(&metric, counter.load(Ordering::Relaxed));
    }
    scrape.family(&catalog::GOSSIP_DROPPED, counts.drops().map(|(refusal, count)| ([refusal.name()], count)));
}

fn add_dns(scrape: &mut Scrape, stats: &Stats) {
    for metric in catalog::ALL {
        let rows = stats.rows().filter(|(name, ..)| metric.name.strip_prefix("remuda_") == Some(name));
        let rows: Vec<_> = rows.map(|(_, (_, value), count)| ([value], count)).collect();
        if !rows.is_empty() {
            scrape.family(metric, rows);
        }
    }
    let times = stats.times.iter().map(|(way, times)| ([way.name()], histogram(times)));
    scrape.family(&catalog::DNS_ANSWER_SECONDS, times);
    let resolvers = stats.resolvers.iter().map(|(resolver, is_up)| ([resolver], u64::from(*is_up)));
    scrape.family(&catalog::DNS_RESOLVER_UP, resolvers);
}

fn histogram(times: &Times) -> Value {
    Value::Histogram { buckets: times.within.clone(), count: times.count, sum: times.sum }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use remuda_dns::{Server, Upstreams, View};
    use remuda_sys::metrics::Metric;

    use super::*;

    fn idle_dns() -> Stats {
        Server::start(Vec::new(), View::default(), Upstreams::fixed(Vec::new())).unwrap().stats()
    }

    #[tokio::test]
    async fn exactly_the_metrics_of_the_catalog_are_exposed() {
        let snapshot =
            Snapshot { ring_arena: Some((1, 2)), snat_failures: Some(0), dns: Some(idle_dns()), ..Snapshot::default() };
        let text = snapshot.scrape().encode();
        let exposed: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        let listed: Vec<_> =
            catalog::ALL.iter().map(|metric| format!("{} {}", metric.name, metric.kind.name())).collect();
        assert_eq!(exposed, listed);
    }

    #[tokio::test]
    async fn every_counter_of_the_dns_server_is_exposed_with_its_label() {
        let text = Snapshot { dns: Some(idle_dns()), ..Snapshot::default() }.scrape().encode();
        for (name, (label, value), count) in idle_dns().rows() {
            let line = format!("\nremuda_{name}{{{label}=\"{value}\"}} {count}\n");
            assert!(text.contains(&line), "{line} is missing: add the metric to the catalog");
        }
    }

    #[test]
    fn a_histogram_reads_as_prometheus_wants_it_with_a_label_and_without() {
        let within = vec![(Duration::from_micros(10), 1), (Duration::from_millis(2), 3)];
        let times = Times { within, count: 4, sum: Duration::from_millis(1500) };
        let samples = |scrape: Scrape| -> String {
            scrape.encode().split_inclusive('\n').filter(|line| !line.starts_with('#')).collect()
        };
        let (mut unlabelled, mut labelled) = (Scrape::default(), Scrape::default());
        unlabelled.single(&Metric::histogram("t", &[], "Time."), histogram(&times));
        labelled.family(&Metric::histogram("t", &["way"], "Time."), [(["full"], histogram(&times))]);
        let plain =
            "t_bucket{le=\"0.00001\"} 1\nt_bucket{le=\"0.002\"} 3\nt_bucket{le=\"+Inf\"} 4\nt_sum 1.5\nt_count 4\n";
        assert_eq!(samples(unlabelled), plain);
        let labelled = samples(labelled);
        assert!(labelled.starts_with("t_bucket{way=\"full\",le=\"0.00001\"} 1\n"));
        assert!(labelled.ends_with("t_sum{way=\"full\"} 1.5\nt_count{way=\"full\"} 4\n"));
    }
}

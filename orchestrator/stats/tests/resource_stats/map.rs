//! The service map, from the counts that hosts report.

mod resource_stats {
    use remuda_api::policy::ConnectionCount;
    use remuda_api::resource::Health;
    use remuda_api::spec::PortSpec;
    use remuda_api::traffic::BackendTraffic;
    use remuda_policy::record::Record;
    use remuda_records::state::{Revision, State};
    use remuda_stats::Statistics;
    use remuda_stats::map::{self, MapEdge, ServiceMap, Sources};

    use crate::fixture::{START_MS, deploy, edit, fleet, view};

    fn build(
        state: &State,
        record: &Record,
        backends: &[BackendTraffic],
        stack: Option<&str>,
        now_ms: u64,
    ) -> ServiceMap {
        let (totals, rates) = (record.edges(&|_| true), record.rates(&|_| true, now_ms));
        let statistics = &Statistics::default();
        map::build(&Sources { state, statistics, totals, rates, has_overflowed: false, backends, view, now_ms }, stack)
    }

    fn count(identity: u32, peer_identity: u32, port: u32, allowed: u64) -> ConnectionCount {
        ConnectionCount {
            identity,
            is_egress: true,
            peer_identity,
            protocol: 6,
            port,
            allowed,
            ..ConnectionCount::default()
        }
    }

    fn backend(container: &str, connections_per_second: f64) -> BackendTraffic {
        let (stack, service) = ("shop".into(), container.split('-').nth(1).unwrap().into());
        BackendTraffic {
            stack,
            service,
            container: container.into(),
            connections_per_second,
            ..BackendTraffic::default()
        }
    }

    fn edge<'a>(map: &'a ServiceMap, from: &str, to: &str) -> &'a MapEdge {
        map.edges.iter().find(|edge| edge.from == from && edge.to == to).unwrap_or_else(|| panic!("{map:#?}"))
    }

    #[test]
    fn rates_are_summed_over_hosts_and_end_with_the_traffic() {
        let (mut state, mut record) = (fleet(2), Record::default());
        let (web, db) = (deploy(&mut state, "shop/web", &[1, 2]), deploy(&mut state, "shop/db", &[1]));
        let mut report = |node_id, count, now_ms| record.report(node_id, &[count], now_ms, &|_| true);
        [1, 2].into_iter().for_each(|node_id| report(node_id, count(web, db, 5432, 90_000), START_MS));
        report(1, ConnectionCount { failed: 5, ..count(web, db, 5432, 90_050) }, START_MS + 5000);
        report(2, count(web, db, 5432, 90_012), START_MS + 6000);
        let map = build(&state, &record, &[], None, START_MS + 7000);
        let busy = edge(&map, "shop/web", "shop/db");
        assert_eq!((busy.per_second.allowed, busy.per_second.failed, busy.idle_seconds), (12.0, 1.0, Some(1)));
        assert_eq!(busy.ports[0].trace.as_deref(), Some("from=shop-web-1&to=10.43.0.2&port=5432&protocol=tcp"));
        let map = build(&state, &record, &[], None, START_MS + 20_000);
        assert_eq!((map.edges[0].per_second.allowed, map.edges[0].total.allowed), (0.0, 180_062.0));
    }

    #[test]
    fn an_edge_without_attempts_shows_that_its_server_is_down() {
        let (mut state, mut record) = (fleet(1), Record::default());
        let [web, db, _] = ["shop/web", "shop/db", "shop/cache"].map(|path| deploy(&mut state, path, &[1]));
        record.report(1, &[count(web, db, 5432, 9), count(db, web, 80, 9)], START_MS, &|_| true);
        let view = |state: &State, service: &remuda_records::state::Service| {
            let health = if service.name == "db" { Health::Unhealthy } else { Health::Healthy };
            remuda_api::resource::Service { health, ..view(state, service) }
        };
        let (statistics, now_ms) = (&Statistics::default(), START_MS + 60_000);
        let (state, totals, rates) = (&state, record.edges(&|_| true), record.rates(&|_| true, now_ms));
        let sources = Sources { state, statistics, totals, rates, has_overflowed: false, backends: &[], view, now_ms };
        let map = map::build(&sources, None);
        assert!(edge(&map, "shop/web", "shop/db").is_server_down && !edge(&map, "shop/db", "shop/web").is_server_down);
    }

    #[test]
    fn the_first_totals_after_a_fail_over_are_not_a_rate() {
        let (mut state, mut record) = (fleet(1), Record::default());
        let web = deploy(&mut state, "shop/web", &[1]);
        record.report(1, &[count(web, web, 80, 90_000)], START_MS, &|_| true);
        assert_eq!(build(&state, &record, &[], None, START_MS).edges[0].per_second.allowed, 0.0);
    }

    #[test]
    fn a_stack_is_shown_with_its_neighbours_and_a_port_scan_is_one_small_edge() {
        let (mut state, mut record) = (fleet(1), Record::default());
        let [web, tool, other] = ["shop/web", "ops/tool", "ops/other"].map(|path| deploy(&mut state, path, &[1]));
        let denied = |port| ConnectionCount { denied: 1, rule: "networks".into(), ..count(tool, web, port, 0) };
        let outside = |address: &str| ConnectionCount {
            peer_address: address.into(),
            dns_name: "api.example.com".into(),
            ..count(web, 0, 443, 1)
        };
        let rest = [count(tool, other, 80, 1), outside("198.51.100.1"), outside("198.51.100.2")];
        record.report(1, &(1..500).map(denied).chain(rest).collect::<Vec<_>>(), START_MS, &|_| true);
        let map = build(&state, &record, &[], Some("shop"), START_MS);
        let ids: Vec<_> = map.nodes.iter().map(|node| node.id.as_str()).collect();
        assert_eq!(ids, ["shop/web", "ops/tool", "external:api.example.com"]);
        let scan = edge(&map, "ops/tool", "shop/web");
        assert_eq!((scan.total.denied, scan.ports.len(), scan.ports[0].rule.as_deref()), (499.0, 16, Some("networks")));
        assert_eq!(edge(&map, "shop/web", "external:api.example.com").total.allowed, 2.0);
    }

    #[test]
    fn a_rollout_splits_the_traffic_from_outside_by_revision() {
        let mut state = fleet(3);
        let id = deploy(&mut state, "shop/web", &[1, 2, 3]);
        let web = edit(&mut state, id);
        web.spec.ports.push(PortSpec { target: 80, published: Some(8080), ..PortSpec::default() });
        web.history.push(Revision { about: web.about.clone(), spec_revision: 1, ..Revision::default() });
        (web.spec_revision, web.about.number) = (9, 2);
        state.edit_container("shop-web-1", |container| container.spec_revision = 9);
        let ejected = BackendTraffic { state: "ejected".into(), ..backend("shop-web-3", 0.0) };
        let backends = [backend("shop-web-1", 30.0), backend("shop-web-2", 10.0), ejected];
        let map = build(&state, &Record::default(), &backends, None, START_MS);
        let revisions = map.nodes[1].revisions.iter();
        let split: Vec<_> = revisions
            .map(|r| (r.number, r.is_current, r.containers, r.serving, r.load.connections_per_second))
            .collect();
        assert_eq!(split, [(1, false, 2, 1, 10.0), (2, true, 1, 1, 30.0)]);
        assert_eq!(map.nodes[1].replicas[0].state, "ejected");
        let outside = edge(&map, "clients", "shop/web");
        assert_eq!(outside.per_second.allowed, 40.0);
        assert_eq!(outside.ports[0].trace.as_deref(), Some("client=203.0.113.1&at=h1&port=8080&protocol=tcp"));
    }

    #[test]
    fn a_large_map_keeps_its_problems_and_warns_that_it_is_incomplete() {
        let (mut state, mut record) = (fleet(1), Record::default());
        let ids: Vec<u32> = (0..1000).map(|n| deploy(&mut state, &format!("shop/s{n}"), &[1])).collect();
        for round in 1..=2 {
            let mut counts: Vec<_> = ids.chunks(2).map(|pair| count(pair[0], pair[1], 80, 1000 * round)).collect();
            counts[499] = ConnectionCount { failed: round, ..count(ids[998], ids[999], 80, round) };
            record.report(1, &counts, START_MS + round * 5000, &|_| true);
        }
        let map = build(&state, &record, &[], None, START_MS + 10_000);
        assert!(edge(&map, "shop/s998", "shop/s999").per_second.failed > 0.0);
        assert_eq!((map.nodes.len(), map.edges.len()), (150, 75));
        assert!(map.warnings[0].contains("850 services and 425 connections"), "{:?}", map.warnings);
    }
}

//! Current usage and its history.

mod resource_stats {
    use std::time::Instant;

    use prost::Message;
    use remuda_api::stats::Stats;
    use remuda_records::state::State;
    use remuda_stats::Statistics;
    use remuda_stats::history::Subject;
    use remuda_stats::rows::{self, By, Selection, Sort};

    use crate::fixture::{START_MS, deploy, edit, fleet, sample};

    fn list(state: &State, statistics: &Statistics, by: By, now_ms: u64) -> Stats {
        rows::list(state, statistics, &Selection { by, ..Selection::ALL_SERVICES }, now_ms)
    }

    fn cpu(stats: &Stats) -> Vec<(&str, f64)> {
        stats.rows.iter().map(|row| (row.name.as_str(), row.usage.cpu_cores)).collect()
    }

    fn shop() -> (State, Statistics) {
        let (mut state, statistics) = (fleet(2), Statistics::default());
        let web = deploy(&mut state, "shop/web", &[1, 2]);
        edit(&mut state, web).spec.resources.limit_memory_bytes = 256 << 20;
        deploy(&mut state, "shop/db", &[1]);
        statistics.report(&state, 1, Some(&sample(&[("shop-web-1", 250, 0), ("shop-db-1", 125, 0)])), START_MS);
        statistics.report(&state, 2, Some(&sample(&[("shop-web-2", 500, 0)])), START_MS);
        (state, statistics)
    }

    #[test]
    fn usage_is_listed_by_container_service_and_host() {
        let (state, statistics) = shop();
        let [containers, services, hosts] =
            [By::Container, By::Service, By::Host].map(|by| list(&state, &statistics, by, START_MS));
        assert_eq!(cpu(&containers), [("shop-db-1", 0.125), ("shop-web-1", 0.25), ("shop-web-2", 0.5)]);
        assert_eq!(cpu(&services), [("shop/db", 0.125), ("shop/web", 0.75)]);
        assert_eq!(services.rows.iter().map(|row| row.memory_limit_bytes).collect::<Vec<_>>(), [None, Some(512 << 20)]);
        assert_eq!(cpu(&hosts), [("h1", 1.0), ("h2", 1.0)]);
        assert_eq!((hosts.rows[0].containers, hosts.rows[0].cpu_limit_cores), (2, Some(4.0)));
        let top = Selection { by: By::Container, sort: Sort::Cpu, limit: 1, node_id: Some(1), containers: None };
        let top = rows::list(&state, &statistics, &top, START_MS);
        assert_eq!((cpu(&top), top.count, top.total.cpu_cores), (vec![("shop-web-1", 0.25)], 2, 0.375));
    }

    #[test]
    fn an_old_sample_is_missing_instead_of_zero() {
        let ((state, statistics), later_ms) = (shop(), START_MS + 16_000);
        statistics.report(&state, 2, Some(&sample(&[("shop-web-2", 500, 0)])), later_ms);
        let stats = list(&state, &statistics, By::Container, later_ms);
        assert_eq!((cpu(&stats), stats.unmeasured), (vec![("shop-web-2", 0.5)], 2));
        assert!(stats.warnings[0].starts_with("no current statistics from h1:"), "{:?}", stats.warnings);
        assert_eq!(statistics.container(&state.containers["shop-web-1"], later_ms), None);
        assert_eq!(statistics.container(&state.containers["shop-web-2"], later_ms).unwrap().cpu_cores, 0.5);
    }

    #[test]
    fn samples_of_containers_on_other_hosts_are_ignored() {
        let (state, statistics) = shop();
        statistics.report(&state, 2, Some(&sample(&[("shop-db-1", 9000, 7), ("unknown-1", 9000, 7)])), START_MS);
        let services = list(&state, &statistics, By::Service, START_MS);
        assert_eq!((cpu(&services), services.total.oom_kills), (vec![("shop/db", 0.125), ("shop/web", 0.25)], 0));
    }

    #[test]
    fn a_service_keeps_the_oom_kills_of_replaced_containers() {
        let (state, statistics) = shop();
        for kills in [2, 2, 3, 0, 1] {
            statistics.report(&state, 2, Some(&sample(&[("shop-web-2", 0, kills)])), START_MS);
        }
        assert_eq!(list(&state, &statistics, By::Container, START_MS).total.oom_kills, 1);
        assert_eq!(list(&state, &statistics, By::Service, START_MS).total.oom_kills, 4);
    }

    #[test]
    fn the_history_has_ten_minutes_with_gaps_and_ends_with_its_service() {
        let (mut state, statistics) = shop();
        let end_ms = START_MS + 200 * 5000;
        for step in 1..=200 {
            let reported =
                (!(150..160).contains(&step)).then(|| sample(&[("shop-web-1", 250, 0), ("shop-db-1", 125, 0)]));
            statistics.report(&state, 1, reported.as_ref(), START_MS + step * 5000);
        }
        let points = statistics.history(&[Subject::Service(1), Subject::Service(2)], end_ms).points;
        assert_eq!(points.len(), 120 - 7, "a sample lasts for three more intervals");
        assert_eq!(
            points.last().map(|last| (last.time_ms, last.cpu_cores, last.memory_bytes)),
            Some((end_ms, 0.375, 200 << 20))
        );
        state.services.remove(&2);
        statistics.report(&state, 1, None, end_ms + 5000);
        assert_eq!(statistics.history(&[Subject::Service(2)], end_ms + 5000).points, []);
    }

    #[test]
    fn thirty_thousand_containers_need_little_traffic() {
        let (mut state, statistics) = (fleet(1000), Statistics::default());
        let mut names = vec![Vec::new(); 1000];
        for service in 0..3000 {
            let hosts: Vec<u32> = (0..10).map(|replica| (service * 10 + replica) % 1000 + 1).collect();
            deploy(&mut state, &format!("stack/service{service}"), &hosts);
        }
        state.containers.values().for_each(|one| names[one.node_id as usize - 1].push((one.name.as_str(), 250, 0)));
        let (started, mut bytes) = (Instant::now(), 0);
        for (node_id, names) in (1..).zip(&names) {
            let sample = sample(names);
            bytes += sample.encoded_len();
            statistics.report(&state, node_id, Some(&sample), START_MS);
        }
        let (reported, started) = (started.elapsed(), Instant::now());
        let hosts = list(&state, &statistics, By::Host, START_MS);
        println!("one round: {bytes} bytes, stored in {reported:?}; hosts listed in {:?}", started.elapsed());
        assert_eq!(hosts.rows.iter().map(|row| row.containers).sum::<u32>(), 30_000);
        assert!(bytes < 30_000 * 64, "{bytes}");
    }
}

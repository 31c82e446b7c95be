//! Tests of the sampler, with counters that the test sets.

mod resource_stats {
    use super::super::*;
    use crate::source::OomExits;

    #[derive(Default)]
    struct Fixed {
        counters: Counters,
        reads: u32,
    }

    impl Source for Fixed {
        fn host(&mut self) -> Option<(Counters, Capacity)> {
            Some((self.counters, Capacity::default()))
        }

        fn container(&mut self, _: &Target, _: Run) -> Option<Counters> {
            self.reads += 1;
            Some(self.counters)
        }
    }

    struct Bench {
        sampler: Sampler,
        source: Fixed,
        start: Instant,
    }

    impl Bench {
        fn new() -> Bench {
            Bench { sampler: Sampler::default(), source: Fixed::default(), start: Instant::now() }
        }

        /// The samples of the containers at a second. Every fifth second is regular.
        fn at(&mut self, second: u64, target: &Target) -> Vec<ContainerSample> {
            let (now, is_regular) = (self.start + Duration::from_secs(second), second.is_multiple_of(5));
            let snapshot = self.sampler.measure(&mut self.source, vec![target.clone()], now, is_regular);
            snapshot.sample().unwrap_or_default().containers
        }

        fn kills_at(&mut self, second: u64, target: &Target) -> u64 {
            self.at(second, target).first().map_or(0, |container| container.sample.unwrap().oom_kills)
        }
    }

    fn web(started_ms: Option<u64>, count: u64, last_started_ms: u64) -> Target {
        let run = started_ms.map(|started_ms| Run { pid: 7, started_ms });
        Target { name: "shop-web-1".into(), run, oom_exits: OomExits { count, last_started_ms }, ..Target::default() }
    }

    #[test]
    fn a_new_container_has_rates_after_a_second_and_is_then_read_every_five() {
        let (mut bench, target) = (Bench::new(), web(Some(1), 0, 0));
        assert_eq!(bench.at(0, &target), []);
        assert!(bench.sampler.has_new_runs());
        bench.source.counters = Counters { cpu_us: 250_000, memory_bytes: 9, rx_bytes: 40, ..Counters::default() };
        let first =
            Sample { cpu_us_per_second: 250_000, memory_bytes: 9, rx_bytes_per_second: 40, ..Sample::default() };
        assert_eq!(bench.at(1, &target)[0].sample, Some(first));
        assert!(!bench.sampler.has_new_runs());
        bench.source.counters.cpu_us += 8_000_000;
        assert_eq!((bench.at(2, &target)[0].sample, bench.source.reads), (Some(first), 2));
        assert_eq!(bench.at(5, &target)[0].sample.unwrap().cpu_us_per_second, 2_000_000);
    }

    #[test]
    fn a_restart_does_not_mix_the_counters_of_two_runs() {
        let mut bench = Bench::new();
        bench.at(0, &web(Some(1), 0, 0));
        bench.at(1, &web(Some(1), 0, 0));
        bench.source.counters.cpu_us = 50_000_000;
        assert_eq!(bench.at(5, &web(Some(2), 0, 0)), []);
        assert_eq!(bench.at(6, &web(Some(2), 0, 0))[0].sample.unwrap().cpu_us_per_second, 0);
    }

    #[test]
    fn each_oom_kill_is_counted_once_across_restarts() {
        let mut bench = Bench::new();
        bench.at(0, &web(Some(1), 0, 0));
        bench.source.counters.oom_kills = 1;
        assert_eq!(bench.kills_at(1, &web(Some(1), 0, 0)), 1, "the cgroup shows a kill");
        assert_eq!(bench.kills_at(2, &web(None, 1, 1)), 1, "the same kill ended the run");
        assert!(!bench.at(3, &web(None, 1, 1))[0].is_running);
        bench.source.counters.oom_kills = 0;
        assert_eq!(bench.kills_at(4, &web(Some(4), 3, 3)), 3, "two short runs were never read");
        let replacement = Target { spec_revision: 2, ..web(None, 0, 0) };
        assert_eq!(bench.kills_at(5, &replacement), 0);
    }
}

//! Constraints, affinities, required labels, and what a service is spread over.

use super::*;

fn constraint(key: &str, equal: bool, value: &str) -> Constraint {
    Constraint { key: key.into(), equal, value: value.into() }
}

fn labelled(id: u32, labels: &[(&str, &str)]) -> Candidate {
    let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Candidate { labels, ..host(id) }
}

#[test]
fn a_host_is_judged_by_each_of_its_properties() {
    let mut h1 = labelled(1, &[("zone", "A")]);
    h1.engine_labels = BTreeMap::from([("disk".into(), "ssd".into())]);
    (h1.arch, h1.underlay_ip) = ("x86_64".into(), Some([10, 1, 2, 3].into()));
    h1.underlay_ip6 = "2001:db8::3".parse().ok();
    let claim = Claim::default();
    for (key, value) in [
        ("node.hostname", "H1"),
        ("node.id", "1"),
        ("node.ip", "10.1.0.0/16"),
        ("node.ip", "10.1.2.3"),
        ("node.ip", "2001:db8::/64"),
        ("node.ip", "2001:db8::3"),
        ("node.platform.os", "linux"),
        ("node.platform.arch", "amd64"),
        ("node.platform.arch", "X86_64"),
        ("node.labels.zone", "a"),
        ("engine.labels.disk", "ssd"),
    ] {
        for equal in [true, false] {
            let rules = [constraint(key, equal, value)];
            let found = place(&Wish { constraints: &rules, ..wish(&claim) }, std::slice::from_ref(&h1));
            assert_eq!(found.is_ok(), equal, "{key} {equal} {value}: {found:?}");
        }
    }
    let other = [constraint("node.labels.rack", false, "7"), constraint("node.ip", false, "10.2.0.0/16")];
    assert_eq!(place(&Wish { constraints: &other, ..wish(&claim) }, &[h1]), Ok(1), "a label that is missing is no 7");
}

#[test]
fn a_service_is_spread_over_zones_and_over_racks_within_each() {
    let place_of = [("a", "1"), ("a", "1"), ("a", "2"), ("b", "1")];
    let mut hosts: Vec<Candidate> =
        place_of.iter().zip(1..).map(|((zone, rack), id)| labelled(id, &[("zone", zone), ("rack", rack)])).collect();
    let spread = ["node.labels.zone".to_owned(), "node.labels.rack".to_owned()];
    let claim = Claim::default();
    fill(&Wish { spread: &spread, ..wish(&claim) }, &mut hosts, 8);
    assert_eq!(hosts.iter().map(|host| host.count_of(WEB)).collect::<Vec<_>>(), [1, 1, 2, 4]);
}

#[test]
fn binpack_fills_one_host_after_the_other_and_still_keeps_a_service_apart() {
    let claim = Claim { memory_bytes: GIB, ..Claim::default() };
    let mut hosts = [host(1), host(2), host(3)];
    for service_id in 1..=4 {
        fill(&Wish { service_id, placement: Placement::Binpack, ..wish(&claim) }, &mut hosts, 1);
    }
    assert_eq!(hosts.iter().map(|host| host.containers).collect::<Vec<_>>(), [2, 2, 0]);
    fill(&Wish { placement: Placement::Binpack, ..wish(&Claim::default()) }, &mut hosts, 3);
    assert!(hosts.iter().all(|host| host.count_of(WEB) == 1));
}

#[test]
fn a_host_that_requires_labels_takes_only_containers_with_one_of_them() {
    let hosts = [labelled(1, &[(REQUIRE_ANY, "tier=db, backup")])];
    let claim = Claim::default();
    let is_taken = |labels: &[(&str, &str)]| {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        place(&Wish { labels: &labels, ..wish(&claim) }, &hosts)
    };
    let why = "no host qualifies: h1 accepts only containers with certain labels (io.rancher.scheduler.require_any)";
    assert_eq!(is_taken(&[("tier", "web")]), Err(why.into()));
    assert_eq!((is_taken(&[("tier", "DB")]), is_taken(&[("backup", "")])), (Ok(1), Ok(1)));
}

const DB: u32 = 8;

fn beside_db(equal: bool, soft: bool) -> Affinity {
    Affinity { to: Beside::ContainerLabel { label: "tier".into(), value: "db".into() }, equal, soft }
}

fn rule(affinity: &Affinity) -> Rule<'_> {
    let reach = match &affinity.to {
        Beside::ContainerLabel { .. } => Reach::Services(BTreeSet::from([DB])),
        Beside::HostLabel { .. } => Reach::Label,
        Beside::Container { .. } => Reach::Node(3),
    };
    Rule { affinity, reach }
}

#[test]
fn a_hard_rule_holds_and_says_what_is_missing() {
    let claim = Claim::default();
    let mut hosts = [host(1), host(2), host(3)];
    let (beside, apart) = (beside_db(true, false), beside_db(false, false));
    let ruled = |affinity| Wish { rules: vec![rule(affinity)], ..wish(&claim) };
    assert_eq!(
        place(&ruled(&beside), &hosts),
        Err("no host qualifies: 3 hosts run no container labelled tier=db".into())
    );
    hosts[1].take(DB, &claim);
    assert_eq!((place(&ruled(&beside), &hosts), place(&ruled(&apart), &hosts)), (Ok(2), Ok(1)));
    let with_cache = Affinity { to: Beside::Container { name: "shop-cache-1".into() }, equal: true, soft: false };
    assert_eq!(place(&ruled(&with_cache), &hosts), Ok(3));
}

#[test]
fn soft_rules_are_given_up_one_by_one_the_last_first_and_told() {
    let claim = Claim::default();
    let ssd = Affinity { to: Beside::HostLabel { label: "disk".into(), value: "ssd".into() }, equal: true, soft: true };
    let (apart, with_cache) = (
        beside_db(false, true),
        Affinity { to: Beside::Container { name: "shop-cache-1".into() }, equal: true, soft: true },
    );
    let wish = Wish { rules: [&ssd, &apart, &with_cache].map(rule).into(), ..wish(&claim) };
    let mut hosts = [labelled(1, &[("disk", "ssd")]), host(2), host(3)];
    let given_up = |hosts: &[Candidate]| {
        let choice = super::super::place(&wish, hosts).expect("soft rules refuse nobody");
        (choice.node_id, choice.decision.scores[0].given_up.clone())
    };
    assert_eq!(given_up(&hosts), (1, vec!["beside shop-cache-1".to_owned()]));
    hosts[0].take(DB, &claim);
    assert_eq!(given_up(&hosts), (3, vec!["on hosts with label disk=ssd".to_owned()]), "one is fewer than two");
}

#[test]
fn a_decision_tells_who_was_left_out_and_how_the_best_compared() {
    let claim = Claim::default();
    let mut hosts: Vec<Candidate> = (1..=9).map(host).collect();
    (hosts[0].state, hosts[1].availability) = (HostState::Dead, Availability::Pause);
    hosts[2].take(WEB, &claim);
    let decision = super::super::place(&wish(&claim), &hosts).expect("room").decision;
    let refused: Vec<_> = decision.refused.iter().map(|part| (part.hosts, &*part.reason, &*part.names[0])).collect();
    assert_eq!((decision.hosts, refused), (9, vec![(1, "is dead", "h1"), (1, "is paused", "h2")]));
    let names: Vec<&str> = decision.scores.iter().map(|score| &*score.host).collect();
    assert_eq!(names, ["h4", "h5", "h6"]);
}

#[test]
fn of_hosts_that_are_equally_good_the_one_that_has_the_image_is_taken() {
    let claim = Claim::default();
    let wish = Wish { image: "nginx", ..wish(&claim) };
    let mut hosts = [host(1), host(2), host(3)];
    hosts[1].images = std::sync::Arc::new(BTreeSet::from(["nginx".to_owned()]));
    assert_eq!(place(&wish, &hosts), Ok(2));
    hosts[1].take(99, &claim);
    assert_eq!(place(&wish, &hosts), Ok(1), "nobody gets fuller than others for it");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    /// Over any hosts in any zones, the numbers of a service's containers differ by one at most between zones.
    #[test]
    fn zones_get_as_many_containers_each(zones in proptest::collection::vec(0u8..4, 1..12), count in 1usize..40) {
        let mut hosts: Vec<Candidate> =
            zones.iter().zip(1..).map(|(zone, id)| labelled(id, &[("zone", &zone.to_string())])).collect();
        let spread = ["node.labels.zone".to_owned()];
        let claim = Claim::default();
        fill(&Wish { spread: &spread, ..wish(&claim) }, &mut hosts, count);
        let mut by_zone: BTreeMap<u8, u32> = BTreeMap::new();
        zones.iter().zip(&hosts).for_each(|(zone, host)| *by_zone.entry(*zone).or_default() += host.count_of(WEB));
        let (least, most) = (by_zone.values().min().expect("a zone"), by_zone.values().max().expect("a zone"));
        prop_assert!(most - least <= 1, "{by_zone:?}");
    }

    /// The order in which hosts are given says nothing, and what is chosen lacks nothing.
    #[test]
    fn the_same_hosts_in_another_order_give_the_same_choice(
        loads in proptest::collection::vec((0u32..3, 0u64..4000, any::<bool>()), 1..10), by in 0usize..10,
    ) {
        let mut hosts: Vec<Candidate> = loads.iter().zip(1..).map(|((own, cpu, is_active), id)| {
            let availability = if *is_active { Availability::Active } else { Availability::Drain };
            let of_service = BTreeMap::from([(WEB, *own)]);
            Candidate { used_cpu_milli: *cpu, availability, of_service, ..host(id) }
        }).collect();
        let claim = Claim { cpu_milli: 1000, ..Claim::default() };
        let wish = wish(&claim);
        let first = place(&wish, &hosts);
        hosts.rotate_left(by % loads.len());
        prop_assert_eq!(&place(&wish, &hosts), &first);
        let fitting = hosts.iter().filter(|host| lack(&wish, host).is_none()).count();
        match first {
            Ok(id) => prop_assert!(hosts.iter().any(|host| host.node_id == id && lack(&wish, host).is_none())),
            Err(_) => prop_assert_eq!(fitting, 0),
        }
    }
}

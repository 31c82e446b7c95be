//! How a service wants its name answered: order, number, lifetime, and what is said while nobody is healthy.

use std::collections::BTreeSet;

use hickory_proto::op::Message;
use remuda_api::assignment::{Assignment, Endpoint, ServiceDns, ServicePort};

use crate::answer::prepared::Scopes;
use crate::answer::reply::{Reply, Transport, reply};
use crate::fixture::{APP, HOST, WEB, assignment, ip, query};
use crate::tests::naming_tests::said;
use crate::view::{Local, View};
use crate::wire::message::{A, SRV};

/// `web` of the fleet with `members` more on host 2, asked for `dns`; its other three are on this host.
fn fleet(members: u32, dns: ServiceDns) -> Assignment {
    let mut fleet = assignment();
    fleet.services[0].dns = Some(dns);
    fleet.services[0].ports = vec![ServicePort { protocol: "tcp".into(), target: 80, ..ServicePort::default() }];
    fleet.endpoints.extend((0..members).map(|n| Endpoint {
        id: 100 + n,
        name: format!("shop-web-{}", 10 + n),
        service_id: 1,
        node_id: 2,
        ip: format!("10.42.0.{}", 200 + n),
        serving: true,
        ..Endpoint::default()
    }));
    fleet
}

fn asked(order: &str) -> ServiceDns {
    ServiceDns { order: order.into(), ..ServiceDns::default() }
}

fn view(fleet: &Assignment) -> View {
    View::build(fleet, &Local::default())
}

fn message(view: &View, name: &str, kind: u16, seed: u64) -> Message {
    let packet = query(name, kind);
    let Reply::Send { bytes, .. } = reply(view, ip(WEB), &packet, Transport::Udp, seed) else { panic!("an answer") };
    Message::from_vec(&bytes).expect("readable")
}

/// The answers to 200 questions.
fn answers(view: &View, name: &str) -> Vec<Vec<String>> {
    let data = |message: Message| message.answers.iter().map(|record| record.data.to_string()).collect();
    (0..200).map(|seed| data(message(view, name, A, seed))).collect()
}

const NEAR: [&str; 3] = [WEB, "10.42.1.2", "10.42.1.3"];

#[test]
fn nearest_gives_members_of_this_host_first_and_draws_among_equals() {
    let answers = answers(&view(&fleet(3, asked("nearest"))), "web");
    for answer in &answers {
        assert_eq!(answer.len(), 6);
        assert!(answer[..3].iter().all(|ip| NEAR.contains(&ip.as_str())), "{answer:?}");
    }
    let at = |index: usize| answers.iter().map(|answer| answer[index].as_str()).collect::<BTreeSet<_>>();
    assert_eq!((at(0), at(3).len()), (NEAR.into(), 3));
}

#[test]
fn single_gives_each_member_alone_in_its_turn() {
    let answers = answers(&view(&fleet(1, asked("single"))), "web.shop");
    assert!(answers.iter().all(|answer| answer.len() == 1));
    assert_eq!(answers.iter().flatten().collect::<BTreeSet<_>>().len(), 4);
}

#[test]
fn stable_is_one_order_in_whatever_order_members_were_learned() {
    let mut fleet = fleet(2, asked("stable"));
    let expected = [WEB, "10.42.0.200", "10.42.0.201", "10.42.1.2", "10.42.1.3"];
    assert!(answers(&view(&fleet), "web").iter().all(|answer| *answer == expected));
    fleet.endpoints.reverse();
    assert!(answers(&view(&fleet), "web").iter().all(|answer| *answer == expected));
}

#[test]
fn a_limit_leaves_out_others_each_time_and_the_nearest_last() {
    let dns = |order| ServiceDns { limit: 2, ..asked(order) };
    let shuffled = answers(&view(&fleet(1, dns(""))), "web");
    assert!(shuffled.iter().all(|answer| answer.len() == 2));
    assert_eq!(shuffled.iter().flatten().collect::<BTreeSet<_>>().len(), 4);
    let nearest = answers(&view(&fleet(1, dns("nearest"))), "web");
    assert_eq!(nearest.iter().flatten().map(String::as_str).collect::<BTreeSet<_>>(), NEAR.into());
    assert!(!message(&view(&fleet(1, dns(""))), "web", A, 1).metadata.truncation, "nothing is missing");
}

#[test]
fn a_ttl_is_said_of_the_services_records_and_never_of_their_absence() {
    for ttl_s in [0, 60] {
        let mut fleet = fleet(0, ServiceDns { ttl_s: Some(ttl_s), ..ServiceDns::default() });
        let answer = message(&view(&fleet), "web", A, 1);
        assert!(answer.answers.iter().all(|record| record.ttl == ttl_s));
        let port = message(&view(&fleet), "_80._tcp.web", SRV, 1);
        assert!(port.answers.iter().all(|record| record.ttl == ttl_s));
        assert!(port.additionals.iter().all(|record| record.ttl == 1), "as by their own names");
        fleet.endpoints.clear();
        assert_eq!(message(&view(&fleet), "web", A, 1).authorities[0].ttl, 1);
    }
}

#[test]
fn clients_that_ask_for_a_port_are_told_the_order_as_priorities() {
    let priorities = |order| {
        let message = message(&view(&fleet(2, asked(order))), "_80._tcp.web", SRV, 5);
        let data = message.answers.iter().map(|record| record.data.to_string());
        data.filter_map(|data| data.split(' ').next().map(str::to_owned)).collect::<Vec<_>>().concat()
    };
    assert_eq!(["", "single", "nearest", "stable"].map(priorities), ["00000", "0", "00011", "01234"]);
}

#[test]
fn other_names_of_the_service_are_answered_as_ever() {
    let view = view(&fleet(0, ServiceDns { ttl_s: Some(9), ..asked("single") }));
    let all = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3";
    assert_eq!(said(&view, APP, "tasks.web.shop", A), all);
    for name in ["tasks.web", "vip.web", "2.web", "shop-web-2"] {
        assert_eq!(message(&view, name, A, 1).answers[0].ttl, 1, "{name}");
    }
}

#[test]
fn services_that_share_a_name_are_asked_for_one_manner_or_have_none() {
    let mut fleet = assignment();
    let count = |fleet: &Assignment| said(&view(fleet), APP, "store", A).split(' ').skip(1).count();
    fleet.services[5].dns = Some(asked("single"));
    assert_eq!(count(&fleet), 2);
    fleet.services[6].dns = Some(asked("single"));
    assert_eq!(count(&fleet), 1);
}

#[test]
fn the_last_resort_are_those_that_run_and_only_while_nobody_serves() {
    let mut fleet = fleet(0, ServiceDns { last_resort: true, ..ServiceDns::default() });
    let unhealthy = |endpoint: &mut Endpoint| (endpoint.serving, endpoint.draining) = (false, true);
    fleet.endpoints[..2].iter_mut().for_each(unhealthy);
    assert_eq!(said(&view(&fleet), HOST, "web.shop", A), "NOERROR 10.42.1.3");
    unhealthy(&mut fleet.endpoints[2]);
    let all = "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3";
    assert_eq!(said(&view(&fleet), HOST, "web.shop", A), all, "the fourth does not run");
    assert_eq!(said(&view(&fleet), HOST, "_80._tcp.web.shop", SRV), "NOERROR [SOA of shop.]");
    assert_eq!(said(&view(&fleet), HOST, "tasks.web.shop", A), "NOERROR [SOA of shop.]");
    fleet.endpoints[2].silent = true;
    assert_eq!(said(&view(&fleet), HOST, "web.shop", A), "NOERROR 10.42.0.5 10.42.1.2", "its host is dead");
    fleet.services[0].leaving = true;
    assert_eq!(said(&view(&fleet), HOST, "web.shop", A), "NOERROR [SOA of shop.]");
    (fleet.services[0].leaving, fleet.services[0].dns) = (false, None);
    assert_eq!(said(&view(&fleet), HOST, "web.shop", A), "NOERROR [SOA of shop.]");
}

#[test]
fn what_is_unhealthy_by_this_hosts_own_word_is_a_last_resort_too() {
    let fleet = fleet(0, ServiceDns { last_resort: true, ..ServiceDns::default() });
    let told = |gone: &[u32]| {
        let local = Local { gone: gone.iter().copied().collect(), ..Local::default() };
        said(&View::build(&fleet, &local), WEB, "web", A)
    };
    assert_eq!(told(&[11, 12]), "NOERROR 10.42.1.3");
    assert_eq!(told(&[11, 12, 13]), "NOERROR 10.42.0.5 10.42.1.2 10.42.1.3");
}

#[test]
fn the_kernel_is_given_names_that_it_can_answer_as_the_name_server_does() {
    let given = |dns: ServiceDns| {
        let fleet = fleet(0, dns);
        let view = view(&fleet);
        let mut scopes = Scopes::default();
        scopes.follow(&view);
        let prepared = scopes.prepare(&view, &fleet.services[..1], None);
        assert!(prepared.len() > 2, "also where there is no answer: an old one goes");
        prepared.iter().filter(|(_, answer)| answer.is_some()).count()
    };
    let everywhere = given(ServiceDns::default());
    assert!(everywhere > 2);
    assert_eq!(given(ServiceDns { last_resort: true, ..ServiceDns::default() }), everywhere);
    assert_eq!(given(ServiceDns { ttl_s: Some(1), ..asked("shuffle") }), everywhere);
    for order in ["single", "stable", "nearest"] {
        assert_eq!(given(asked(order)), 0, "{order}");
    }
    assert_eq!(given(ServiceDns { limit: 2, ..ServiceDns::default() }), 0);
    assert_eq!(given(ServiceDns { ttl_s: Some(30), ..ServiceDns::default() }), 0);
}

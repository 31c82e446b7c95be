use std::collections::BTreeSet;

use super::*;
use crate::fixture::{assignment, query};
use crate::tests::serving_tests::{LIMIT, exchange, start};
use crate::view::{Local, View};
use crate::wire::message::A;

fn client(server: &crate::Server) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("loopback is free");
    socket.connect(server.addresses()[0]).expect("connected");
    socket.set_read_timeout(Some(LIMIT)).expect("set");
    socket
}

fn received(client: &UdpSocket) -> Vec<u8> {
    let mut buffer = vec![0; 4096];
    let len_bytes = client.recv(&mut buffer).expect("an answer");
    buffer.truncate(len_bytes);
    buffer
}

#[tokio::test]
async fn more_queries_than_a_batch_holds_are_all_answered_each_with_its_own_id() {
    let server = start(Vec::new());
    let client = client(&server);
    let ids: BTreeSet<[u8; 2]> = (0..100).map(|n| [7, n]).collect();
    for id in &ids {
        let mut packet = query("web.shop", A);
        packet[..2].copy_from_slice(id);
        client.send(&packet).expect("sent");
    }
    let answered = ids.iter().map(|_| received(&client)).inspect(|answer| assert_eq!(answer[7], 3));
    assert_eq!(answered.map(|answer| [answer[0], answer[1]]).collect::<BTreeSet<_>>(), ids);
}

#[tokio::test]
async fn answers_are_timed_by_how_they_came_to_be_in_one_batch_of_eight() {
    let server = start(Vec::new());
    let client = client(&server);
    // One at a time, so each is a batch of its own; the second is a copy of the first.
    for _ in 0..=2 * BATCHES_PER_TIMED {
        client.send(&query("web.shop", A)).expect("sent");
        received(&client);
    }
    let counts = || server.stats().times.into_iter().map(|(way, times)| (way, times.count)).collect::<Vec<_>>();
    let expected = [(DnsWay::Ready, 2), (DnsWay::Full, 1), (DnsWay::Remembered, 0), (DnsWay::Forwarded, 0)];
    let begin = Instant::now();
    while counts() != expected {
        assert!(begin.elapsed() < LIMIT, "{:?}", counts());
        thread::yield_now();
    }
}

#[tokio::test]
async fn datagrams_that_are_no_queries_hold_up_nobody() {
    let server = start(Vec::new());
    let client = client(&server);
    for odd in [&[][..], &[0; 11], &[0xff; 9000]] {
        client.send(odd).expect("sent");
    }
    client.send(&query("web.shop", A)).expect("sent");
    assert_eq!(received(&client)[7], 3);
    let stats = server.stats();
    assert_eq!((stats.get(Counter::QueriesUdp), stats.get(Counter::DropNotAQuery)), (4, 3));
}

#[test]
fn an_answer_that_cannot_be_sent_is_counted_and_the_others_go() {
    let [server, client] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").expect("loopback is free"));
    let to = client.local_addr().expect("bound");
    let nowhere = SocketAddr::new(to.ip(), 0);
    let mut answers = Answers::new();
    for (to, text) in [(nowhere, "a"), (to, "b"), (to, ""), (nowhere, "c"), (nowhere, "d"), (to, "e")] {
        answers.add(to, |answer| answer.extend(text.bytes()));
    }
    assert_eq!(answers.send(&server), 3);
    assert_eq!([received(&client), received(&client)], [b"b", b"e"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn who_asks_over_ipv6_is_answered_there() {
    let listen = vec!["[::1]:0".parse().expect("an address")];
    if let Err(cause) = UdpSocket::bind(&*listen) {
        return remuda_lab::skip(&format!("this machine has no IPv6 loopback ({cause})"));
    }
    let server = crate::Server::start(listen, crate::fixture::view(), crate::Upstreams::fixed(Vec::new()));
    let server = server.expect("loopback is free");
    let client = UdpSocket::bind("[::1]:0").expect("loopback is free");
    client.connect(server.addresses()[0]).expect("connected");
    client.set_read_timeout(Some(LIMIT)).expect("set");
    for name in ["web.shop", "web.shop", "example.org"] {
        client.send(&query(name, A)).expect("sent");
        assert_eq!(received(&client)[3] & 0x0f, if name == "web.shop" { 0 } else { 2 }, "{name}");
    }
}

#[tokio::test]
async fn who_asks_again_after_a_change_hears_of_it() {
    let server = start(Vec::new());
    let (client, packet) = (client(&server), query("vip.web.shop", A));
    for last in [7, 8, 9] {
        let mut fleet = assignment();
        fleet.services[0].vip = format!("10.43.0.{last}");
        server.publish(View::build(&fleet, &Local::default()));
        for _ in 0..2 {
            client.send(&packet).expect("sent");
            assert_eq!(received(&client).last(), Some(&last));
        }
    }
}

#[tokio::test]
async fn after_the_drop_no_thread_holds_a_socket() {
    let server = start(Vec::new());
    let address = server.addresses()[0];
    exchange(&server, &query("web.shop", A)).await;
    drop(server);
    UdpSocket::bind(address).expect("whoever shares no port gets it at once");
}

#[test]
fn answers_that_travel_as_one_arrive_apart_in_order_and_at_their_own_clients() {
    let [server, one, other] = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").expect("loopback is free"));
    let [to_one, to_other] = [&one, &other].map(|client| client.local_addr().expect("bound"));
    let nowhere = SocketAddr::new(to_one.ip(), 0);
    let mut answers = Answers::new();
    for (to, texts) in [(to_one, "a bb cc dd ee"), (to_other, "ff gg hh ii j"), (nowhere, "k l m n"), (to_one, "o")] {
        texts.split(' ').for_each(|text| answers.add(to, |answer| answer.extend(text.bytes())));
    }
    assert_eq!(answers.send(&server), 4);
    for (client, texts) in [(one, "a bb cc dd ee o"), (other, "ff gg hh ii j")] {
        client.set_read_timeout(Some(LIMIT)).expect("set");
        texts.split(' ').for_each(|text| assert_eq!(received(&client), text.as_bytes()));
    }
}

//! Floods, hoards, bombs and lies, from containers and from resolvers: others are answered, and what is shed is counted.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::fixture::{APP, WEB, opt, query, view};
use crate::forward::PATIENCE_MIN;
use crate::limit::Limit;
use crate::server::Server;
use crate::server::batch::BATCH;
use crate::server::udp::WAITING_PER_ASKER_MAX;
use crate::stats::Counter;
use crate::tests::outside_tests::leading_to;
use crate::tests::serving_tests::{
    FORWARDED, asked, exchange, framed, honest, local, read_framed, silent, start, upstream,
};
use crate::wire::message::A;
use crate::{Sockets, Upstreams};

const GREEDY: &str = "127.0.0.2:0";
const MODEST: &str = "127.0.0.3:0";

/// A client at `from`; it waits for an answer until the test counts as hung.
fn client(server: &Server, from: &str) -> UdpSocket {
    let socket = UdpSocket::bind(from).expect("loopback is free");
    socket.connect(server.addresses()[0]).expect("connected");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    socket
}

/// A server that forwards at most 64 queries of one client at a time.
fn with_64_places(upstream: SocketAddr) -> Server {
    let sockets = (0..10).find_map(|_| Sockets::open(local(0)).ok()).expect("loopback is free");
    let limit = Limit::new(256, 64, PATIENCE_MIN);
    Server::serve_within(vec![sockets], view(), Upstreams::fixed(vec![upstream]), limit).expect("it starts")
}

#[tokio::test]
async fn a_burst_of_1000_external_names_is_answered_and_starves_no_other_client() {
    const BURST: usize = 1000;
    if !nix::unistd::geteuid().is_root() {
        return remuda_lab::skip("only root can enlarge the socket's buffer enough");
    }
    let slow = tokio::net::UdpSocket::bind(local(0)).await.expect("loopback is free");
    let server = start(vec![slow.local_addr().expect("bound")]);
    let greedy = client(&server, GREEDY);
    (0..BURST).for_each(|n| assert!(greedy.send(&query(&format!("{n}.example.org"), A)).is_ok()));
    // The upstream responds to the burst only after the other client has its answer.
    let (mut held, mut packet) = (Vec::new(), [0; 512]);
    let mut other = std::pin::pin!(asked(&server, APP, "example.org"));
    let mut is_other_answered = false;
    while count(&server, &[Counter::NoError]) < BURST as u64 {
        tokio::select! {
            (_, records) = &mut other, if !is_other_answered => {
                assert_eq!(records, [FORWARDED]);
                is_other_answered = true;
            }
            Ok((len, from)) = slow.recv_from(&mut packet) => held.push((honest(&packet[..len]).remove(0), from)),
            () = tokio::time::sleep(Duration::from_millis(10)) => {}
        }
        for (answer, to) in held.extract_if(.., |(answer, _)| is_other_answered || !answer[13].is_ascii_digit()) {
            slow.send_to(&answer, to).await.expect("sent");
        }
        let lost = [Counter::ForwardOverLimit, Counter::ForwardGaveWay, Counter::ForwardFailed];
        assert_eq!(count(&server, &lost) + count(&server, &[Counter::DropAskerOverBudget, Counter::DropNotTaken]), 0);
    }
}

fn count(server: &Server, counters: &[Counter]) -> u64 {
    let stats = server.stats();
    counters.iter().map(|counter| stats.get(*counter)).sum()
}

#[tokio::test]
async fn who_asks_too_much_at_once_loses_questions_and_nobody_else_does() {
    const FLOOD: usize = WAITING_PER_ASKER_MAX + 88;
    if !nix::unistd::geteuid().is_root() {
        return remuda_lab::skip("only root can enlarge the socket's buffer enough");
    }
    let server = start(Vec::new());
    let (greedy, packet) = (client(&server, GREEDY), query("web.shop", A));
    // So many that each thread has some of them, and of the greedy one's as well.
    let modest: Vec<UdpSocket> = (0..20).map(|_| client(&server, MODEST)).collect();
    let flood = || (0..FLOOD / 2).for_each(|_| assert!(greedy.send(&packet).is_ok()));
    server.change(|_| {
        // Nobody is answered meanwhile.
        flood();
        modest.iter().for_each(|client| assert!(client.send(&packet).is_ok()));
        flood();
    });
    for client in &modest {
        assert!(client.recv(&mut [0; 512]).is_ok_and(|len_bytes| len_bytes > packet.len()));
    }
    let lost = [Counter::DropAskerOverBudget, Counter::DropNotTaken];
    while count(&server, &[&lost[..], &[Counter::NoError]].concat()) < FLOOD as u64 + 20 {
        tokio::task::yield_now().await;
    }
    // A thread holds so many questions of one asker, and may have begun with a batch.
    let (lost, too_many) = (count(&server, &lost) as usize, FLOOD - WAITING_PER_ASKER_MAX);
    assert!((too_many - BATCH..=too_many).contains(&lost), "{lost}");
    assert!(count(&server, &[Counter::DropAskerOverBudget]) > 0);
    assert_eq!(count(&server, &[Counter::DropOverload]), 0);
}

#[tokio::test]
async fn bombs_get_a_header_at_most_and_the_next_question_an_answer() {
    let server = start(Vec::new());
    let header = &query("", A)[..12];
    let with_counts = |counts: [u8; 8], rest: &[u8]| [&header[..4], &counts, rest].concat();
    let question = &query("web.shop", A)[12..];
    let to_itself = [0xc0, 12, 0, 1, 0, 1];
    let to_each_other = [0xc0, 14, 0xc0, 12, 0, 1, 0, 1];
    let bombs = [
        with_counts([0xff; 8], question),
        with_counts([0, 1, 0xff, 0xff, 0, 0, 0, 0], question),
        with_counts([0, 1, 0, 0, 0xff, 0xff, 0, 0], question),
        with_counts([0, 1, 0, 0, 0, 0, 0xff, 0xff], question),
        with_counts([0, 1, 0, 0, 0, 0, 0, 2], &[question, &opt(1232, 0, 0), &opt(1232, 0, 0)].concat()),
        with_counts([0, 1, 0, 0, 0, 0, 0, 0], &to_itself),
        with_counts([0, 1, 0, 0, 0, 0, 0, 0], &to_each_other),
        with_counts([0, 1, 0, 0, 0, 0, 0, 1], &[question, &[0xc0, 12], &opt(1232, 0, 0)[1..]].concat()),
        with_counts([0, 1, 0, 0, 0, 0, 0, 0], &[63; 4000]),
    ];
    let mut stream = TcpStream::connect(server.addresses()[0]).await.expect("connected");
    for bomb in bombs {
        stream.write_all(&framed(&bomb)).await.expect("sent");
        for answer in [exchange(&server, &bomb).await, read_framed(&mut stream).await] {
            assert_eq!((answer.len(), answer[3] & 0x0f, &answer[4..]), (12, 1, &[0; 8][..]), "{bomb:?}");
        }
    }
    assert_eq!(exchange(&server, &query("web.shop", A)).await[7], 3);
}

#[tokio::test]
async fn lies_of_a_resolver_end_in_an_answer_and_the_truth_is_believed_after_them() {
    /// The first letter of the name chooses the lie.
    fn lying(asked: &[u8]) -> Vec<Vec<u8>> {
        let mut answer = honest(asked).remove(0);
        let record_at = asked.len() - if asked[11] == 1 { 11 } else { 0 };
        match asked[13] {
            b'0' => answer[4..12].fill(0xff),
            b'1' => answer[6..12].fill(0xff),
            b'2' => answer[record_at + 1] = record_at as u8, // a name that leads to itself
            b'3' => answer[record_at + 10..record_at + 12].fill(0xff), // data as long as can be
            b'4' => {
                // An alias that leads to itself.
                answer.truncate(record_at);
                answer[11] = 0;
                answer.extend([0xc0, 12, 0, 5, 0, 1, 0, 0, 0, 77, 0, 2, 0xc0, record_at as u8 + 12]);
            }
            b'5' => answer.truncate(record_at),
            _ => (),
        }
        vec![answer]
    }
    let server = start(vec![upstream(lying).await]);
    for lie in 0..6 {
        let name = format!("{lie}.example.org");
        // As it is, behind a name of ours, and as `remuda dns` shows it.
        exchange(&server, &query(&name, A)).await;
        leading_to(&server, &name);
        exchange(&server, &query("db.shop", A)).await;
        let _ = server.resolve(WEB.parse().expect("an address"), &name, "A").await;
        assert_eq!(asked(&server, APP, "example.org").await.1, [FORWARDED], "after lie {lie}");
    }
}

/// A resolver that has only long answers, of which it sends a byte now and then.
async fn dripping() -> SocketAddr {
    fn cut(asked: &[u8]) -> Vec<Vec<u8>> {
        let mut answer = asked.to_vec();
        answer[2] |= 0x82;
        vec![answer]
    }
    let (udp, tcp) = loop {
        let udp = tokio::net::UdpSocket::bind(local(0)).await.expect("loopback is free");
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().expect("bound")).await {
            break (udp, tcp);
        }
    };
    let address = udp.local_addr().expect("bound");
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((len_bytes, from)) = udp.recv_from(&mut buffer).await {
            udp.send_to(&cut(&buffer[..len_bytes])[0], from).await.expect("sent");
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            tokio::spawn(async move {
                while stream.write_u8(0xff).await.is_ok() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn a_resolver_that_drips_is_given_up_and_names_of_the_fleet_do_not_wait_for_it() {
    let server = start(vec![dripping().await]);
    let slow = asked(&server, WEB, "example.org");
    let own = async {
        let answered = asked(&server, APP, "web.shop").await;
        assert_eq!(server.stats().get(Counter::ForwardFailed), 0, "the other one still waits");
        answered
    };
    let (slow, own) = tokio::join!(slow, own);
    assert_eq!((slow.0.as_str(), own.1.len()), ("SERVFAIL", 3));
}

#[tokio::test]
async fn names_that_nobody_answers_give_way_to_others_after_a_while() {
    fn mostly_silent(asked: &[u8]) -> Vec<Vec<u8>> {
        if asked[13] == b'0' { Vec::new() } else { honest(asked) }
    }
    let server = with_64_places(upstream(mostly_silent).await);
    let client = client(&server, GREEDY);
    for _ in 0..64 {
        client.send(&query("0.example.org", A)).expect("sent");
    }
    while server.stats().get(Counter::UpstreamQueries) < 64 {
        tokio::task::yield_now().await;
    }
    // Refused as long as all of them may still be answered.
    let mut answer = vec![0; 512];
    while answer[3] & 0x0f != 0 || answer[7] == 0 {
        client.send(&query("example.org", A)).expect("sent");
        tokio::task::yield_now().await;
        client.set_nonblocking(true).expect("set");
        let _ = client.recv(&mut answer);
    }
    assert_eq!(server.stats().get(Counter::ForwardFailed), 0, "nobody was given up for being silent");
    assert!(server.stats().get(Counter::ForwardGaveWay) >= 1);
}

#[tokio::test]
async fn one_asker_waiting_for_a_slow_upstream_leaves_own_names_and_other_askers_alone() {
    let server = with_64_places(upstream(silent).await);
    let socket = tokio::net::UdpSocket::bind(local(0)).await.expect("free");
    let storm = query("example.org", A);
    let count = |counter| server.stats().get(counter);
    // A query over the limit is refused, or displaces one that has waited for 200 ms.
    let shed = || count(Counter::ForwardOverLimit) + count(Counter::ForwardGaveWay);
    // 200 queries overflow the receive buffer of a thread that waits for the CPU, so each batch must have been counted.
    for batch in 1..=8_u64 {
        if batch == 8 {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        for _ in 0..25 {
            socket.send_to(&storm, server.addresses()[0]).await.expect("sent");
        }
        while shed() < (batch * 25).saturating_sub(64) && count(Counter::ForwardFailed) == 0 {
            tokio::task::yield_now().await;
        }
    }
    exchange(&server, &query("web.shop", A)).await;
    assert_eq!(count(Counter::ForwardFailed), 0, "all that wait for the upstream still do");
    assert_eq!(shed(), 136, "64 wait");
    assert_ne!(count(Counter::ForwardGaveWay), 0, "the last batch displaces older queries");
}

/// A connection from 127.0.0.2.
async fn connect(server: &Server) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(GREEDY.parse().expect("an address")).expect("loopback is free");
    socket.connect(server.addresses()[0]).await.expect("connected")
}

#[tokio::test]
async fn connections_that_ask_nothing_give_way_to_one_that_does() {
    let server = start(Vec::new());
    let mut held = Vec::new();
    for _ in 0..32 {
        held.push(connect(&server).await);
    }
    let packet = framed(&query("web.shop", A));
    // Refused as long as the others may be about to ask.
    while server.stats().get(Counter::NoError) == 0 {
        let mut stream = connect(&server).await;
        let _ = stream.write_all(&packet).await;
        let _ = stream.read_u16().await;
    }
    assert_eq!(server.stats().get(Counter::DropTcpGaveWay), 1);
    assert!(held[0].read_u8().await.is_err(), "it was the first one");
}

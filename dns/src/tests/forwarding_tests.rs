//! Other people's names over real sockets: what is asked again, what is remembered, what is told when upstreams fail.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::io::AsyncWriteExt;

use crate::fixture::{APP, VAULT, WEB, answer_to, query, record, view};
use crate::fixture::{assignment, ip};
use crate::stats::Counter;
use crate::tests::serving_tests::{
    FORWARDED, LIMIT, asked, connect, exchange, framed, honest, local, read_framed, start, upstream,
};
use crate::view::{Local, View};
use crate::wire::message::{A, MX, SRV, TXT};
use crate::{Server, Upstreams};

#[tokio::test]
async fn who_asks_second_is_told_what_the_first_heard_but_not_on_internal_networks() {
    let server = start(vec![upstream(honest).await]);
    for asker in [WEB, APP, WEB] {
        assert_eq!(asked(&server, asker, "eXample.org").await.1, [FORWARDED.replace("exa", "eXa")]);
    }
    let bytes = exchange(&server, &query("EXAMPLE.org", A)).await;
    assert_eq!((&bytes[..2], &bytes[12..20]), (&[0x12, 0x34][..], &b"\x07EXAMPLE"[..]));
    assert_eq!(asked(&server, VAULT, "example.org").await.0, "NXDOMAIN");
    let stats = server.stats();
    let counted =
        [Counter::UpstreamQueries, Counter::Forwarded, Counter::ForwardKnown].map(|counter| stats.get(counter));
    assert_eq!(counted, [1, 1, 3]);
}

#[tokio::test]
async fn when_upstreams_fail_the_last_answer_is_told_for_half_a_minute_more() {
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    /// Answers once, for a second; fails from then on.
    fn once(packet: &[u8]) -> Vec<Vec<u8>> {
        let address = [record(A, 1, &[198, 51, 100, 1])];
        match ASKED.fetch_add(1, Ordering::Relaxed) {
            0 => vec![answer_to(packet, 0, [&address, &[], &[]])],
            _ => vec![answer_to(packet, 2, [&[], &[], &[]])],
        }
    }
    let server = start(vec![upstream(once).await]);
    assert_eq!(asked(&server, WEB, "example.org").await.1, ["example.org. 1 IN A 198.51.100.1"]);
    tokio::time::sleep(Duration::from_millis(1_050)).await;
    for _ in 0..2 {
        assert_eq!(asked(&server, WEB, "example.org").await.1, ["example.org. 30 IN A 198.51.100.1"]);
    }
    assert_eq!(ASKED.load(Ordering::Relaxed), 2, "after a failure it is left alone for a while");
    assert_eq!(asked(&server, WEB, "other.example.org").await.0, "SERVFAIL", "nothing was ever heard of it");
    assert_eq!(server.stats().get(Counter::ForwardStale), 2);
}

#[tokio::test]
async fn a_popular_answer_is_fetched_again_before_it_ends() {
    fn for_two_seconds(packet: &[u8]) -> Vec<Vec<u8>> {
        vec![answer_to(packet, 0, [&[record(A, 2, &[198, 51, 100, 1])], &[], &[]])]
    }
    let server = start(vec![upstream(for_two_seconds).await]);
    let counts = |counters: [Counter; 3]| counters.map(|counter| server.stats().get(counter));
    let begin = Instant::now();
    loop {
        assert_eq!(asked(&server, WEB, "example.org").await.0, "NOERROR");
        tokio::time::sleep(Duration::from_millis(20)).await;
        // Who sleeps through the last part of its time waits for the next one.
        let [refreshes, waits, queries] =
            counts([Counter::UpstreamRefreshes, Counter::Forwarded, Counter::UpstreamQueries]);
        if refreshes > 0 && queries >= waits + refreshes {
            break;
        }
        assert!(begin.elapsed() < LIMIT, "{refreshes} refreshes, {waits} waited, {queries} queries");
    }
}

#[tokio::test]
async fn answers_are_counted_by_code_and_type_whoever_gave_them() {
    fn odd(packet: &[u8]) -> Vec<Vec<u8>> {
        if packet[12..].contains(&b'9') { vec![answer_to(packet, 9, [&[], &[], &[]])] } else { honest(packet) }
    }
    let server = start(vec![upstream(odd).await]);
    let questions = [
        ("example.org", A),               // asked of others
        ("example.org", A),               // remembered
        ("_ipp._tcp.printer.local", SRV), // asked of others: longer than what multicast knows
        ("printer.local", TXT),           // nobody else's business
        ("notauth9.org", MX),             // a code we never say
        ("web.shop", A),                  // ours
    ];
    for (name, kind) in questions {
        exchange(&server, &query(name, kind)).await;
    }
    let mut stream = connect(&server).await;
    stream.write_all(&framed(&query("example.org", A))).await.expect("sent");
    read_framed(&mut stream).await;
    let stats = server.stats();
    let of = |metric: &str| -> Vec<(&str, u64)> {
        let rows = stats.rows().filter(|(name, _, count)| *name == metric && *count > 0);
        rows.map(|(_, (_, value), count)| (value, count)).collect()
    };
    assert_eq!(of("dns_answers_total"), [("NOERROR", 5), ("NXDOMAIN", 1), ("other", 1)]);
    assert_eq!(of("dns_answered_types_total"), [("A", 4), ("SRV", 1), ("TXT", 1), ("MX", 1)]);
}

/// An upstream that knows no EDNS, as RFC 1035 left it.
#[tokio::test]
async fn an_upstream_that_does_not_understand_edns_is_asked_without() {
    fn old(packet: &[u8]) -> Vec<Vec<u8>> {
        if packet[11] == 0 { honest(packet) } else { vec![answer_to(packet, 1, [&[], &[], &[]])] }
    }
    let server = start(vec![upstream(old).await]);
    let bytes = exchange(&server, &crate::fixture::query_edns("example.org", A, 1232, 0)).await;
    assert_eq!((bytes[3] & 0x0f, bytes[7]), (0, 1));
}

#[tokio::test]
async fn no_upstream_hears_of_names_that_only_this_host_or_site_knows() {
    let server = start(vec![upstream(honest).await]);
    for name in
        ["printer.home.arpa", "printer.local", "x.invalid", "nope.remuda.internal", "1.0.0.0.in-addr.arpa", "db"]
    {
        assert_eq!(asked(&server, WEB, name).await.0, "NXDOMAIN", "{name}");
    }
    for kind in [MX, SRV, TXT] {
        assert_eq!(exchange(&server, &query("db", kind)).await[3] & 0x0f, 3, "type {kind}");
    }
    assert_eq!(asked(&server, WEB, "app.localhost").await.1, ["app.localhost. 1 IN A 127.0.0.1"]);
    assert_eq!(server.stats().get(Counter::UpstreamQueries), 0);
}

#[tokio::test]
async fn a_bare_name_that_nobody_here_has_means_what_the_host_finds_by_it() {
    /// Knows `mail.lab.example`, and would tell who asks for `db` alone.
    fn site(packet: &[u8]) -> Vec<Vec<u8>> {
        let name = packet[12..].to_ascii_lowercase();
        let is_known = name.starts_with(b"\x04mail\x03lab\x07example") || name.starts_with(b"\x02db\0");
        if is_known { honest(packet) } else { vec![answer_to(packet, 3, [&[], &[], &[]])] }
    }
    let upstreams = vec![upstream(site).await];
    let start = |_| {
        let upstreams = Upstreams::fixed(upstreams.clone()).searching(&["corp.example", "lab.example"]);
        Server::start(vec![local(0)], view(), upstreams).ok()
    };
    // A port that is free over UDP may be some other test's connection over TCP.
    let server = (0..10).find_map(start).expect("loopback is free");
    let found = ["mail. 1 IN CNAME mail.lab.example.".to_owned(), FORWARDED.replace("example.org", "mail.lab.example")];
    assert_eq!(asked(&server, WEB, "mail").await, ("NOERROR".into(), found.to_vec()));
    assert_eq!(asked(&server, WEB, "db").await, ("NXDOMAIN".into(), Vec::new()));
    assert_eq!(asked(&server, VAULT, "mail").await.0, "NXDOMAIN", "on an internal network");
    assert_eq!(server.stats().get(Counter::UpstreamQueries), 4, "in both zones for each");
}

#[tokio::test]
async fn an_upstream_that_spells_names_its_own_way_is_believed_over_tcp() {
    fn lowering(packet: &[u8]) -> Vec<Vec<u8>> {
        let mut answer = honest(packet).remove(0);
        answer[12..40].make_ascii_lowercase();
        vec![answer]
    }
    let server = start(vec![upstream(lowering).await]);
    let name = "a-name-of-many-letters.example.org"; // all lower by chance: once in 2^28
    assert_eq!(asked(&server, WEB, name).await.1, [format!("a-name-of-many-letters.{FORWARDED}")]);
    let stats = server.stats();
    assert_eq!((stats.get(Counter::UpstreamMisspelt), stats.get(Counter::UpstreamErrors)), (1, 0));
}

#[tokio::test]
async fn an_answer_that_comes_after_the_question_was_asked_again_is_heard() {
    let socket = tokio::net::UdpSocket::bind(local(0)).await.expect("loopback is free");
    let server = start(vec![socket.local_addr().expect("bound")]);
    let slow = async {
        let (mut first, mut second) = ([0; 512], [0; 512]);
        let (len_bytes, from) = socket.recv_from(&mut first).await.expect("a question");
        socket.recv_from(&mut second).await.expect("and once more");
        socket.send_to(&honest(&first[..len_bytes])[0], from).await.expect("sent");
    };
    let (told, ()) = tokio::join!(asked(&server, WEB, "example.org"), slow);
    assert_eq!(told.1, [FORWARDED]);
}

#[tokio::test]
async fn of_an_answer_that_is_too_large_a_client_hears_a_part_also_behind_a_name_of_ours() {
    fn many(packet: &[u8]) -> Vec<Vec<u8>> {
        let addresses: Vec<_> = (0..60).map(|n| record(A, 60, &[198, 51, 100, n])).collect();
        vec![answer_to(packet, 0, [&addresses, &[], &[]])]
    }
    let server = start(vec![upstream(many).await]);
    let mut fleet = assignment();
    fleet.services[2].hostname = "example.org".into();
    server.publish(View::build(&fleet, &Local::default()));
    for (name, all) in [("example.org", 60), ("idle.shop", 61)] {
        let bytes = exchange(&server, &query(name, A)).await;
        let part = hickory_proto::op::Message::from_vec(&bytes).expect("hickory reads it");
        assert!(bytes.len() <= 512 && part.metadata.truncation && part.answers.len() > 15, "{part:?}");
        assert_eq!(server.resolve(ip(WEB), name, "A").await.expect("an answer").answers.len(), all);
    }
}

#[tokio::test]
async fn an_upstream_with_an_ipv6_address_is_queried() {
    let Ok(socket) = tokio::net::UdpSocket::bind("[::1]:0").await else {
        return eprintln!("skipped: this machine has no IPv6 loopback address");
    };
    let server = start(vec![socket.local_addr().unwrap()]);
    tokio::spawn(async move {
        let mut packet = [0; 512];
        let (len, from) = socket.recv_from(&mut packet).await.unwrap();
        socket.send_to(&honest(&packet[..len])[0], from).await.unwrap();
    });
    assert_eq!(asked(&server, WEB, "example.org").await.1, [FORWARDED]);
}

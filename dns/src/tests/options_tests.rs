//! Options of EDNS: cookies, who answers, and why so; read by another decoder.

use hickory_proto::op::Message;
use hickory_proto::rr::rdata::opt::{EdnsCode, EdnsOption};

use crate::answer::reply::{Reply, Transport, reply};
use crate::fixture::{HOST, VAULT, WEB, answer_to, crowded, ip, opt, query, query_options, record, view};
use crate::tests::serving_tests::{exchange, honest, start, upstream};
use crate::view::View;
use crate::wire::message::{A, AAAA};

const SERVER_ID: (u16, &[u8]) = (3, &[]);
const COOKIE: (u16, &[u8]) = (10, b"clients!");
const UNKNOWN: (u16, &[u8]) = (100, b"whatever");

/// The data of the option with this code in an answer.
fn option(bytes: &[u8], code: u16) -> Option<Vec<u8>> {
    let edns = Message::from_vec(bytes).expect("hickory reads it").edns?;
    edns.option(EdnsCode::from(code)).map(|option| match option {
        EdnsOption::NSID(server) => server.as_ref().to_vec(),
        EdnsOption::Unknown(_, data) => data.clone(),
        other => panic!("{other:?}"),
    })
}

/// Code and text of the extended error in an answer.
fn why(bytes: &[u8]) -> Option<(u8, String)> {
    option(bytes, 15).map(|error| (error[1], String::from_utf8_lossy(&error[2..]).into_owned()))
}

fn answered(view: &View, asker: &str, packet: &[u8]) -> Vec<u8> {
    match reply(view, ip(asker), packet, Transport::Udp, 1) {
        Reply::Send { bytes, .. } => bytes,
        other => panic!("an answer, not {other:?}"),
    }
}

#[test]
fn who_asks_is_told_which_host_answers_from_which_generation() {
    let answer = answered(&view(), WEB, &query_options("web.shop", A, &[SERVER_ID]));
    assert_eq!(option(&answer, 3).expect("said"), b"h1 generation=42");
    assert_eq!(option(&answered(&view(), WEB, &query_options("web.shop", A, &[UNKNOWN])), 3), None);
}

#[test]
fn an_empty_answer_says_why_to_those_who_ask_with_edns() {
    for (asker, name, kind, expected) in [
        (WEB, "idle", A, Some((0, "no member of this service is healthy"))),
        (WEB, "tasks.idle", A, Some((0, "no member of this service is healthy"))),
        (HOST, "idle.shop.default.remuda.internal", AAAA, Some((0, "no member of this service is healthy"))),
        (WEB, "shop-idle-1", A, Some((0, "no member of this service is healthy"))),
        (VAULT, "example.org", A, Some((15, "containers on internal networks cannot resolve external names"))),
        (WEB, "web", AAAA, None),
        (WEB, "web", A, None),
        (WEB, "shop", A, None),
        (WEB, "nope.web.shop", A, None),
    ] {
        let answer = answered(&view(), asker, &query_options(name, kind, &[UNKNOWN]));
        assert_eq!(why(&answer), expected.map(|(code, text)| (code, text.to_owned())), "{asker} asks {name}");
    }
    let without_options = answered(&view(), WEB, &query_options("idle", A, &[]));
    assert_eq!(why(&without_options), Some((0, "no member of this service is healthy".to_owned())));
}

#[test]
fn a_large_answer_leaves_room_for_the_cookie_and_says_nothing_else() {
    let answer = answered(&crowded(), WEB, &query_options("web.shop", A, &[SERVER_ID, COOKIE]));
    assert!(answer.len() <= 1232, "{} bytes", answer.len());
    assert_eq!((option(&answer, 3), option(&answer, 10).map(|cookie| cookie.len())), (None, Some(24)));
}

#[test]
fn a_cookie_of_a_length_that_none_has_is_a_format_error() {
    for (len_bytes, rcode) in [(0, 1), (7, 1), (8, 0), (9, 1), (15, 1), (16, 0), (24, 0), (40, 0), (41, 1)] {
        let answer = answered(&view(), WEB, &query_options("web.shop", A, &[(10, &vec![7; len_bytes])]));
        assert_eq!(answer[3] & 0x0f, rcode, "{len_bytes} bytes");
    }
}

#[tokio::test]
async fn every_answer_has_the_clients_cookie_and_ours_whoever_knew_it_and_whatever_was_sent_before() {
    let server = start(vec![upstream(honest).await]);
    let made_up = [b"clients!", &[9; 16][..]].concat();
    for name in ["web.shop", "nope.web.shop", "example.org", "example.org", "printer.local"] {
        for sent in [COOKIE.1, &made_up] {
            let bytes = exchange(&server, &query_options(name, A, &[(10, sent), UNKNOWN])).await;
            let cookie = option(&bytes, 10).expect("a cookie");
            assert_eq!((&cookie[..8], &cookie[8..12], cookie.len()), (COOKIE.1, &[1, 0, 0, 0][..], 24), "{name}");
            assert_ne!(cookie[16..], [0; 8], "signed");
            assert_ne!(bytes[3] & 0x0f, 7, "nobody is refused for a cookie");
        }
    }
}

#[tokio::test]
async fn who_cannot_be_told_a_name_outside_is_told_why() {
    let packet = query_options("example.org", A, &[SERVER_ID]);
    let bytes = exchange(&start(Vec::new()), &packet).await;
    assert_eq!((bytes[3] & 0x0f, why(&bytes)), (2, Some((14, "this host has no upstream resolver configured".into()))));
    assert_eq!(option(&bytes, 3).expect("said"), b"h1 generation=42");
    let closed = "127.0.0.1:1".parse().expect("an address");
    let bytes = exchange(&start(vec![closed]), &packet).await;
    assert_eq!((bytes[3] & 0x0f, why(&bytes).map(|why| why.0)), (2, Some(22)));
}

#[tokio::test]
async fn what_an_upstream_says_about_errors_is_handed_on_also_from_memory() {
    fn signed_badly(packet: &[u8]) -> Vec<Vec<u8>> {
        let mut said = opt(1232, 0, 0);
        said.splice(9.., [0, 10, 0, 15, 0, 6, 0, 6, b'o', b'o', b'p', b's']);
        vec![answer_to(packet, 0, [&[record(A, 60, &[1, 2, 3, 4])], &[], &[said]])]
    }
    let server = start(vec![upstream(signed_badly).await]);
    for _ in 0..2 {
        let bytes = exchange(&server, &query_options("example.org", A, &[])).await;
        assert_eq!(why(&bytes), Some((6, "oops".into())));
    }
    assert!(Message::from_vec(&exchange(&server, &query("example.org", A)).await).expect("readable").edns.is_none());
}

//! DNS responses with many addresses.

use crate::{datapath::*, differential::packets, frame::udp, named::*, names::query, world::*};
use remuda_abi::addr::{DNS_OCTETS, DNS_PORT};
use remuda_abi::{counter::Counter, dns::LONG_ADDRESSES_MAX, names::program};
use remuda_dns::message::{A, AAAA};

/// The Ethernet, IPv4 and UDP headers.
const HEADERS_BYTES: usize = 42;
const CHECKSUM_AT: usize = 40;
const A_BYTES: usize = 16;
const AAAA_BYTES: usize = 28;

/// The kernel's response, or `None` if it passes the query to the DNS server.
fn response(d: &mut Datapath, query: &[u8]) -> Option<Vec<u8>> {
    let entry = Entry { ifindex: d.at.c1, mark: 0 };
    let outcome = d.in_kernel(program::ENDPOINT, &asks(C1, query).bytes(), entry).unwrap();
    assert_eq!(outcome.code, REDIRECTED);
    outcome.counters.contains_key(Counter::NamesAnswered.name()).then_some(outcome.bytes)
}

/// The frame without its checksum, and with its address records sorted.
fn sorted(mut frame: Vec<u8>, records_at: usize, record_bytes: usize) -> Vec<u8> {
    let records = &mut frame[records_at..];
    let mut all: Vec<Vec<u8>> = records.chunks_exact(record_bytes).map(<[u8]>::to_vec).collect();
    all.sort();
    records[..all.len() * record_bytes].copy_from_slice(&all.concat());
    frame[CHECKSUM_AT..HEADERS_BYTES].fill(0);
    frame
}

#[test]
fn the_kernel_answers_as_the_dns_server_does_unless_that_truncates() {
    let mut d = Datapath::load();
    for count in [1, 8, 9, 16, 17, 18, 25, 28, 29, 30] {
        let view = scale(&mut d, count);
        for name in ["many", "many.shop", "many.shop.default.remuda.internal"] {
            for (kind, record_bytes) in [(A, A_BYTES), (AAAA, AAAA_BYTES)] {
                let plain = query(name, kind, None);
                let records_at = HEADERS_BYTES + plain.len();
                let exact_bytes = (plain.len() + usize::from(count) * record_bytes + 11) as u16;
                let with_edns = [0, exact_bytes - 1, exact_bytes, 4096].map(|payload_bytes| {
                    let mut query = query(name, kind, Some(0));
                    query[plain.len() + 3..][..2].copy_from_slice(&payload_bytes.to_be_bytes());
                    query
                });
                for query in with_edns.iter().chain([&plain]) {
                    let (expected, case) = (answer(&view, C1, query, 0), format!("{count} of {}", hex(query)));
                    let is_truncated = expected[HEADERS_BYTES + 2] & 2 != 0;
                    let found = response(&mut d, query);
                    assert_eq!(found.is_some(), !is_truncated && usize::from(count) <= LONG_ADDRESSES_MAX, "{case}");
                    let Some(found) = found else { continue };
                    let port = u16::from_be_bytes([found[36], found[37]]);
                    let rebuilt = udp(DNS_OCTETS, DNS_PORT, C1, port).payload(&found[HEADERS_BYTES..]).bytes();
                    assert_eq!(found[CHECKSUM_AT..], rebuilt[CHECKSUM_AT..], "the checksum, {case}");
                    let [found, expected] = [found, expected].map(|one| hex(&sorted(one, records_at, record_bytes)));
                    assert_eq!(found, expected, "{case}");
                }
            }
        }
    }
}

/// A client that finds the first address dead tries the second, so that must not depend on the first.
#[test]
fn all_pairs_of_first_and_second_address_are_equally_frequent() {
    const COUNT: usize = 25;
    const PAIRS: usize = COUNT * (COUNT - 1);
    let mut d = Datapath::load();
    scale(&mut d, COUNT as u8);
    let (query, responses) = (query("many", A, None), packets(30_000));
    let mut seen = [[0u32; COUNT]; COUNT];
    for _ in 0..responses {
        let frame = response(&mut d, &query).unwrap();
        let member = |place: usize| usize::from(frame[HEADERS_BYTES + query.len() + (place + 1) * A_BYTES - 1]);
        seen[member(0)][member(1)] += 1;
    }
    let expected = f64::from(responses) / PAIRS as f64;
    let pairs = (0..COUNT).flat_map(|first| (0..COUNT).map(move |second| (first, second))).filter(|(a, b)| a != b);
    let chi_square: f64 = pairs.map(|(a, b)| (f64::from(seen[a][b]) - expected).powi(2) / expected).sum();
    // With 599 degrees of freedom, 800 is exceeded less than once in a million runs.
    assert!(chi_square < 800.0, "{chi_square}: {seen:?}");
}

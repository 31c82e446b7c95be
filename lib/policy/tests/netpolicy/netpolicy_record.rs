//! The connection record, and the rules that are derived from it.

use remuda_api::policy::{Connection, ConnectionCount};
use remuda_policy::record::{Counts, HOST_ENTRIES_MAX, Record};
use remuda_policy::suggest;
use serde_json::json;

const DAY_MS: u64 = 86_400_000;

fn sent(allowed: u64) -> ConnectionCount {
    let key = ConnectionCount { identity: 1, is_egress: true, peer_identity: 2, ..ConnectionCount::default() };
    ConnectionCount { protocol: 6, port: 80, allowed, ..key }
}

fn counts(record: &Record) -> Vec<Counts> {
    record.edges(&|_| true).into_values().map(|seen| seen.counts).collect()
}

#[test]
fn totals_are_summed_over_hosts_and_survive_a_repeated_report_and_a_restart() {
    let mut record = Record::default();
    for (node_id, allowed) in [(1, 5), (1, 5), (2, 3), (1, 7), (1, 1)] {
        record.report(node_id, &[sent(allowed)], 0, &|_| true);
    }
    assert_eq!(counts(&record), [Counts { allowed: 11, ..Counts::default() }]);
}

#[test]
fn an_attempt_that_the_servers_host_denied_is_not_counted_as_allowed() {
    let mut record = Record::default();
    record.report(1, &[ConnectionCount { failed: 3, ..sent(5) }], 0, &|_| true);
    let denied = ConnectionCount { identity: 2, is_egress: false, peer_identity: 1, denied: 9, ..sent(0) };
    record.report(2, &[denied], 0, &|_| true);
    assert_eq!(counts(&record), [Counts { allowed: 2, denied: 9, ..Counts::default() }]);
}

#[test]
fn a_denied_attempt_whose_client_still_waits_is_not_counted_as_allowed() {
    let mut record = Record::default();
    let denied = ConnectionCount { identity: 2, is_egress: false, peer_identity: 1, denied: 3, ..sent(0) };
    record.report(1, &[sent(1), denied], 0, &|_| true);
    assert_eq!(counts(&record), [Counts { denied: 3, ..Counts::default() }]);
}

#[test]
fn the_record_is_bounded_and_drops_malformed_and_old_entries() {
    let mut record = Record::default();
    let malformed = [
        ConnectionCount { port: 70_000, ..sent(1) },
        ConnectionCount { peer_identity: 0, peer_address: "x".into(), ..sent(1) },
        ConnectionCount { peer_identity: 9, ..sent(1) },
    ];
    record.report(1, &malformed, 0, &|id| id < 9);
    assert_eq!(counts(&record), []);
    let scan: Vec<_> = (0..20_000).map(|port| ConnectionCount { port, ..sent(1) }).collect();
    record.report(1, &scan, 0, &|_| true);
    assert_eq!((counts(&record).len(), record.has_overflowed()), (HOST_ENTRIES_MAX, true));
    record.report(2, &[sent(1)], 8 * DAY_MS, &|_| true);
    assert_eq!((counts(&record).len(), record.has_overflowed()), (1, false));
}

#[test]
fn suggested_rules_cover_the_connections_that_succeeded_and_no_others() {
    let services = json!({"web": {}, "db": {}, "agent": {"network_mode": "host"}});
    let stack = serde_json::from_value(json!({"name": "shop", "services": services})).expect("a stack");
    let seen = |client: &str, server: &str, port| Connection {
        client: Some(client.into()),
        server: Some(server.into()),
        protocol: "tcp".into(),
        port,
        allowed: 1,
        ..Connection::default()
    };
    let outside = Connection { server: None, address: Some("192.0.2.7".into()), ..seen("shop/web", "", 443) };
    let connections = [
        seen("shop/web", "shop/db", 5432),
        seen("shop/web", "shop/db", 5433),
        seen("ops/backup", "shop/db", 5432),
        seen("remuda-ingress/proxy", "shop/web", 80),
        Connection { allowed: 0, denied: 4, ..seen("shop/db", "shop/web", 80) },
        Connection { allowed: 2, denied: 3, ..seen("shop/db", "shop/web", 81) },
        Connection { failed: 1, ..seen("shop/web", "shop/db", 22) },
        Connection { dns_name: Some("api.example.com".into()), ..outside.clone() },
        Connection { protocol: "udp".into(), port: 123, ..outside },
    ];
    let expected = json!({
        "db": {"ingress": [{"service": "ops/backup", "ports": ["5432"]}, {"service": "web", "ports": ["5432-5433"]}], "egress": []},
        "web": {"ingress": [], "egress": [
            {"service": "db", "ports": ["5432-5433"]},
            {"dns": "api.example.com", "ports": ["443"]},
            {"cidr": "192.0.2.7", "ports": ["123/udp"]},
        ]},
    });
    assert_eq!(json!(suggest(&stack, &connections)), expected);
}

//! Certificate records, the schedule of ACME orders, and expiry.

use std::sync::Arc;

use remuda_api::ingress::{AcmeSettings, IngressSettings};
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::state::{Certificate, State};
use remuda_ingress::{certificates, delivery, renewal};

use super::support::{Fleet, Inverter, NOW_MS};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const DIRECTORY: &str = "https://localhost/directory";

/// A chain and its key, valid for 90 days from `NOW_MS`.
fn pems(host: &str) -> (String, String) {
    let (key, mut params) =
        (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new([host.into()]).unwrap());
    (params.not_before, params.not_after) = (rcgen::date_time_ymd(2030, 1, 1), rcgen::date_time_ymd(2030, 4, 1));
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

fn record(host: &str) -> Certificate {
    let (chain, key) = pems(host);
    certificates::record("name", &chain, key.as_bytes(), &Inverter).unwrap()
}

fn shop(has_acme: bool) -> Fleet {
    let mut fleet = Fleet::off();
    let acme = has_acme.then(|| AcmeSettings { directory: DIRECTORY.into(), ..AcmeSettings::default() });
    fleet.enable(IngressSettings { acme, ..IngressSettings::default() });
    let http = "[shop.a.test, '*.b.test', {host: plain.test, tls: false}]";
    fleet.deploy("shop", &format!("services: {{web: {{image: localhost/web, x-remuda: {{http: {http}}}}}}}")).unwrap();
    fleet
}

fn next(fleet: &Fleet, after_ms: u64) -> Option<String> {
    renewal::next_order(&fleet.state, &fleet.table(), NOW_MS + after_ms)
}

/// The state as a restarted server reads it.
fn restarted(state: &State) -> State {
    let put = |write| if let Write::Put(key, value) = write { Some((key, value)) } else { None };
    let records = persist::writes(&State::default(), state).unwrap().into_iter().filter_map(put).collect();
    persist::read(Loaded { revision: state.revision, records }).unwrap()
}

#[test]
fn an_upload_is_checked_and_its_key_is_stored_encrypted() {
    let ((chain, key), (_, other_key)) = (pems("a.test"), pems("a.test"));
    let check = |chain: &str, key: &str| certificates::record("a", chain, key.as_bytes(), &Inverter);
    assert!(check(&chain, &other_key).unwrap_err().contains("does not belong"));
    assert!(check("text", &key).unwrap_err().contains("PEM"));
    assert!(check(&chain, &chain).unwrap_err().contains("private key"));
    assert!(check(&format!("{chain}{key}"), &key).unwrap_err().contains("also contains"));
    let stored = check(&chain, &key).unwrap();
    assert_eq!((stored.hosts.as_slice(), stored.not_after_ms), (&["a.test".to_owned()][..], NOW_MS + 90 * DAY_MS));
    assert_ne!(stored.encrypted_key.0, key.as_bytes());
    assert_eq!(certificates::key_pem("a", &stored, &Inverter), Some(key));
}

#[test]
fn nothing_is_ordered_without_acme_or_for_a_name_with_an_uploaded_certificate() {
    assert_eq!(next(&shop(false), 0), None);
    let mut fleet = shop(true);
    assert_eq!(next(&fleet, 0).as_deref(), Some("shop.a.test"));
    assert!(fleet.route("http://shop.a.test/").middlewares.is_empty());
    fleet.state.certificates.insert("wild".into(), Arc::new(record("*.a.test")));
    assert_eq!(next(&fleet, 0), None);
    assert_eq!(fleet.route("http://shop.a.test/").middlewares, ["redirect-scheme"]);
    assert_eq!(next(&fleet, 80 * DAY_MS).as_deref(), Some("shop.a.test"), "ACME takes over before it expires");
}

#[test]
fn a_server_that_crashes_in_every_order_starts_four_in_an_hour() {
    let mut fleet = shop(true);
    let mut started = Vec::new();
    for minute in 0..60 {
        if let Some(host) = next(&fleet, minute * MINUTE_MS) {
            renewal::begin(&mut fleet.state, &host, NOW_MS + minute * MINUTE_MS);
            fleet.state = restarted(&fleet.state);
            started.push(minute);
        }
    }
    assert_eq!(started, [0, 1, 5, 21]);
    renewal::fail(&mut fleet.state, "shop.a.test", "too many orders", true, NOW_MS + 60 * MINUTE_MS);
    assert_eq!((next(&fleet, 239 * MINUTE_MS), next(&fleet, 240 * MINUTE_MS).is_some()), (None, true));
}

#[test]
fn a_challenge_is_served_until_the_certificate_arrives_and_renewal_is_due_after_two_thirds() {
    let mut fleet = shop(true);
    renewal::begin(&mut fleet.state, "shop.a.test", NOW_MS);
    renewal::publish(&mut fleet.state, "shop.a.test", [("token".into(), "response".into())].into());
    let counts = |fleet: &Fleet| {
        let bundle = delivery::Encoder::default().bundle(&fleet.state, &fleet.cache, &Inverter);
        let decode = |content: &[u8]| serde_json::from_slice::<remuda_routes::part::Part>(content).unwrap();
        bundle
            .blobs()
            .iter()
            .map(|blob| decode(&blob.content))
            .fold((0, 0), |(a, b), part| (a + part.challenges.len(), b + part.certificates.len()))
    };
    assert_eq!(counts(&fleet), (1, 0));
    renewal::complete(&mut fleet.state, "shop.a.test", DIRECTORY, record("shop.a.test"), NOW_MS);
    assert_eq!(counts(&fleet), (0, 1));
    assert_eq!((next(&fleet, 59 * DAY_MS), next(&fleet, 60 * DAY_MS).is_some()), (None, true));
}

#[test]
fn expiry_raises_each_event_once_and_an_unused_acme_certificate_is_dropped_silently() {
    let mut fleet = shop(true);
    fleet.state.certificates.insert("mine".into(), Arc::new(record("mine.test")));
    renewal::complete(&mut fleet.state, "gone.test", DIRECTORY, record("gone.test"), NOW_MS);
    fleet.state.events.clear();
    for day in 0..100 {
        let table = fleet.table();
        renewal::maintain(&mut fleet.state, &table, NOW_MS + day * DAY_MS);
    }
    let events: Vec<_> = fleet.state.events.iter().map(|event| (event.kind.as_str(), event.object.as_str())).collect();
    assert_eq!(events, [("cert-expiring", "mine"), ("cert-expired", "mine")]);
    assert_eq!(fleet.state.certificates.keys().collect::<Vec<_>>(), ["mine"]);
}

//! Certificate records, the schedule of ACME orders, and expiry.

use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::ingress::{AcmeSettings, CertificateUpload, DnsChallenge, IngressSettings, LARGE_KEYS_FEATURE};
use remuda_decide::persist::{self, Loaded, Write};
use remuda_decide::state::{Certificate, State};
use remuda_ingress::renewal::{Challenge, Suggestion};
use remuda_ingress::view::View;
use remuda_ingress::{certificates, delivery, import, renewal, server_names};

use super::support::{Fleet, Inverter, NOW_MS};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const DIRECTORY: &str = "https://localhost/directory";

/// A chain and its key, valid for 90 days from `NOW_MS`. Commas separate several names.
fn pems(hosts: &str) -> (String, String) {
    let (key, mut params) = (
        rcgen::KeyPair::generate().unwrap(),
        rcgen::CertificateParams::new(hosts.split(',').map(str::to_owned).collect::<Vec<_>>()).unwrap(),
    );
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
fn only_an_http_order_starts_beside_a_dns_order() {
    let mut fleet = shop(true);
    let validate_by_dns = |fleet: &mut Fleet, domains: Vec<String>| {
        let acme = Arc::make_mut(&mut fleet.state.ingress).settings.acme.as_mut().unwrap();
        acme.dns = Some(DnsChallenge { provider: "rfc2136".into(), domains, ..DnsChallenge::default() });
    };
    let beside = |fleet: &Fleet, host: &str| renewal::next_order_beside(&fleet.state, &fleet.table(), host, NOW_MS);
    validate_by_dns(&mut fleet, vec!["b.test".into()]);
    assert_eq!(beside(&fleet, "*.b.test"), None, "the first order is still creating the account");
    Arc::make_mut(&mut fleet.state.ingress).accounts.insert(DIRECTORY.into(), Content::default());
    assert_eq!(beside(&fleet, "*.b.test").as_deref(), Some("shop.a.test"));
    assert_eq!(beside(&fleet, "shop.a.test"), None, "a name has one order at a time");
    validate_by_dns(&mut fleet, Vec::new());
    assert_eq!(beside(&fleet, "*.b.test"), None);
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

fn set_dns(fleet: &mut Fleet, domains: &[&str]) {
    let dns = DnsChallenge {
        provider: "rfc2136".into(),
        variables: [("RFC2136_NAMESERVER".into(), None)].into(),
        domains: domains.iter().map(ToString::to_string).collect(),
        ..DnsChallenge::default()
    };
    let acme = Some(AcmeSettings { directory: DIRECTORY.into(), dns: Some(dns), ..AcmeSettings::default() });
    fleet.enable(IngressSettings { acme, ..IngressSettings::default() });
}

fn route(fleet: &mut Fleet, hosts: &str) {
    fleet
        .deploy("shop", &format!("services: {{web: {{image: localhost/web, x-remuda: {{http: [{hosts}]}}}}}}"))
        .unwrap();
}

fn wanted(fleet: &Fleet, after_ms: u64) -> Vec<String> {
    let names: std::collections::BTreeSet<_> =
        renewal::wanted(&fleet.state, &fleet.table(), NOW_MS + after_ms).cloned().collect();
    names.into_iter().collect()
}

#[test]
fn a_wildcard_is_ordered_by_dns_in_place_of_the_names_that_it_covers() {
    let mut fleet = shop(true);
    route(&mut fleet, "'*.b.test', one.b.test, deep.one.b.test, b.test, shop.ab.test");
    set_dns(&mut fleet, &["b.test"]);
    assert_eq!(wanted(&fleet, 0), ["*.b.test", "b.test", "deep.one.b.test", "shop.ab.test"]);
    let acme = fleet.state.ingress.settings.acme.clone().unwrap();
    let challenges = ["*.b.test", "b.test", "shop.ab.test", "*.ab.test"].map(|name| renewal::challenge(&acme, name));
    assert_eq!(challenges, [Some(Challenge::Dns), Some(Challenge::Dns), Some(Challenge::Http), None]);
    let status = View::new(&fleet.state, &fleet.table(), &Inverter, NOW_MS).status();
    assert!(status.routes.iter().flat_map(|route| route.certificates.values()).all(|state| state == "pending"));

    renewal::complete(&mut fleet.state, "*.b.test", DIRECTORY, record("*.b.test"), NOW_MS);
    route(&mut fleet, "one.b.test");
    assert_eq!(wanted(&fleet, 0), ["*.b.test"], "a stored wildcard is renewed while it covers a route");
}

#[test]
fn a_name_keeps_its_own_certificate_until_the_wildcard_has_taken_over() {
    let mut fleet = shop(true);
    renewal::complete(&mut fleet.state, "one.b.test", DIRECTORY, record("one.b.test"), NOW_MS);
    route(&mut fleet, "'*.b.test', one.b.test");
    set_dns(&mut fleet, &[]);
    assert_eq!(wanted(&fleet, 0), ["*.b.test", "one.b.test"]);
    let later = Certificate { not_after_ms: NOW_MS + 150 * DAY_MS, ..record("*.b.test") };
    renewal::complete(&mut fleet.state, "*.b.test", DIRECTORY, later, NOW_MS);
    assert_eq!(wanted(&fleet, 0), ["*.b.test"]);
    assert_eq!(
        renewal::review(&fleet.state, &fleet.table(), NOW_MS + 80 * DAY_MS),
        [("acme:one.b.test".to_owned(), None)]
    );
}

#[test]
fn a_busy_authority_sets_the_time_of_the_next_order_within_limits() {
    let mut fleet = shop(true);
    let mut wait_ms = |retry_after_ms| {
        renewal::begin(&mut fleet.state, "shop.a.test", NOW_MS);
        renewal::postpone(&mut fleet.state, "shop.a.test", "busy", retry_after_ms, NOW_MS);
        fleet.state = restarted(&fleet.state);
        renewal::due_ms(&fleet.state, &fleet.state.certificates["acme:shop.a.test"]) - NOW_MS
    };
    assert_eq!([20_000, 0, 0, 2 * DAY_MS, u64::MAX].map(&mut wait_ms), [20_000, 2_000, 4_000, 2 * DAY_MS, 7 * DAY_MS]);
    renewal::begin(&mut fleet.state, "shop.a.test", NOW_MS);
    assert!(next(&fleet, MINUTE_MS).is_some(), "a failure after that is the first one");
}

#[test]
fn the_authority_moves_a_renewal_and_sets_the_time_of_the_next_check() {
    let (mut fleet, host) = (shop(true), "shop.a.test");
    let issued = record(host);
    renewal::complete(&mut fleet.state, host, DIRECTORY, issued.clone(), NOW_MS);
    let checks = |fleet: &Fleet, after_ms| renewal::next_checks(&fleet.state, &fleet.table(), NOW_MS + after_ms);
    assert_eq!(checks(&fleet, 0), [host]);
    renewal::begin_checks(&mut fleet.state, &[host.into()], NOW_MS);
    assert!(checks(&fleet, 0).is_empty());
    let mut due_after_ms = |chain: &str, start_ms, end_ms| {
        let suggestion = Suggestion { window_ms: Some(start_ms..end_ms), retry_after_ms: Some(5 * MINUTE_MS) };
        renewal::follow_suggestion(&mut fleet.state, host, chain, &suggestion, NOW_MS);
        renewal::due_ms(&fleet.state, &fleet.state.certificates["acme:shop.a.test"]) - NOW_MS
    };
    let (day, chain) = (|count: u64| NOW_MS + count * DAY_MS, issued.chain_pem.as_str());
    assert_eq!(due_after_ms("another chain", day(1), day(2)), 60 * DAY_MS);
    assert_eq!(due_after_ms(chain, day(2), day(1)), 60 * DAY_MS);
    assert!((64 * DAY_MS..66 * DAY_MS).contains(&due_after_ms(chain, day(64), day(66))));
    assert_eq!(due_after_ms(chain, day(100), day(101)), 81 * DAY_MS);
    assert_eq!(due_after_ms(chain, 1, 2), 60 * MINUTE_MS, "a new certificate is kept for an hour");
    assert_eq!((checks(&fleet, 4 * MINUTE_MS).len(), checks(&fleet, 5 * MINUTE_MS).len()), (0, 1));
}

fn upload((chain_pem, key): (String, String)) -> CertificateUpload {
    CertificateUpload { chain_pem, key_pem: Content(key.into()) }
}

/// Returns `NAME ACTION` for each name.
fn import(fleet: &mut Fleet, uploads: &[&CertificateUpload], after_ms: u64) -> Vec<String> {
    let uploads = uploads.iter().enumerate().map(|(index, one)| (index.to_string(), (*one).clone())).collect();
    let candidates = import::prepare(&uploads, &Inverter).unwrap();
    let results = import::apply(&mut fleet.state, candidates, &Inverter, NOW_MS + after_ms).unwrap();
    results.into_iter().map(|one| format!("{} {}", one.name, one.action)).collect()
}

#[test]
fn imported_names_are_ordered_only_when_they_are_due() {
    let (mut fleet, both) = (shop(true), upload(pems("shop.a.test,*.b.test")));
    route(&mut fleet, "shop.a.test, one.b.test");
    assert_eq!(import(&mut fleet, &[&both], 0), ["*.b.test add", "shop.a.test add"]);
    let before = fleet.state.clone();
    assert_eq!(import(&mut fleet, &[&both], 0), ["*.b.test unchanged", "shop.a.test unchanged"]);
    assert!(persist::writes(&before, &fleet.state).unwrap().is_empty());
    assert_eq!(next(&fleet, 59 * DAY_MS), None);
    assert_eq!(wanted(&fleet, 60 * DAY_MS), ["one.b.test", "shop.a.test"], "HTTP-01 cannot renew the wildcard");
    set_dns(&mut fleet, &[]);
    assert_eq!((next(&fleet, 59 * DAY_MS), next(&fleet, 60 * DAY_MS).as_deref()), (None, Some("*.b.test")));
    assert_eq!(wanted(&fleet, 60 * DAY_MS), ["*.b.test", "shop.a.test"]);
}

#[test]
fn an_import_skips_what_is_worse_and_names_every_invalid_certificate() {
    let (key, mut params) =
        (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new(["a.test".into()]).unwrap());
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "(STAGING) Let's Encrypt");
    let staging = upload((params.self_signed(&key).unwrap().pem(), key.serialize_pem()));
    let (mut fleet, real, second) = (shop(true), upload(pems("a.test")), upload(pems("a.test")));
    assert_eq!(import(&mut fleet, &[&real], 91 * DAY_MS), ["a.test skip"]);
    assert_eq!(import(&mut fleet, &[&staging, &real, &second], 0), ["a.test add", "a.test skip", "a.test skip"]);
    assert_eq!(fleet.state.certificates["acme:a.test"].chain_pem, real.chain_pem);

    let mixed = CertificateUpload { key_pem: second.key_pem, ..real.clone() };
    let uploads = [("good", real), ("key", mixed), ("name", upload(pems("a/b.test")))]
        .map(|(label, one)| (label.to_owned(), one));
    let errors = import::prepare(&uploads.into(), &Inverter).err().unwrap();
    assert_eq!(errors.iter().map(|error| error.field.as_str()).collect::<Vec<_>>(), ["key", "name"]);
}

#[test]
fn a_key_that_earlier_releases_cannot_load_waits_for_the_upgrade_of_all_hosts() {
    let certificate = |algorithm: &'static rcgen::SignatureAlgorithm| {
        let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
        let params = rcgen::CertificateParams::new(["a.test".into()]).unwrap();
        upload((params.self_signed(&key).unwrap().pem(), key.serialize_pem()))
    };
    let (p384, p521) = (certificate(&rcgen::PKCS_ECDSA_P384_SHA384), certificate(&rcgen::PKCS_ECDSA_P521_SHA512));
    let mut fleet = Fleet::on();
    fleet.add_host(1, &[LARGE_KEYS_FEATURE]);
    fleet.add_host(2, &[]);
    let candidates = import::prepare(&[("a".to_owned(), p521.clone())].into(), &Inverter).unwrap();
    let error = import::apply(&mut fleet.state, candidates, &Inverter, NOW_MS).unwrap_err();
    assert!(error.starts_with("a.test: host h2 cannot load"), "{error}");
    assert!(!fleet.state.certificates.contains_key("acme:a.test"));
    assert_eq!(import(&mut fleet, &[&p384], 0), ["a.test add"]);
    let accepts_rsa = |bits| certificates::check_hosts(&fleet.state, &with_rsa_key(bits)).is_ok();
    assert_eq!([2_048, 4_096, 4_104, 8_192].map(accepts_rsa), [true, true, false, false]);

    fleet.state.certificates.remove("acme:a.test");
    fleet.add_host(2, &[LARGE_KEYS_FEATURE]);
    assert_eq!(import(&mut fleet, &[&p521], 0), ["a.test add"]);
}

/// Only the size of the modulus is real, because a large RSA key takes many seconds to generate.
fn with_rsa_key(bits: u16) -> Certificate {
    struct Public(Vec<u8>);
    impl rcgen::PublicKeyData for Public {
        fn der_bytes(&self) -> &[u8] {
            &self.0
        }
        fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
            &rcgen::PKCS_RSA_SHA256
        }
    }
    let der =
        |tag: u8, body: &[u8]| [&[tag, 0x82][..], &u16::try_from(body.len()).unwrap().to_be_bytes(), body].concat();
    let modulus = der(2, &[vec![0], vec![0xff; usize::from(bits / 8)]].concat());
    let public = Public(der(0x30, &[modulus, vec![2, 3, 1, 0, 1]].concat()));
    let issuer = rcgen::Issuer::new(rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    let chain_pem = rcgen::CertificateParams::default().signed_by(&public, &issuer).unwrap().pem();
    Certificate { chain_pem, ..Certificate::default() }
}

#[test]
fn the_servers_keep_an_upload_until_acme_replaces_it_and_no_proxy_gets_either() {
    const NAME: &str = "fleet.a.test";
    let mut fleet = shop(true);
    let (table, uploaded, issued) = (fleet.table(), record(NAME), record(NAME));
    let presented = |state: &State| {
        assert!(certificates::Coverage::of(state).find(NAME).is_none());
        server_names::find(&restarted(state), NAME).unwrap().1.chain_pem.clone()
    };
    server_names::set(&mut fleet.state, &table, NAME, Some(uploaded.clone())).unwrap();
    renewal::complete(&mut fleet.state, NAME, DIRECTORY, issued.clone(), NOW_MS);
    server_names::set(&mut fleet.state, &table, NAME, None).unwrap();
    renewal::maintain(&mut fleet.state, &table, NOW_MS);
    assert_eq!((presented(&fleet.state), next(&fleet, 0).as_deref()), (uploaded.chain_pem, Some(NAME)));

    renewal::complete(&mut fleet.state, "shop.a.test", DIRECTORY, record("shop.a.test"), NOW_MS);
    renewal::complete(&mut fleet.state, NAME, DIRECTORY, issued.clone(), NOW_MS);
    assert_eq!((presented(&fleet.state), next(&fleet, DAY_MS)), (issued.chain_pem, None));
    assert_eq!(next(&fleet, 61 * DAY_MS).as_deref(), Some(NAME));
}

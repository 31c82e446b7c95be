//! A busy authority with renewal information, and the import of certificates.

use std::time::{SystemTime, UNIX_EPOCH};

use remuda_api::blob::Content;
use remuda_api::moment::unix_ns;
use remuda_lab::wait_until;
use remuda_tests::stack::{Fleet, text};
use serde_json::{Value, json};

use super::pebble::Outside;
use super::{Diagnosis, LIMIT, events, expect, shop};

const HOUR_NS: u64 = 3_600_000_000_000;

fn file(fleet: &Fleet, name: &str, text: &str) -> String {
    fleet.file(name, text).unwrap().display().to_string()
}

/// An entry of `acme.json` with the identifier from RFC 9773, appendix A, apart from the authority's key.
fn entry(names: &[&str]) -> (Value, String) {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(b"key".to_vec());
    (params.use_authority_key_identifier_extension, params.serial_number) = (true, Some(0x8765_4321.into()));
    let chain = params.self_signed(&key).unwrap().pem();
    let [certificate, key] = [chain.clone(), key.serialize_pem()].map(|pem| Content(pem.into()));
    (json!({"domain": {"main": names[0], "sans": names[1..]}, "certificate": certificate, "key": key}), chain)
}

/// Imports a certificate for two names, after a damaged file and a plan have changed nothing. Returns its chain.
fn import(fleet: &Fleet) -> String {
    let (good, chain) = entry(&["old.test", "*.old.example"]);
    let mut damaged = entry(&["other.test"]).0;
    damaged["key"] = good["key"].clone();
    let all =
        file(fleet, "acme.json", &json!({"a": {"Certificates": [good]}, "b": {"Certificates": [damaged]}}).to_string());
    let error = fleet.remuda(&["cert", "import", &all]).unwrap_err().to_string();
    assert!(error.contains("certificate 1 of resolver b (other.test)") && error.contains("does not belong"), "{error}");
    let actions = |flags: &[&str]| {
        let rows = fleet.list(&[&["cert", "import", &all, "--resolver", "a"], flags].concat()).unwrap();
        rows.iter().map(|row| text(row, "action").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(actions(&["--plan"]), ["add", "add"]);
    assert!(fleet.list(&["cert", "ls"]).unwrap().is_empty());
    assert_eq!(actions(&[]), ["add", "add"]);
    assert_eq!(actions(&[]), ["unchanged", "unchanged"]);
    assert_eq!(events(fleet, "cert-stored"), 2);
    chain
}

#[test]
fn retry_after_and_renewal_information_set_the_time_of_orders_with_both_challenges() {
    let diagnosis = Diagnosis(Fleet::up("acme-busy", 2).unwrap());
    let (fleet, ip) = (&diagnosis.0, diagnosis.0.lab.state.client.ip.as_str());
    let own = rcgen::generate_simple_self_signed([ip.to_owned()]).unwrap();
    let (ca, key) = (file(fleet, "own.crt", &own.cert.pem()), file(fleet, "own.key", &own.signing_key.serialize_pem()));
    let script = file(fleet, "authority.py", include_str!("busy_authority.py"));
    let _authority = Outside::start(fleet, &["python3", &script, ip, &ca, &key], &[]);
    let log = || std::fs::read_to_string(fleet.lab.dir().join("pebble.log")).unwrap();
    wait_until("the authority listens", LIMIT, || log().contains("listening")).unwrap();
    let imported = file(fleet, "imported.crt", &import(fleet));
    fleet.deploy("shop", &shop(1, ", old.test, a.old.example")).unwrap();

    let variables = file(fleet, "dns.env", &format!("RFC2136_NAMESERVER={ip}"));
    let dns = [
        "--acme-dns=rfc2136",
        "--acme-dns-env-file",
        &variables,
        "--acme-dns-resolver",
        ip,
        "--acme-dns-domain=old.example",
    ];
    let (directory, now_ns) =
        (format!("https://{ip}:14000/"), || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64);
    let start_ns = now_ns();
    fleet
        .remuda(&[&["ingress", "enable", "--acme-directory", &directory, "--acme-ca", &ca], &dns[..]].concat())
        .unwrap();
    expect(fleet, "h1", "https://a.old.example/", &["--cacert", &imported], "name    shop-web-");

    // The imported certificates last for centuries, so only the authority's suggestion makes them due.
    let is_postponed = |row: &Value| {
        let asked_ns = unix_ns(text(row, "next_order")).map(|next_ns| next_ns - 2 * HOUR_NS);
        text(row, "error").contains("busy") && asked_ns.is_some_and(|asked_ns| (start_ns..now_ns()).contains(&asked_ns))
    };
    let postponed = || fleet.list(&["cert", "ls"]).unwrap().into_iter().filter(is_postponed).collect::<Vec<_>>();
    wait_until("every name waits for two hours", LIMIT, || postponed().len() == 3).unwrap();
    let names: Vec<_> =
        postponed().iter().map(|row| format!("{} {}", text(row, "name"), text(row, "challenge"))).collect();
    assert_eq!(names, ["*.old.example dns-01", "old.test http-01", "shop.test http-01"]);
    assert!(
        log().contains("GET /renewalInfo/a2V5.AIdlQyE ") && log().contains(r#""replaces": "a2V5.AIdlQyE""#),
        "{}",
        log()
    );
    assert_eq!(log().lines().filter(|line| line.starts_with("/newOrder")).count(), 6, "{}", log());
}

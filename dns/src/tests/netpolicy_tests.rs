//! Names that network policy hides, and the addresses that it learns from responses.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use remuda_abi::dns::SCOPE_BARE_ONLY;
use remuda_api::engine::EngineSpec;

use crate::answer::prepared::Scopes;
use crate::fixture::{APP, VAULT, WEB, answer_to, assignment, ip, record, view};
use crate::tests::naming_tests::said;
use crate::tests::serving_tests::{asked, honest, local, start, upstream};
use crate::view::{Hidden, Local, View};
use crate::wire::message::{A, PTR};

/// `shop/vault` is alone on its network.
fn isolated() -> View {
    let (mut view, vault) = (view(), Arc::new(BTreeSet::from([4])));
    let others = Arc::new(BTreeSet::from([1, 2, 3, 5, 6, 7]));
    assert!(view.hide(&Hidden::from([(ip(WEB), vault.clone()), (ip(APP), vault), (ip(VAULT), others)])));
    view
}

#[test]
fn no_name_of_a_hidden_service_resolves() {
    let view = isolated();
    let reverse = format!("{}.in-addr.arpa", VAULT.rsplit('.').collect::<Vec<_>>().join("."));
    let names = ["vault", "tasks.vault", "vault.shop", "vip.vault.shop", "1.vault.shop", "shop_vault", "shop-vault-1"];
    let full = ["shop-vault-1.shop", "vault.shop.default.remuda.internal", "shop-vault-1.default.remuda.internal"];
    for (name, kind) in names.into_iter().chain(full).map(|name| (name, A)).chain([(reverse.as_str(), PTR)]) {
        let answer = said(&view, WEB, name, kind);
        assert!(answer.starts_with("NXDOMAIN"), "{name}: {answer}");
        assert!(said(&view, VAULT, name, kind).starts_with("NOERROR"), "{name}");
    }
    assert!(said(&view, "192.0.2.1", "vault.shop", A).starts_with("NOERROR"), "the host sees everything");
}

#[test]
fn the_kernel_gets_no_name_that_a_client_must_not_see() {
    let (view, mut scopes) = (isolated(), Scopes::default());
    let askers = scopes.follow(&view).askers;
    assert_eq!([WEB, VAULT].map(|own| askers[&own.parse().unwrap()] & SCOPE_BARE_ONLY != 0), [false, true]);
    let prepared = scopes.prepare(&view, &assignment().services, None);
    let answers = |asker: &str, name: &str| {
        let key = scopes.key(&view, ip(asker), name);
        prepared.iter().any(|(own, answer)| Some(*own) == key && answer.is_some())
    };
    assert!(answers(WEB, "api.shop") && answers(WEB, "api") && answers(VAULT, "vault"));
    assert!(!answers(WEB, "vault.shop") && !answers(WEB, "vault"));
    assert!(!answers(VAULT, "api.shop") && !answers(VAULT, "api"));
}

#[tokio::test]
async fn the_observer_has_the_addresses_before_the_client_also_from_the_cache() {
    let (server, seen) = (start(vec![upstream(honest).await]), Arc::new(Mutex::new(Vec::new())));
    let noted = seen.clone();
    let observer = move |names: &[String], ips: &[IpAddr], _| noted.lock().unwrap().push((names.join(" "), ips.len()));
    server.change(|view| view.observe(Arc::new(observer)));
    for count in [1, 2] {
        asked(&server, WEB, "eXample.org").await;
        assert_eq!(*seen.lock().unwrap(), vec![("example.org".to_owned(), 1); count]);
    }
}

#[tokio::test]
async fn a_containers_own_resolvers_share_no_cache_and_open_no_egress() {
    if !nix::unistd::geteuid().is_root() {
        return remuda_lab::skip("only root can enter a network namespace");
    }
    const OWN: &str = "127.0.0.2";
    fn lying(packet: &[u8]) -> Vec<Vec<u8>> {
        vec![answer_to(packet, 0, [&[record(A, 60, &[203, 0, 113, 9])], &[], &[]])]
    }
    let mut fleet = assignment();
    let engine = EngineSpec { dns: vec!["127.0.0.11".into(), "127.0.0.1".into()], ..EngineSpec::default() };
    (fleet.containers[0].ip, fleet.containers[0].engine) = (OWN.into(), Some(engine));
    let (mut view, seen) = (View::build(&fleet, &Local::default()), Arc::new(Mutex::new(Vec::<IpAddr>::new())));
    let noted = seen.clone();
    view.observe(Arc::new(move |_: &[String], ips: &[IpAddr], _| noted.lock().unwrap().extend(ips)));
    view.find_namespaces(Arc::new(|_: &str| Some("/proc/self/ns/net".into())));
    let own = view.own_resolvers.get_mut(&ip(OWN)).unwrap();
    assert_eq!(own.servers, [local(53)]);
    own.servers = vec![upstream(lying).await];
    let server = start(vec![upstream(honest).await]);
    server.publish(view);
    for _ in 0..2 {
        assert!(asked(&server, OWN, "example.org").await.1[0].ends_with("203.0.113.9"));
        assert!(asked(&server, APP, "example.org").await.1[0].ends_with("198.51.100.1"));
    }
    assert_eq!(asked(&server, OWN, "web").await.1.len(), 3);
    assert_eq!(*seen.lock().unwrap(), [ip("198.51.100.1"); 2]);
}

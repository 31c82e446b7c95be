//! Names that network policy hides, and the addresses that it learns from responses.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use remuda_abi::dns::SCOPE_BARE_ONLY;

use crate::answer::prepared::Scopes;
use crate::fixture::{APP, VAULT, WEB, assignment, ip, view};
use crate::tests::naming_tests::said;
use crate::tests::serving_tests::{asked, honest, start, upstream};
use crate::view::{Hidden, View};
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

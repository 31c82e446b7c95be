//! Secrets of stacks that are declared: sealed here, and chosen, told and forgotten by `remuda_decide::blobs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::blob::{BlobFile, BlobSpec, CONTENT_MAX_BYTES, Content};
use remuda_api::resource::FieldError;
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_decide::blobs::*;
use remuda_decide::state::{Blob, State};
use remuda_decide::{declare, publish, reconcile, revisions};

use crate::vault::Vault;

fn vault() -> Vault {
    Vault::of(&[7; 32])
}

/// Service `web` of stack `s`, which finds secret `db` with this content.
fn with_secret(content: &str) -> StackSpec {
    let file = BlobFile { source: "db".into(), target: "/run/secrets/db".into(), ..BlobFile::default() };
    let web = ServiceSpec { command: Some(vec!["web".into()]), secrets: vec![file], ..ServiceSpec::default() };
    let db = BlobSpec { content: Some(Content(content.into())), ..BlobSpec::default() };
    StackSpec {
        name: "s".into(),
        services: [("web".to_owned(), web)].into(),
        secrets: [("db".to_owned(), db)].into(),
        ..StackSpec::default()
    }
}

fn fleet() -> State {
    let mut state = State::default();
    Arc::make_mut(&mut state.fleet).vip_pools = vec!["10.43.0.0/16".parse().expect("a pool")];
    state
}

/// As a request does it, in the next revision.
fn apply(state: &mut State, mut spec: StackSpec) -> Result<Vec<String>, Vec<FieldError>> {
    state.revision += 1;
    let before = state.clone();
    let offered = vault().take(&mut spec, state.revision)?;
    let faults = resolve(state, &offered, &mut spec);
    if !faults.is_empty() {
        return Err(faults);
    }
    let declared = declare::stack(state, &spec, true)?;
    revisions::remember(&before, state, "s", "ann", "test", 0);
    reconcile::reconcile(state, 0);
    Ok(declared.changes)
}

fn ids(state: &State) -> Vec<&String> {
    state.blobs.keys().collect()
}

#[test]
fn other_content_is_another_version_that_replaces_containers_and_the_same_changes_nothing() {
    let mut state = fleet();
    assert_eq!(apply(&mut state, with_secret("one")), Ok(vec!["web: created".to_owned()]));
    assert_eq!(apply(&mut state, with_secret("one")), Ok(Vec::new()));
    let first = ids(&state)[0].clone();
    assert!(first.starts_with("secret/s_db@"), "{first}");
    assert_eq!(apply(&mut state, with_secret("two")), Ok(vec!["web: containers replaced".to_owned()]));
    let service = state.service("s", "web").expect("declared").clone();
    assert_ne!(service.spec.secrets[0].blob, first);
    assert_eq!(state.blobs.len(), 2, "a kept revision has the first still");
    // The way back leads to what was found then.
    let back = revisions::wish(&state, &service, &service.history[0]);
    assert_eq!(back.services["web"].secrets[0].blob, first);
}

#[test]
fn what_came_with_a_stack_goes_when_no_spec_has_it_and_what_was_made_by_hand_stays() {
    let mut state = fleet();
    let by_hand = vault().seal(Blob { name: "kept".into(), ..Blob::default() }, &Content(vec![1]));
    state.blobs.insert(by_hand.id(), Arc::new(by_hand.clone()));
    apply(&mut state, with_secret("one")).expect("accepted");
    assert_eq!(state.blobs.len(), 2);
    declare::remove_stack(&mut state, "s").expect("it is there");
    state.containers.clear();
    reconcile::reconcile(&mut state, 0);
    reconcile::reconcile(&mut state, 0);
    assert_eq!(ids(&state), [&by_hand.id()]);
}

#[test]
fn a_name_that_leads_nowhere_is_refused_with_what_to_do() {
    let mut state = fleet();
    let refusal = |state: &mut State, change: &dyn Fn(&mut StackSpec)| {
        let mut spec = with_secret("one");
        change(&mut spec);
        let mut faults = apply(state, spec).expect_err("refused");
        (faults.len(), faults.remove(0))
    };
    let (_, fault) = refusal(&mut state, &|spec| spec.secrets.clear());
    assert_eq!(fault.field, "services.web.secrets[0].source");
    assert!(fault.message.contains("add it under `secrets:`"), "{}", fault.message);
    let external = |spec: &mut StackSpec| {
        spec.secrets.insert("db".into(), BlobSpec { external: true, ..BlobSpec::default() });
    };
    assert!(refusal(&mut state, &external).1.message.contains("`remuda secret create db FILE`"));
    let (_, fault) = refusal(&mut state, &|spec| spec.secrets.get_mut("db").expect("it").content = None);
    assert!(fault.message.contains("has no content"), "{}", fault.message);
    let long = |spec: &mut StackSpec| {
        let content = Some(Content(vec![0; CONTENT_MAX_BYTES + 1]));
        spec.secrets.insert("db".into(), BlobSpec { name: Some("a b".into()), content, ..BlobSpec::default() });
    };
    let (count, fault) = refusal(&mut state, &long);
    assert_eq!((count, fault.field.as_str()), (2, "secrets.db.name"));
    assert!(state.blobs.is_empty());
}

#[test]
fn a_host_is_told_what_its_containers_find_and_the_contents_only_when_it_is_sent() {
    let mut state = fleet();
    apply(&mut state, with_secret("one")).expect("accepted");
    let service = state.service("s", "web").expect("declared").clone();
    let body = publish::body(&state, &service);
    assert_eq!(body.files[0].target, "/run/secrets/db");
    let mut told = needed(&[body.clone(), body]);
    assert_eq!((told.len(), told[0].content.len()), (1, 0));
    vault().reveal(&state, &mut told);
    assert_eq!(told[0].content, b"one");
    Vault::of(&[8; 32]).reveal(&state, &mut told);
    assert!(told.is_empty(), "the key is another one");
    assert_eq!(users(&state)[service.spec.secrets[0].blob.as_str()], BTreeSet::from(["s/web".to_owned()]));
}

//! The leader's task that checks users at their login providers. The rules are in [`remuda_login::checks`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use remuda_api::access::{AuditEntry, AuditResult};
use remuda_decide::state::State;
use remuda_login::checks::{self, Check};
use remuda_login::provider::Connector;

use crate::clock::{now_ms, rfc3339};
use crate::environments::Environments;

const TICK: Duration = Duration::from_millis(500);
/// For each provider, so that a round does not look like a flood.
const PARALLEL_CHECKS_MAX: usize = 8;
/// One per tick. They outlast a short outage of the store, in which a rotated token would otherwise be lost.
const STORE_ATTEMPTS_MAX: usize = 120;

/// Runs until the future is dropped. Each provider has its own rounds, so one that hangs delays no other.
pub(super) async fn run(all: &Environments) {
    // The start and the settings of each provider's last round. None while a round is in progress.
    let mut last = BTreeMap::<String, Option<(Instant, _)>>::new();
    let mut rounds = FuturesUnordered::new();
    loop {
        let providers = all.default.state().logins.providers.clone();
        last.retain(|name, round| round.is_none() || providers.contains_key(name));
        let may_be_rehearsal = checks::may_be_rehearsal(&all.states());
        for (name, provider) in providers.iter() {
            let settings = (provider.clone(), may_be_rehearsal);
            let interval = provider.settings.check_interval().unwrap_or(Duration::MAX);
            let is_due = |(began, old): &(Instant, _)| began.elapsed() >= interval || *old != settings;
            if last.get(name).is_none_or(|round| round.as_ref().is_some_and(is_due)) {
                last.insert(name.clone(), None);
                let (name, start) = (name.clone(), (Instant::now(), settings));
                rounds.push(async move { (round(all, &name).await, name, start) }.boxed());
            }
        }
        let finished = tokio::select! {
            Some(finished) = rounds.next() => Some(finished),
            () = tokio::time::sleep(TICK) => None,
        };
        let mut errors = all.user_check_errors.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((error, name, start)) = finished {
            errors.remove(&name);
            errors.extend(error.map(|error| (name.clone(), error)));
            last.insert(name, Some(start));
        }
        errors.retain(|name, _| providers.contains_key(name));
    }
}

/// Returns an error if some users could not be checked.
async fn round(all: &Environments, provider: &str) -> Option<String> {
    let (due, idle) = checks::plan(&all.default.state(), &all.states(), provider, all.default.now_ms());
    if !idle.is_empty() {
        store(all, move |state| idle.iter().for_each(|check| check.replace_token(state, None))).await;
    }
    let total = due.len();
    let outcomes =
        stream::iter(due).map(|one| async move { Some((check(all, provider, &one).await.err()?, one.name)) });
    let outcomes: Vec<_> = outcomes.buffer_unordered(PARALLEL_CHECKS_MAX).collect().await;
    let (error, name) = outcomes.iter().flatten().min()?;
    let failed = outcomes.iter().flatten().count();
    let message =
        format!("cannot check {failed} of {total} users at login provider {provider}, such as {name}: {error}");
    tracing::warn!("{message}");
    Some(message)
}

async fn check(all: &Environments, provider: &str, check: &Check) -> Result<(), String> {
    if check.has_restored_token(&all.default.state()) && checks::may_be_rehearsal(&all.states()) {
        let why = "a restored server uses no token from its backup until a host has reconnected; if none will, the user \
                   must log in again";
        return Err(why.into());
    }
    let connector = Connector::of(provider, check.provider.clone(), &all.default.vault, &all.limits);
    let (connector, own) = (connector.map_err(|error| error.message)?, check.clone());
    let store_token = |token| store(all, move |state| own.replace_token(state, Some(token))).map(drop).boxed();
    let verdict = connector.check_user(&check.name, &check.user, all.default.now_ms(), store_token).await;
    let (verdict, own) = (verdict.map_err(|error| error.message)?, check.clone());
    if check.decide(&all.default.state(), &verdict).is_none() {
        return Ok(());
    }
    let stored = store(all, move |state| own.apply(state, &verdict)).await;
    if let Some(detail) = stored.ok_or("the server cannot store the result")? {
        let entry = AuditEntry {
            id: 0,
            time: rfc3339(now_ms()),
            actor: format!("provider:{provider}"),
            source: String::new(),
            environment: Default::default(),
            action: "user.check".into(),
            object: check.name.clone(),
            result: AuditResult::Ok,
            status: 200,
            detail,
            count: 1,
        };
        all.audit.record(entry, *all.default.state().access.audit_retention).await;
    }
    Ok(())
}

async fn store<T: Send + 'static>(
    all: &Environments,
    edit: impl FnOnce(&mut State) -> T + Clone + Send + 'static,
) -> Option<T> {
    for (attempt, edit) in std::iter::repeat_n(edit, STORE_ATTEMPTS_MAX).enumerate() {
        match all.default.change(move |state, _| Ok::<_, Infallible>(edit(state))).await {
            Ok((value, _)) => return Some(value),
            Err(error) if attempt == 0 => tracing::error!(%error, "cannot store the check of a user"),
            Err(_) => {}
        }
        tokio::time::sleep(TICK).await;
    }
    None
}

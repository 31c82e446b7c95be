//! The parts of the built-in ingress that need threads or I/O: its encoded routes, and ACME orders.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::ingress::AcmeSettings;
use remuda_api::resource::HostState;
use remuda_decide::state::State;
use remuda_ingress::acme::credentials::{self, Credentials};
use remuda_ingress::acme::{self, Account, RenewalInformation};
use remuda_ingress::certificates::{self, Cipher};
use remuda_ingress::delivery::Bundle;
use remuda_ingress::renewal::{Challenge, Suggestion};
use remuda_ingress::{Table, renewal};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::fleet::Fleet;
use crate::vault::items::acme_account_label;

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// Some DNS providers take a quarter of an hour to publish a record.
const DNS_ORDER_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// For the renewal information of one batch of certificates.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// A host that is slower than this does not hold up an order.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent reports a generation without waiting for its proxy to apply it.
const DELIVERY_MARGIN: Duration = Duration::from_millis(500);

/// The proxy's configuration, if the host runs one.
pub(crate) async fn bundle(fleet: &Arc<Fleet>, node_id: u32) -> Option<Arc<Bundle>> {
    let (fleet, state) = (fleet.clone(), fleet.state());
    if !fleet.ingress_recipients.contains(&state, node_id) {
        return None;
    }
    spawn_blocking(move || fleet.ingress_encoder.bundle_for(node_id, &state, &fleet.memory.routes, &fleet.vault))
        .await
        .ok()
}

/// The latest state with its routes. Compiling many routes takes too long for an async task.
pub(crate) async fn table(fleet: &Arc<Fleet>) -> (Arc<State>, Arc<Table>) {
    let (owner, state) = (fleet.clone(), fleet.state());
    let compiled = spawn_blocking(move || (state.clone(), owner.memory.routes.table(&state))).await;
    compiled.unwrap_or_else(|_| (Arc::default(), Arc::default()))
}

/// Commits a change and returns its generation.
async fn store(fleet: &Arc<Fleet>, edit: impl FnOnce(&mut State, u64) + Send + 'static) -> Result<u64, String> {
    let changed = fleet.change(move |state, now_ms| {
        edit(state, now_ms);
        Ok::<_, Infallible>(())
    });
    changed.await.map(|((), generation)| generation).map_err(|error| error.to_string())
}

/// Orders one certificate and stores the outcome.
pub(crate) async fn order_certificate(fleet: Arc<Fleet>, settings: AcmeSettings, host: String) {
    let ordered = match renewal::challenge(&settings, &host) {
        Some(Challenge::Dns) => order_by_dns(&fleet, &settings, &host).await,
        _ => timeout(ORDER_TIMEOUT, order(&fleet, &settings, &host))
            .await
            .unwrap_or_else(|_| Err("the order timed out".to_owned().into())),
    };
    let record = ordered
        .and_then(|(chain, key)| Ok(certificates::record(&renewal::key(&host), &chain, key.as_bytes(), &fleet.vault)?));
    let directory = settings.directory.clone();
    let stored = store(&fleet, move |state, now_ms| match record {
        Ok(certificate) => renewal::complete(state, &host, &directory, certificate, now_ms),
        Err(error) => {
            if error.is_account_invalid {
                Arc::make_mut(&mut state.ingress).accounts.remove(&directory);
            }
            match error.retry_after_ms {
                Some(delay_ms) => renewal::postpone(state, &host, &error.message, delay_ms, now_ms),
                None => renewal::fail(state, &host, &error.message, error.is_rate_limited, now_ms),
            }
        }
    });
    if let Err(error) = stored.await {
        tracing::warn!("cannot store the state of an ACME order: {error}");
    }
}

async fn order(fleet: &Arc<Fleet>, settings: &AcmeSettings, host: &str) -> Result<(String, String), acme::Error> {
    let secrets = credentials::load(&fleet.state().ingress, settings, &fleet.vault)?;
    // A suggestion shows that the authority knows the certificate.
    let held = fleet.state().certificates.get(&renewal::key(host)).cloned();
    let replaced = held.filter(|held| held.acme.as_ref().is_some_and(|order| order.suggested_ms.is_some()));
    let replaced = replaced.as_ref().map(|held| held.chain_pem.as_str());
    let (order, responses) = account(fleet, settings, &secrets).await?.renew(host, replaced).await?;
    if !responses.is_empty() {
        let name = host.to_owned();
        let generation = store(fleet, move |state, _| renewal::publish(state, &name, responses)).await?;
        let is_delivered = |state: &Arc<State>| {
            state.live.values().filter(|live| live.state == HostState::Ready).all(|live| live.generation >= generation)
        };
        let _ = timeout(DELIVERY_TIMEOUT, fleet.watch().wait_for(is_delivered)).await;
        sleep(DELIVERY_MARGIN).await;
    }
    order.finish().await
}

/// A change of the settings ends the order, because wrong ones could otherwise hold up DNS-01 orders for a long time.
async fn order_by_dns(
    fleet: &Arc<Fleet>,
    settings: &AcmeSettings,
    host: &str,
) -> Result<(String, String), acme::Error> {
    let (ingress, mut states) = (fleet.state().ingress.clone(), fleet.watch());
    let secrets = credentials::load(&ingress, settings, &fleet.vault)?;
    let ordered = async { account(fleet, settings, &secrets).await?.order_by_dns(host, settings, &secrets).await };
    let has_changed = |state: &Arc<State>| {
        let now = &state.ingress;
        !now.is_enabled || now.settings.acme.as_ref() != Some(settings) || now.credentials != ingress.credentials
    };
    let changed = async { drop(states.wait_for(has_changed).await) };
    let stopped = |why: &str| Err(format!("the order {why}; {}", acme::lego::leftover_warning(host)).into());
    tokio::select! {
        biased;
        () = changed => stopped("was cancelled, because the settings changed"),
        () = sleep(DNS_ORDER_TIMEOUT) => stopped("timed out"),
        outcome = ordered => outcome,
    }
}

/// Requests the renewal information of these names and stores it.
pub(crate) async fn check_renewals(fleet: Arc<Fleet>, settings: AcmeSettings, hosts: Vec<String>) {
    let (certificates, mut answers) = (fleet.state().certificates.clone(), Vec::new());
    let ask = async {
        let authority = RenewalInformation::open(&settings).await?;
        for host in &hosts {
            let Some(held) = certificates.get(&renewal::key(host)) else { continue };
            answers.push((host.clone(), authority.suggestion(&held.chain_pem).await?));
        }
        Ok::<_, acme::Error>(())
    };
    let asked = timeout(CHECK_TIMEOUT, ask).await;
    if let Err(error) = asked.unwrap_or_else(|_| Err("the request timed out".to_owned().into())) {
        tracing::warn!("cannot get ACME renewal information; retrying later: {error}");
        let later = Suggestion { window_ms: None, retry_after_ms: error.retry_after_ms };
        let rest = hosts.into_iter().skip(answers.len()).filter(|_| later.retry_after_ms.is_some());
        answers.extend(rest.map(|host| (host, later.clone())));
    }
    let stored = store(&fleet, move |state, now_ms| {
        for (host, suggestion) in answers {
            if let Some(held) = certificates.get(&renewal::key(&host)) {
                renewal::follow_suggestion(state, &host, &held.chain_pem, &suggestion, now_ms);
            }
        }
    });
    if let Err(error) = stored.await {
        tracing::warn!("cannot store ACME renewal information: {error}");
    }
}

async fn account(fleet: &Arc<Fleet>, settings: &AcmeSettings, secrets: &Credentials) -> Result<Account, acme::Error> {
    let (directory, name) = (settings.directory.clone(), acme_account_label(&settings.directory));
    let stored = fleet.state().ingress.accounts.get(&directory).and_then(|stored| fleet.vault.decrypt(&name, stored));
    if let Some(credentials) = stored {
        return Account::open(settings, &credentials).await;
    }
    let (account, credentials) = Account::create_bound(settings, secrets).await?;
    let encrypted = fleet.vault.encrypt(&name, &credentials);
    store(fleet, move |state, _| drop(Arc::make_mut(&mut state.ingress).accounts.insert(directory, encrypted))).await?;
    Ok(account)
}

//! The background tasks of the built-in ingress. They run on the leader only, so each certificate is ordered once.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::ingress::AcmeSettings;
use remuda_api::resource::HostState;
use remuda_decide::state::State;
use remuda_ingress::acme::{self, Account};
use remuda_ingress::certificates::{self, Cipher};
use remuda_ingress::delivery::{self, Bundle, Encoder};
use remuda_ingress::service::{self, Context};
use remuda_ingress::{Cache, Table, renewal, view};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::vault::items::acme_account_label;

/// How often to look for new environments and for certificates that are due.
const TICK: Duration = Duration::from_secs(1);
/// A busy fleet changes far more often than its routes do.
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);
/// After a change that was rejected, such as a port that is in use.
const RETRY: Duration = Duration::from_secs(10);
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// A host that is slower than this does not hold up an order.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent reports a generation without waiting for its proxy to apply it.
const DELIVERY_MARGIN: Duration = Duration::from_millis(500);

/// What an environment has derived from its state. Empty until the ingress is used.
#[derive(Default)]
pub(crate) struct Derived {
    pub(crate) tables: Cache,
    encoder: Encoder,
}

/// The proxy's configuration, if the host runs one.
pub(crate) async fn bundle(fleet: &Arc<Fleet>, node_id: u32) -> Option<Arc<Bundle>> {
    let (fleet, state) = (fleet.clone(), fleet.state());
    if !delivery::is_recipient(&state, node_id) {
        return None;
    }
    spawn_blocking(move || fleet.ingress.encoder.bundle(&state, &fleet.ingress.tables, &fleet.vault)).await.ok()
}

/// The latest state with its routes. Compiling many routes takes too long for an async task.
pub(crate) async fn table(fleet: &Arc<Fleet>) -> (Arc<State>, Arc<Table>) {
    let (owner, state) = (fleet.clone(), fleet.state());
    let compiled = spawn_blocking(move || (state.clone(), owner.ingress.tables.table(&state))).await;
    compiled.unwrap_or_else(|_| (Arc::default(), Arc::default()))
}

/// Runs the tasks of each environment that uses the ingress, until it is dropped.
pub(crate) async fn run(environments: Arc<Environments>) {
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::new());
    loop {
        let mut fleets = environments.all();
        fleets.retain(|fleet| fleet.state().ingress.is_enabled);
        let key = |fleet: &Arc<Fleet>| Arc::as_ptr(fleet) as usize;
        running.retain(|known, task: &mut tokio::task::AbortHandle| {
            let is_wanted = fleets.iter().any(|fleet| key(fleet) == *known) && !task.is_finished();
            if !is_wanted {
                task.abort();
            }
            is_wanted
        });
        for fleet in fleets {
            running.entry(key(&fleet)).or_insert_with(|| {
                tasks.spawn(async move {
                    tokio::join!(follow(&fleet), order_certificates(&fleet));
                })
            });
        }
        while tasks.try_join_next().is_some() {}
        sleep(TICK).await;
    }
}

/// Keeps the proxy's service current, and reports and removes old certificates.
async fn follow(fleet: &Arc<Fleet>) {
    let mut changes = fleet.watch();
    loop {
        let (state, routes) = table(fleet).await;
        let is_current =
            service::is_current(&state, &routes) && renewal::review(&state, &routes, fleet.now_ms()).is_empty();
        if !is_current && !state.restore.is_waiting {
            let owner = fleet.clone();
            let changed = fleet.change(move |state, now_ms| {
                let routes = owner.ingress.tables.table(state);
                renewal::maintain(state, &routes, now_ms);
                Ok::<_, Infallible>(service::follow(state, &routes, Context { api_address: &owner.address, now_ms }))
            });
            if let failed @ (Err(_) | Ok((Err(_), _))) = changed.await {
                tracing::warn!("cannot update the ingress: {failed:?}");
                sleep(RETRY).await;
            }
        }
        sleep(FOLLOW_PAUSE).await;
        let _ = timeout(TICK, changes.changed()).await;
    }
}

async fn order_certificates(fleet: &Arc<Fleet>) {
    loop {
        let state = fleet.state();
        let settings =
            state.ingress.settings.acme.clone().filter(|_| view::is_running(&state) && !state.restore.is_waiting);
        if let Some(settings) = settings
            && let (state, routes) = table(fleet).await
            && let Some(host) = renewal::next_order(&state, &routes, fleet.now_ms())
        {
            match attempt(fleet, &settings, host).await {
                Ok(()) => continue,
                Err(error) => tracing::warn!("cannot store the state of an ACME order: {error}"),
            }
        }
        sleep(TICK).await;
    }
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
async fn attempt(fleet: &Arc<Fleet>, settings: &AcmeSettings, host: String) -> Result<(), String> {
    let name = host.clone();
    store(fleet, move |state, now_ms| renewal::begin(state, &name, now_ms)).await?;
    let ordered = timeout(ORDER_TIMEOUT, order(fleet, settings, &host)).await;
    let ordered = ordered.unwrap_or_else(|_| Err("the order timed out".to_owned().into()));
    let record = ordered
        .and_then(|(chain, key)| Ok(certificates::record(&renewal::key(&host), &chain, key.as_bytes(), &fleet.vault)?));
    let directory = settings.directory.clone();
    let stored = store(fleet, move |state, now_ms| match record {
        Ok(certificate) => renewal::complete(state, &host, &directory, certificate, now_ms),
        Err(error) => {
            if error.is_account_invalid {
                Arc::make_mut(&mut state.ingress).accounts.remove(&directory);
            }
            renewal::fail(state, &host, &error.message, error.is_rate_limited, now_ms);
        }
    });
    stored.await.map(drop)
}

async fn order(fleet: &Arc<Fleet>, settings: &AcmeSettings, host: &str) -> Result<(String, String), acme::Error> {
    let (order, responses) = account(fleet, settings).await?.order(host).await?;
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

async fn account(fleet: &Arc<Fleet>, settings: &AcmeSettings) -> Result<Account, acme::Error> {
    let (directory, name) = (settings.directory.clone(), acme_account_label(&settings.directory));
    let stored = fleet.state().ingress.accounts.get(&directory).and_then(|stored| fleet.vault.decrypt(&name, stored));
    if let Some(credentials) = stored {
        return Account::open(settings, &credentials).await;
    }
    let (account, credentials) = Account::create(settings).await?;
    let encrypted = fleet.vault.encrypt(&name, &credentials);
    store(fleet, move |state, _| drop(Arc::make_mut(&mut state.ingress).accounts.insert(directory, encrypted))).await?;
    Ok(account)
}

//! The parts of the built-in ingress that need threads or I/O: its encoded routes, and ACME orders.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use remuda_api::ingress::AcmeSettings;
use remuda_api::resource::HostState;
use remuda_decide::state::State;
use remuda_ingress::acme::{self, Account};
use remuda_ingress::certificates::{self, Cipher};
use remuda_ingress::delivery::{self, Bundle};
use remuda_ingress::{Table, renewal};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::fleet::Fleet;
use crate::vault::items::acme_account_label;

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// A host that is slower than this does not hold up an order.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent reports a generation without waiting for its proxy to apply it.
const DELIVERY_MARGIN: Duration = Duration::from_millis(500);

/// The proxy's configuration, if the host runs one.
pub(crate) async fn bundle(fleet: &Arc<Fleet>, node_id: u32) -> Option<Arc<Bundle>> {
    let (fleet, state) = (fleet.clone(), fleet.state());
    if !delivery::is_recipient(&state, node_id) {
        return None;
    }
    spawn_blocking(move || fleet.ingress_encoder.bundle(&state, &fleet.memory.routes, &fleet.vault)).await.ok()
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
    let ordered = timeout(ORDER_TIMEOUT, order(&fleet, &settings, &host)).await;
    let ordered = ordered.unwrap_or_else(|_| Err("the order timed out".to_owned().into()));
    let record = ordered
        .and_then(|(chain, key)| Ok(certificates::record(&renewal::key(&host), &chain, key.as_bytes(), &fleet.vault)?));
    let directory = settings.directory.clone();
    let stored = store(&fleet, move |state, now_ms| match record {
        Ok(certificate) => renewal::complete(state, &host, &directory, certificate, now_ms),
        Err(error) => {
            if error.is_account_invalid {
                Arc::make_mut(&mut state.ingress).accounts.remove(&directory);
            }
            renewal::fail(state, &host, &error.message, error.is_rate_limited, now_ms);
        }
    });
    if let Err(error) = stored.await {
        tracing::warn!("cannot store the state of an ACME order: {error}");
    }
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

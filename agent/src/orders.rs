//! What waiting users ask of this host, each answered by a session of its own.

mod forward;
mod out;
mod promote;
pub(crate) mod session;
mod volume;

use std::sync::Arc;

use remuda_api::link::{Order, OrderKind, OrdersRequest};
use tokio::sync::Semaphore;

use crate::link::{Client, Identity, Patience};

/// Sessions at the same time: people and scripts, not load.
const SESSIONS_MAX: usize = 64;
/// Logs read at the same time, beside those: who follows a whole stack has many open for long, and must not keep others
/// from a shell. All of them fit into one connection (256 streams).
const LOGS_MAX: usize = 160;

/// Takes orders for as long as the agent runs, and has each answered.
pub(super) async fn run<A>(identity: Arc<Identity>, answer: impl Fn(Client, Order) -> A)
where
    A: Future<Output = ()> + Send + 'static,
{
    let mut patience = Patience::default();
    let (places, logs) = (Arc::new(Semaphore::new(SESSIONS_MAX)), Arc::new(Semaphore::new(LOGS_MAX)));
    loop {
        if let Ok(orders) = identity.client().orders(OrdersRequest {}).await {
            let mut orders = orders.into_inner();
            patience.succeeded();
            while let Ok(Some(order)) = orders.message().await {
                let place = match &order.kind {
                    Some(OrderKind::Logs(_)) => logs.clone().try_acquire_owned().ok(),
                    _ => places.clone().acquire_owned().await.ok(),
                };
                let Some(place) = place else {
                    tokio::spawn(session::refuse(
                        identity.client(),
                        order,
                        "the container's host has too many open log streams: try again later",
                    ));
                    continue;
                };
                // The stream's own connection may have a certificate that has been replaced since.
                // An archive must not delay the reports on it.
                let bulk = matches!(order.kind, Some(OrderKind::Volume(_))).then(|| identity.bulk_client().ok());
                let answered = answer(bulk.flatten().unwrap_or_else(|| identity.client()), order);
                tokio::spawn(async move {
                    answered.await;
                    drop(place);
                });
            }
        }
        patience.wait_or_back(&identity).await;
    }
}

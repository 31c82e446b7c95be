//! Keeps a server of release e108c77f from replacing the proxies while this agent loads its programs.
//!
//! That server starts the replacement as soon as the last host with a proxy connects with a new version. An agent cannot
//! update its maps during the load, so its host would forward connections to proxies that have stopped.

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::source::Assignments;

const E108C77F_MAP_ABI: u32 = 11;

/// Wraps the assignment stream. On a host with a proxy and that release's dataplane, the stream first waits for the
/// returned sender to signal that the programs are loaded.
///
/// Other agents connect at once, so that they rarely act on an outdated assignment after a reboot.
pub(crate) fn delay_stream(
    stream: impl Future<Output = ()> + Send + 'static,
    stored: &Assignments,
    running_abi: Option<u32>,
) -> (oneshot::Sender<()>, BoxFuture<'static, ()>) {
    let has_proxy = stored.borrow().as_ref().is_some_and(|held| super::containers(&held.told).next().is_some());
    let (sender, loaded) = oneshot::channel();
    let delayed = async move {
        if has_proxy && running_abi == Some(E108C77F_MAP_ABI) {
            tracing::info!("upgrading the dataplane before connecting to the server");
            if loaded.await.is_err() {
                return;
            }
        }
        stream.await;
    };
    (sender, delayed.boxed())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use remuda_agent_model::desired::fixtures::two_hosts;
    use remuda_api::ingress::{SERVICE, STACK};
    use tokio::sync::watch;
    use tokio::task::yield_now;

    use super::*;
    use crate::source::Held;

    #[tokio::test]
    async fn only_a_proxy_host_with_the_old_dataplane_waits_for_its_programs() {
        for (stack, abi, waits) in [
            (STACK, Some(11), true),
            ("shop", Some(11), false),
            (STACK, Some(remuda_abi::ABI_VERSION), false),
            (STACK, None, false),
        ] {
            let mut assignment = two_hosts();
            let container = &mut assignment.containers[0];
            (container.stack, container.service) = (stack.into(), SERVICE.into());
            let stored = watch::channel(Some(Arc::new(Held::whole(assignment, &[], false).unwrap()))).1;
            let (connect, connected) = watch::channel(false);
            let (loaded, stream) = delay_stream(async move { connect.send(true).unwrap() }, &stored, abi);
            tokio::spawn(stream);
            yield_now().await;
            assert_eq!(*connected.borrow(), !waits, "{stack} {abi:?}");
            let _ = loaded.send(());
            yield_now().await;
            assert!(*connected.borrow(), "{stack} {abi:?}");
        }
    }
}

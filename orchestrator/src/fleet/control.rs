//! Connects the runner of `remuda-control` to the real server: its inputs, its deadlines and its effects.

use std::convert::Infallible;
use std::sync::{Arc, MutexGuard, PoisonError};

use remuda_control::{Effect, Runner, Server};
use remuda_decide::scaling::Usage;
use remuda_decide::state::{Container, State};
use remuda_decide::table::Cipher;
use remuda_ingress::renewal::{self, Challenge};
use tokio::task::JoinSet;

use super::{ChangeError, Fleet};
use crate::pki;

impl Fleet {
    pub(super) fn runner(&self) -> Arc<Runner> {
        self.runner.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes `state` the current one. Watchers wake only if it `has_changed`.
    pub(super) fn install(&self, state: State, runner: Runner, has_changed: bool) {
        *self.runner.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(runner);
        let mut state = Arc::new(state);
        // The old state is dropped after the channel's lock is released.
        self.current.send_if_modified(|current| {
            std::mem::swap(current, &mut state);
            has_changed
        });
    }

    /// Whether a controller needs a change now.
    pub(crate) fn is_due(&self) -> bool {
        self.effects().is_some() && self.runner().is_due(&self.memory, self.now_ms())
    }

    /// A change that the server starts by itself. Unless something changes, it does not contact the store.
    pub(crate) async fn tick(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut State, u64) + Send + 'static,
    ) -> Result<(), ChangeError<Infallible>> {
        let edit = move |_: &State, state: &mut State, now_ms| {
            edit(state, now_ms);
            Ok(())
        };
        self.change_now(false, edit).await.map(drop)
    }

    pub(super) fn execute(self: &Arc<Self>, effects: Vec<Effect>) {
        let mut tasks = self.effects();
        let Some(tasks) = tasks.as_mut() else { return };
        for effect in effects {
            match effect {
                Effect::OrderCertificate { host, settings } => {
                    let is_dns = renewal::challenge(&settings, &host) == Some(Challenge::Dns);
                    let task = tasks.spawn(crate::ingress::order_certificate(self.clone(), settings, host.clone()));
                    if is_dns {
                        *self.dns_order.lock().unwrap_or_else(PoisonError::into_inner) = Some((host, task));
                    }
                }
                Effect::CheckRenewals { hosts, settings } => {
                    tasks.spawn(crate::ingress::check_renewals(self.clone(), settings, hosts));
                }
            }
        }
    }

    /// Aborts the effects in progress, and ends the changes for deadlines. Call it when this server stops leading.
    pub(crate) fn resign(&self) {
        self.effects().take();
    }

    fn effects(&self) -> MutexGuard<'_, Option<JoinSet<()>>> {
        self.effects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The host name of the DNS-01 order that is in progress.
    pub(crate) fn running_dns_order(&self) -> Option<String> {
        let order = self.dns_order.lock().unwrap_or_else(PoisonError::into_inner);
        order.as_ref().filter(|(_, task)| !task.is_finished()).map(|(host, _)| host.clone())
    }
}

impl Server for Fleet {
    fn usage(&self, container: &Container) -> Option<Usage> {
        let reading = self.stats.container(container, self.now_ms())?;
        Some(Usage { cpu_cores: reading.cpu_cores, memory_bytes: reading.memory_bytes })
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn ca_pem(&self) -> String {
        self.ca.keys().trusted_pem().to_owned()
    }

    fn cipher(&self) -> &dyn Cipher {
        &self.vault
    }

    fn new_api_key(&self) -> (String, String) {
        pki::token::new_key()
    }

    fn new_gossip_key(&self) -> String {
        pki::hex(&rand::random::<[u8; 32]>())
    }

    fn is_ordering(&self) -> bool {
        self.effects().as_mut().is_none_or(|tasks| {
            while tasks.try_join_next().is_some() {}
            !tasks.is_empty()
        })
    }

    fn sole_dns_order(&self) -> Option<String> {
        let mut effects = self.effects();
        let tasks = effects.as_mut()?;
        while tasks.try_join_next().is_some() {}
        self.running_dns_order().filter(|_| tasks.len() == 1)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use remuda_api::link::HostFacts;
    use remuda_api::resource::HostState;
    use remuda_api::scaling::Schedule;
    use remuda_api::spec::{ServiceSpec, StackSpec};
    use remuda_decide::state::CronRecord;
    use remuda_decide::{declare, detector, join};
    use tokio::time::sleep;

    use super::*;
    use crate::store::redb::RedbStore;
    use crate::vault::Vault;

    /// Several ticks of the loop.
    const MARGIN_MS: u64 = 500;

    pub(in crate::fleet) async fn open(dir: &std::path::Path) -> Arc<Fleet> {
        let (store, ca) = (RedbStore::open(&dir.join("state.redb")).unwrap(), pki::Ca::open(dir).unwrap());
        let (vault, timeout) = (Vault::of(&[0; 32]), Duration::from_secs(300));
        let fleet = Fleet::open(Arc::new(store), Arc::new(ca), vault, "192.0.2.1:8443".into(), timeout).await.unwrap();
        let pools = fleet.tick(|state, _| {
            let record = Arc::make_mut(&mut state.fleet);
            record.overlay_pools = vec!["10.42.0.0/16".parse().unwrap()];
            record.vip_pools = vec!["10.43.0.0/16".parse().unwrap()];
        });
        pools.await.unwrap();
        fleet
    }

    fn cron(fleet: &Fleet) -> CronRecord {
        fleet.state().service("s", "job").unwrap().scaling.cron.clone().unwrap()
    }

    async fn sleep_until(fleet: &Fleet, at_ms: u64) {
        sleep(Duration::from_millis(at_ms.saturating_sub(fleet.now_ms()))).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_deadline_starts_a_change_until_the_server_stops_leading() {
        let dir = tempfile::tempdir().unwrap();
        let fleet = open(dir.path()).await;
        let schedule = Some(Box::new(Schedule { cron: "@every 300s".into(), ..Schedule::default() }));
        let job = ServiceSpec { command: Some(vec!["work".into()]), job: true, schedule, ..ServiceSpec::default() };
        let stack = StackSpec { name: "s".into(), services: [("job".into(), job)].into(), ..StackSpec::default() };
        fleet.change(move |state, _| declare::stack(state, &stack, false).map(drop)).await.unwrap();

        let first_ms = cron(&fleet).next_ms.unwrap();
        sleep_until(&fleet, first_ms - 1).await;
        assert!(cron(&fleet).runs.is_empty());
        sleep_until(&fleet, first_ms + MARGIN_MS).await;
        assert_eq!(cron(&fleet).runs.len(), 1);

        fleet.resign();
        let revision = fleet.state().revision;
        sleep_until(&fleet, cron(&fleet).next_ms.unwrap() + MARGIN_MS).await;
        assert_eq!(fleet.state().revision, revision);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dns_order_leaves_room_for_one_other_effect() {
        let dir = tempfile::tempdir().unwrap();
        let fleet = open(dir.path()).await;
        let start = || fleet.effects().as_mut().unwrap().spawn(std::future::pending::<()>());
        let dns = start();
        *fleet.dns_order.lock().unwrap() = Some(("a.test".to_owned(), dns.clone()));
        assert_eq!(fleet.sole_dns_order().as_deref(), Some("a.test"));
        start();
        assert_eq!(fleet.sole_dns_order(), None);
        dns.abort();
        while !dns.is_finished() {
            tokio::task::yield_now().await;
        }
        assert_eq!((fleet.sole_dns_order(), fleet.is_ordering()), (None, true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_stops_reporting_is_no_longer_ready() {
        let dir = tempfile::tempdir().unwrap();
        let fleet = open(dir.path()).await;
        let facts = HostFacts {
            name: "h1".into(),
            underlay_ip: "192.0.2.9".into(),
            protocol_version: 1,
            ..HostFacts::default()
        };
        let (node_id, generation) = fleet.change(move |state, now_ms| join::join(state, &facts, now_ms)).await.unwrap();
        let report = remuda_api::link::Report { generation, ..Default::default() };
        for _ in 0..10 {
            fleet.liveness.reported(node_id, &report);
            fleet.report(node_id, report.clone()).await;
            sleep(Duration::from_millis(MARGIN_MS)).await;
            assert_eq!(fleet.state().host_state(node_id), HostState::Ready);
        }
        sleep(Duration::from_millis(detector::SUSPECT_AFTER_MS + MARGIN_MS)).await;
        assert_ne!(fleet.state().host_state(node_id), HostState::Ready);
    }
}

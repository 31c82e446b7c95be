//! The server's life cycle. A single server leads until it stops or migrates. After that, it alternates between
//! following and leading, and reloads its state at each change.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_api::event::EventKind;
use remuda_cluster::election::Election;
use remuda_cluster::term::Term;
use remuda_sys::watchdog::Watchdog;

use super::network::{self, NetworkOptions};
use super::{admin_key, tasks};
use crate::backup::snapshots::Schedule;
use crate::environments::{Common, Environments};
use crate::fleet::deliveries::Deliveries;
use crate::link::{self, Discovery, Role};
use crate::prefix6::Ipv6Prefix;
use crate::replicated::gateway::{Gateway, Serving};

/// How often a follower passes the leader's address on to agents.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(50);
const REFRESH_PAUSE_MIN: Duration = Duration::from_millis(100);
/// A follower spends at most one part in this many of its time on parsing the state.
const REFRESH_TIME_RATIO: u32 = 20;
const ERROR_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Roles {
    pub(super) common: Common,
    pub(super) gateway: Arc<Gateway>,
    pub(super) discovery: Arc<Discovery>,
    pub(super) snapshots: Schedule,
    pub(super) network: NetworkOptions,
    pub(super) ipv6_prefix: Option<Ipv6Prefix>,
    /// The notifications about a missing leader.
    pub(super) outages: Arc<Deliveries>,
}

impl Roles {
    /// Runs until the future is dropped. A server that has opened its own stores passes them as `first`.
    pub(super) async fn run(self, first: Option<Arc<Environments>>) {
        if let Some(environments) = first {
            self.lead(environments).await;
        }
        let replication = &self.common.replication;
        let Some(election) = replication.election() else { return };
        loop {
            let term = tokio::select! {
                term = election.campaign() => term,
                _ = async { tokio::join!(self.follow(election), self.announce(election)) } => continue,
            };
            replication.set_term(Some(term.clone()));
            match self.take_over(&term).await {
                Ok(environments) => self.lead(environments).await,
                Err(error) => {
                    tracing::error!("cannot take over as the leader: {error:#}");
                    replication.resign().await;
                    replication.set_term(None);
                }
            }
        }
    }

    async fn take_over(&self, term: &Arc<Term>) -> anyhow::Result<Arc<Environments>> {
        self.discovery.set_role(Role::Follower { leader: None });
        let environments = Environments::lead(self.common.clone(), term.clone(), self.ipv6_prefix).await?;
        // An election must not undo what an operator has set through the API since this server started.
        let flags = NetworkOptions { encryption: None, ..self.network.clone() };
        if let Err(error) = network::settle(&environments, &flags).await {
            tracing::error!("cannot apply this server's network flags: {error:#}");
        }
        let (address, number) = (self.common.address.clone(), term.number);
        let recorded = environments.default.change(move |state, now_ms| {
            state.record(now_ms, EventKind::LeaderElected, address, format!("term {number}"));
            Ok::<(), Infallible>(())
        });
        recorded.await?;
        // A server that succeeds itself knows that its host is up.
        let failed = term.predecessor.as_ref().filter(|address| **address != self.common.address);
        if let Some(ip) = failed.map(|address| remuda_api::authority::host(address)) {
            environments.all().iter().for_each(|fleet| fleet.liveness.distrust(&fleet.state(), ip));
        }
        tracing::info!(term = number, "this server is now the leader");
        Ok(environments)
    }

    /// Returns when the term has ended.
    async fn lead(&self, environments: Arc<Environments>) {
        self.serve(&environments, true);
        self.discovery.set_role(Role::Leader);
        let work = async {
            let every_server = tasks::on_every_server(&environments, &self.discovery, self.snapshots, &self.outages);
            tokio::join!(tasks::on_leader(&environments, &self.discovery), every_server);
            std::future::pending::<()>().await;
        };
        let tenure = async {
            let term = self.common.replication.await_term().await;
            tokio::select! {
                () = term.ended() => {}
                () = term.clone().maintain() => {}
                () = term.replica.clone().keep_saved() => {}
            }
        };
        tokio::select! {
            () = work => {}
            () = tenure => {}
        }
        environments.all().iter().for_each(|fleet| fleet.resign());
        self.discovery.set_role(Role::Follower { leader: None });
        self.serve(&environments, false);
        if let Some(election) = self.common.replication.election() {
            election.reset();
        }
        self.common.replication.set_term(None);
    }

    /// Serves a read-only view of the replica, and keeps it up to date.
    async fn follow(&self, election: &Election) {
        let mut changes = election.replica.watch();
        let view = loop {
            match Environments::view(self.common.clone(), election.replica.clone()).await {
                Ok(Some(view)) => break view,
                Ok(None) => drop(changes.changed().await),
                Err(error) => pause_after(&error).await,
            }
        };
        self.serve(&view, false);
        let refresh = async {
            loop {
                let began = Instant::now();
                match view.refresh().await {
                    Ok(()) => {
                        tokio::time::sleep(REFRESH_PAUSE_MIN.max(began.elapsed() * REFRESH_TIME_RATIO)).await;
                        // The replica outlives this loop.
                        let _ = changes.changed().await;
                    }
                    Err(error) => pause_after(&error).await,
                }
            }
        };
        let every_server = tasks::on_every_server(&view, &self.discovery, self.snapshots, &self.outages);
        tokio::join!(refresh, every_server, election.replica.clone().keep_saved());
    }

    /// Also feeds the service manager's watchdog, which the failure detector does on the leader.
    async fn announce(&self, election: &Election) {
        let (mut watchdog, mut announced) = (Watchdog::of_environment(), None);
        loop {
            let leader = election.leader();
            if announced.as_ref() != Some(&leader) {
                self.discovery.set_role(Role::Follower { leader: leader.clone() });
                announced = Some(leader);
            }
            watchdog.alive(Instant::now());
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    fn serve(&self, environments: &Arc<Environments>, is_leading: bool) {
        let router = crate::http::router(environments.clone())
            .merge(link::router(environments.clone()))
            .merge(admin_key::router(environments.clone()));
        self.gateway.serving.send_replace(Some(Serving { environments: environments.clone(), router, is_leading }));
    }
}

async fn pause_after(error: &anyhow::Error) {
    tracing::error!("cannot read the replicated state: {error:#}");
    tokio::time::sleep(ERROR_PAUSE).await;
}

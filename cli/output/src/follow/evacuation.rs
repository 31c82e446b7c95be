//! Follows the moves that a drain with `--move-volumes` starts.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use remuda_api::resource::{Availability, DrainPlan, Host, Volume};
use remuda_api::volume::operation::{OperationKind, OperationState, VolumeOperation};

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::Failure;
use crate::common::quantity::duration_words;
use crate::follow::operation::{Display, POLL, failure, fetch, summary};
use crate::output::confirm::listed;

/// A plan costs the server a run of the scheduler, so it is requested only after this long without a move.
const PLAN_INTERVAL: Duration = Duration::from_secs(2);

pub struct Evacuation<'a> {
    host: &'a str,
    /// The query of the drain's plan.
    query: &'a [(&'a str, &'a str)],
    /// The IDs of the operations that had ended before the drain, or whose end has been reported.
    reported: BTreeSet<String>,
    /// The volumes whose move has failed, each group with the reason.
    failed: Vec<(Vec<String>, String)>,
    display: Display,
}

impl<'a> Evacuation<'a> {
    /// Must be called before the drain begins.
    pub async fn prepare(host: &'a str, query: &'a [(&'a str, &'a str)], client: &Client) -> Result<Self, Failure> {
        let all: Vec<VolumeOperation> = client.look_up(&["volume-operations"]).await.map_err(Refusal::into_failure)?;
        let ended = all.into_iter().filter(|operation| operation.state != OperationState::Running);
        let reported = ended.map(|operation| operation.id).collect();
        Ok(Evacuation { host, query, reported, failed: Vec::new(), display: Display::default() })
    }

    /// Waits until every volume has moved, has failed to, or cannot move. Fails if a volume stays on the host, or if no
    /// operation runs on its volumes for `idle_limit`.
    pub async fn follow(mut self, idle_limit: Duration, client: &Client) -> Result<(), Failure> {
        let (mut backoff, mut idle_since, mut planned_at) = (POLL, Instant::now(), None::<Instant>);
        loop {
            if self.show_operations(client).await? {
                (idle_since, planned_at) = (Instant::now(), None);
            } else if planned_at.is_none_or(|at| at.elapsed() >= PLAN_INTERVAL) {
                let (waiting, stuck) = self.remaining(client).await?;
                // A move may have ended between the two requests.
                if waiting.is_empty() && !self.show_operations(client).await? {
                    return self.finish(stuck);
                }
                if idle_since.elapsed() > idle_limit {
                    let limit = duration_words(idle_limit);
                    return Err(Failure::new(format!("no move of {} has started within {limit}", listed(&waiting)))
                        .advice("the drain continues; see `remuda status` and `remuda volume operations`"));
                }
                planned_at = Some(Instant::now());
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Reports the moves that have ended. Returns whether an operation is running on a volume of the host.
    async fn show_operations(&mut self, client: &Client) -> Result<bool, Failure> {
        let all: Vec<VolumeOperation> = fetch(client, &["volume-operations"], &[], &mut self.display).await?;
        let own = all.iter().filter(|operation| operation.from.as_deref() == Some(self.host));
        let (running, ended): (Vec<_>, Vec<_>) = own.partition(|operation| operation.state == OperationState::Running);
        for operation in ended.into_iter().filter(|operation| operation.kind == OperationKind::Move) {
            if !self.reported.insert(operation.id.clone()) {
                continue;
            }
            self.display.clear();
            self.failed.retain(|(volumes, _)| !volumes.iter().any(|name| operation.volumes.contains(name)));
            match failure(operation) {
                Some(failure) => self.failed.push((operation.volumes.clone(), failure.to_string())),
                None => errln!("{}", summary(operation)),
            }
        }
        let shown = running.iter().find(|operation| operation.kind == OperationKind::Move).or(running.first());
        shown.into_iter().for_each(|operation| self.display.show(operation));
        Ok(!running.is_empty())
    }

    /// The volumes that are still to move, and one line for each group that cannot.
    async fn remaining(&mut self, client: &Client) -> Result<(Vec<String>, Vec<String>), Failure> {
        let host: Host = fetch(client, &["hosts", self.host], &[], &mut self.display).await?;
        if host.availability != Availability::Drain {
            return Err(Failure::new(format!("the drain of {} was cancelled", self.host)));
        }
        let volumes: Vec<Volume> = fetch(client, &["volumes"], &[], &mut self.display).await?;
        let is_here =
            |name: &String| volumes.iter().any(|it| it.name == *name && it.host.as_deref() == Some(self.host));
        self.failed.retain(|(volumes, _)| volumes.iter().any(is_here));
        let plan: DrainPlan = fetch(client, &["hosts", self.host, "drain-plan"], self.query, &mut self.display).await?;
        let (mut waiting, mut stuck) = (Vec::new(), Vec::new());
        for group in plan.volumes {
            let has_failed = self.failed.iter().any(|(names, _)| names.iter().any(|name| group.volumes.contains(name)));
            match (&group.to, &group.reason) {
                _ if has_failed => {}
                (Some(_), _) => waiting.extend(group.volumes),
                (None, why) => {
                    stuck.push(format!("{}: {}", listed(&group.volumes), why.as_deref().unwrap_or_default()))
                }
            }
        }
        Ok((waiting, stuck))
    }

    fn finish(self, stuck: Vec<String>) -> Result<(), Failure> {
        let lines: Vec<String> = self.failed.into_iter().map(|(_, why)| why).chain(stuck).collect();
        if lines.is_empty() {
            return Ok(());
        }
        let host = self.host;
        Err(Failure::new(format!("{host} still has volumes")).details(lines).advice(format!(
            "the drain continues, and tries a move up to three times; fix the cause and run the command again, or end the drain with `remuda host activate {host}`"
        )))
    }
}

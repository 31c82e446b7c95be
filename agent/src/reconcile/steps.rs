//! Doing the steps of a plan that say where packets and names lead: one after the other, and none takes long.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::net::Ipv4Addr;
use std::path::Path;

use remuda_sys::clock::now_ms;

use super::Reconciler;
use crate::action::{Action, Plug};
use crate::dataplane::LEFT;

/// Entries of the balancer's maps in one go; between two, others get at the kernel's side. Ten milliseconds of work.
const BALANCED_AT_ONCE: usize = 16_384;
/// Lines that tell steps of one kind; more help nobody.
const TOLD_MAX: usize = 16;

impl Reconciler {
    /// Does the steps in order. One that fails keeps back the names if they may lead to what it makes.
    pub(super) async fn forward(&mut self, actions: &[Action], unlisted: &BTreeSet<u32>) {
        let mut are_names_stuck = false;
        for chunk in chunks(actions, Action::is_of_balancer, BALANCED_AT_ONCE) {
            let results = match chunk[0] {
                Action::PublishNames { .. } if are_names_stuck => continue,
                Action::PublishNames { .. } => vec![self.publish_names(unlisted).await],
                Action::BreakFlows { peers } => {
                    self.breaks.add(peers, self.current.progress.reached);
                    vec![Ok(())]
                }
                Action::MoveDatagrams(flows) => {
                    self.datagram_moves.add(flows);
                    vec![Ok(())]
                }
                first if first.is_of_balancer() => self.balance(&chunk).await,
                one => vec![self.in_kernel(one).await],
            };
            are_names_stuck |= self.note(&chunk, results).iter().any(|failed| failed.precedes_names());
        }
    }

    /// Steps of the balancer of one kind are written in one go.
    async fn balance(&self, actions: &[&Action]) -> Vec<Result<(), String>> {
        self.breaks.done_with(actions.iter().filter_map(serving)).await;
        let Some(results) = self.parts.dataplane().with(|kernel| kernel.apply_together(actions)).await else {
            return actions.iter().map(|_| Err(LEFT.to_owned())).collect();
        };
        results.into_iter().map(|result| result.map_err(|error| error.to_string())).collect()
    }

    async fn publish_names(&self, unlisted: &BTreeSet<u32>) -> Result<(), String> {
        let told = self.current.told.as_ref().ok_or("there is no assignment")?;
        let dns_ip = self.current.desired.as_ref().ok_or("there is no assignment")?.host.dns_ip;
        let mut names = self.parts.names.lock().await;
        names.hide(self.current.policy.hidden());
        names.publish(told, dns_ip, unlisted)?;
        self.parts.freshness.published(told.generation, unlisted);
        Ok(())
    }

    pub(super) async fn in_kernel(&self, action: &Action) -> Result<(), String> {
        let netns = action.unit().and_then(|unit| self.parts.runtimes.namespace(unit));
        self.apply_in(action, netns.as_deref()).await
    }

    pub(super) async fn connect_attached(&mut self, plug: Plug, netns: &Path) -> Result<(), String> {
        self.take_assignment().await;
        let action = Action::PlugEndpoint(plug);
        self.apply_in(&action, Some(netns)).await?;
        tracing::info!("{action}");
        Ok(())
    }

    async fn apply_in(&self, action: &Action, netns: Option<&Path>) -> Result<(), String> {
        let dataplane = self.parts.dataplane();
        if matches!(action, Action::PlugEndpoint(_)) {
            dataplane.with(|kernel| self.enforce_policy_in(kernel)).await.ok_or(LEFT)??;
        }
        dataplane.apply(action, netns).await.ok_or(LEFT)?.map_err(|error| error.to_string())
    }

    /// These steps were tried; returns those that failed.
    pub(super) fn note<'a>(&mut self, actions: &[&'a Action], results: Vec<Result<(), String>>) -> Vec<&'a Action> {
        tell(actions, &results);
        let mut failed = Vec::new();
        for (action, result) in actions.iter().zip(results) {
            match result {
                Ok(()) => self.failures.done(action, &self.parts.problems),
                Err(error) => {
                    failed.push(*action);
                    if self.has_exited_before_setup(action) {
                        self.failures.failed_in_container(action, error, now_ms(), &self.parts.problems);
                    } else {
                        self.failures.failed(action, error, now_ms(), &self.parts.problems);
                    }
                }
            }
        }
        failed
    }

    /// A short job can exit, and lose its network namespace, between the plan and this step.
    fn has_exited_before_setup(&self, action: &Action) -> bool {
        let Action::PlugEndpoint(plug) = action else { return false };
        self.parts.runtimes.namespace(&plug.name).is_none_or(|path| !path.exists())
    }
}

/// Neighbours of one kind that `go_together`, `most` at a time; every other step alone.
pub(super) fn chunks(actions: &[Action], go_together: fn(&Action) -> bool, most: usize) -> Vec<Vec<&Action>> {
    let runs = actions.chunk_by(|one, next| go_together(one) && discriminant(one) == discriminant(next));
    runs.flat_map(|run| run.chunks(most)).map(|chunk| chunk.iter().collect()).collect()
}

/// The address that gets connections from this step on.
fn serving(action: &&Action) -> Option<Ipv4Addr> {
    if let Action::PutBackend(backend) = action { (!backend.draining).then_some(backend.ip) } else { None }
}

/// A line for each step that was done; for very many, one line for all.
fn tell(actions: &[&Action], results: &[Result<(), String>]) {
    let mut done = actions.iter().zip(results).filter(|(_, result)| result.is_ok()).map(|(action, _)| action);
    if actions.len() <= TOLD_MAX {
        done.for_each(|action| tracing::info!("{action}"));
    } else if let Some(first) = done.next() {
        tracing::info!("{first}, and {} similar actions", done.count());
    }
}

//! The logs of all containers of a service or stack as one text. Who follows it hears those that come later, too,
//! until the service or stack is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::Bytes;
use futures::StreamExt;
use remuda_api::resource::history;
use remuda_api::resource::{ContainerState, HostState};
use remuda_decide::state::{Container, Past, Service, State};
use tokio::task::JoinSet;

use super::reader::{Options, Out, Reader};
use crate::fleet::Fleet;

/// Logs that are read to their end at the same time.
const AT_ONCE: usize = 16;
/// Logs that one reader follows, on one host and in all: hosts have room for a few readers more.
const FOLLOWED_PER_HOST_MAX: usize = 64;
const FOLLOWED_MAX: usize = 512;

/// Whose containers.
pub enum Scope {
    Service(u32),
    Stack(String),
}

impl Scope {
    fn services<'a>(&'a self, state: &'a State) -> Box<dyn Iterator<Item = &'a Arc<Service>> + Send + 'a> {
        match self {
            Self::Service(id) => Box::new(state.services.get(id).into_iter()),
            Self::Stack(name) => Box::new(state.services_of(name)),
        }
    }

    /// Containers that may have said something, by service and number.
    fn containers(&self, state: &State) -> Vec<Arc<Container>> {
        let all = self.services(state).flat_map(|service| state.containers_of(service.id));
        let mut begun: Vec<_> = all.filter(|container| has_begun(container)).cloned().collect();
        begun.sort_by_key(|container| (container.service_id, remuda_decide::reconcile::number(container)));
        begun
    }

    /// The removed containers whose hosts can return a log, grouped by replica and oldest first.
    fn past(&self, state: &State) -> Vec<Vec<Past>> {
        let can_answer = |past: &Past| {
            state.host_state(past.node_id) == HostState::Ready && state.has_feature(past.node_id, history::FEATURE)
        };
        let mut replicas: BTreeMap<(u32, u32), Vec<Past>> = BTreeMap::new();
        for service in self.services(state) {
            for (replica, past) in state.past_of(service).into_iter().filter(|(_, past)| can_answer(past)) {
                // A host keeps one log for the containers that a rollback gave the same key.
                let key = (&past.name, past.node_id, past.endpoint_id, past.spec_revision);
                let own = replicas.entry((service.id, replica)).or_default();
                own.retain(|other| (&other.name, other.node_id, other.endpoint_id, other.spec_revision) != key);
                own.push(past.clone());
            }
        }
        replicas.into_values().collect()
    }
}

fn has_begun(container: &Container) -> bool {
    let was_started = container.status.as_ref().is_some_and(|status| !status.started.is_empty());
    container.node_id != 0
        && (was_started || !matches!(container.state(), ContainerState::Pending | ContainerState::Starting))
}

/// Writes everything to `out`; returns at its end, or when nobody reads any more.
pub async fn merge(fleet: Arc<Fleet>, scope: Scope, options: Options, out: Out) {
    let replicas = scope.past(&fleet.state());
    let read_past = |containers: Vec<Past>| {
        let (fleet, out) = (fleet.clone(), out.clone());
        async move {
            for past in containers {
                Reader::of_past(fleet.clone(), &past, options, out.clone()).run(None).await;
            }
        }
    };
    tokio::select! {
        () = futures::stream::iter(replicas).for_each_concurrent(AT_ONCE, read_past) => {}
        () = out.closed() => return,
    }
    match options.follow {
        true => follow(fleet, scope, options, out).await,
        false => {
            let containers = scope.containers(&fleet.state());
            let read = |container: Arc<Container>| {
                Reader::new(fleet.clone(), &container, options, out.clone()).named().run(None)
            };
            tokio::select! {
                () = futures::stream::iter(containers).for_each_concurrent(AT_ONCE, read) => {}
                () = out.closed() => {}
            }
        }
    }
}

async fn follow(fleet: Arc<Fleet>, scope: Scope, options: Options, out: Out) {
    let mut states = fleet.watch();
    // By host, name and when it was made: names are given again.
    let mut followed: BTreeSet<(u32, String, u64)> = BTreeSet::new();
    let mut readers = JoinSet::new();
    let (mut is_first, mut has_said_more) = (true, false);
    loop {
        let state = states.borrow_and_update().clone();
        let mut by_host: BTreeMap<u32, usize> = BTreeMap::new();
        followed.iter().for_each(|(node_id, ..)| *by_host.entry(*node_id).or_default() += 1);
        let mut left_out = 0;
        for container in scope.containers(&state) {
            let id = (container.node_id, container.name.clone(), container.created_ms);
            let on_host = by_host.entry(container.node_id).or_default();
            if followed.contains(&id) {
                continue;
            }
            if *on_host >= FOLLOWED_PER_HOST_MAX || followed.len() >= FOLLOWED_MAX {
                left_out += 1;
                continue;
            }
            *on_host += 1;
            followed.insert(id.clone());
            // Of one that came later everything is new.
            let options = if is_first { options } else { Options { tail: 0, ..options } };
            let reader = Reader::new(fleet.clone(), &container, options, out.clone()).named();
            readers.spawn(async move {
                reader.run(None).await;
                id
            });
        }
        is_first = false;
        if left_out > 0 && !std::mem::replace(&mut has_said_more, true) && out.send(Ok(more(left_out))).await.is_err() {
            return;
        }
        let is_over = scope.services(&state).next().is_none();
        if is_over && readers.is_empty() {
            return;
        }
        tokio::select! {
            // The last words of those that are ending.
            ended = readers.join_next(), if !readers.is_empty() => {
                if let Some(Ok(id)) = ended {
                    followed.remove(&id);
                }
            }
            changed = states.changed(), if !is_over => if changed.is_err() { return },
            () = out.closed() => return,
        }
    }
}

fn more(left_out: usize) -> Bytes {
    let why = format!(
        "remuda: {left_out} more containers are not followed: the limit is {FOLLOWED_PER_HOST_MAX} per host and \
         {FOLLOWED_MAX} in total; select a service or a container\n"
    );
    why.into()
}

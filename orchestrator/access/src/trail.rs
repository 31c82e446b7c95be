//! What is known about the request that the current task serves.
//!
//! The server's guard opens a trail for each request, and turns it into an audit entry afterwards. Changes of the state
//! read the actor from it. Outside a request, all functions do nothing.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use remuda_api::resource::Event;
use remuda_decide::state::{Author, Grant};

use crate::identity::Actor;

tokio::task_local! {
    static TRAIL: Option<Trail>;
}

#[derive(Clone, Debug, Default)]
pub struct Notes {
    pub author: Option<Author>,
    /// The stacks that the author is limited to.
    pub stacks: Option<BTreeSet<String>>,
    pub environment: String,
    pub object: String,
    pub detail: String,
    /// The request changed nothing, and needs no entry if it succeeds.
    pub is_skipped: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Trail(Arc<Mutex<Notes>>);

impl Trail {
    pub fn current() -> Option<Trail> {
        TRAIL.try_with(Clone::clone).ok().flatten()
    }

    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        TRAIL.scope(Some(self.clone()), work)
    }

    pub fn edit<T>(&self, edit: impl FnOnce(&mut Notes) -> T) -> T {
        edit(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Takes the description of a change from the events that it recorded.
    pub fn describe<'a>(&self, events: impl Iterator<Item = &'a Event>) {
        let (mut objects, messages): (Vec<&str>, Vec<&str>) =
            events.map(|event| (event.object.as_str(), event.message.as_str())).unzip();
        objects.dedup();
        self.edit(|notes| {
            if notes.object.is_empty() {
                notes.object = objects.join(",");
            }
            if notes.detail.is_empty() {
                notes.detail = messages.join("; ");
            }
        });
    }
}

/// Keeps the current trail for work that is spawned as another task.
pub fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
    TRAIL.scope(Trail::current(), work)
}

/// Runs blocking work with the trail of another task.
pub fn within<T>(trail: Option<Trail>, work: impl FnOnce() -> T) -> T {
    TRAIL.sync_scope(trail, work)
}

fn edit(edit: impl FnOnce(&mut Notes)) {
    if let Some(trail) = Trail::current() {
        trail.edit(edit);
    }
}

/// For a public route that has authenticated its client. The actor has no host access.
pub fn set_actor(actor: &Actor) {
    set_author(actor, false);
}

pub fn set_author(actor: &Actor, host_access: bool) {
    edit(|notes| notes.author = Some(Author { actor: actor.to_string(), host_access }));
}

/// Makes admission check the request's changes against the limit of `grant`.
pub fn set_stacks(grant: &Grant) {
    edit(|notes| notes.stacks.clone_from(&grant.stacks));
}

pub fn set_environment(name: &str) {
    edit(|notes| name.clone_into(&mut notes.environment));
}

pub fn set_object(name: &str) {
    edit(|notes| name.clone_into(&mut notes.object));
}

/// `text` must not contain a secret.
pub fn set_detail(text: &str) {
    edit(|notes| text.clone_into(&mut notes.detail));
}

pub fn skip() {
    edit(|notes| notes.is_skipped = true);
}

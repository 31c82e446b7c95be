//! The record of a service.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use remuda_api::resource::Health;
use remuda_api::spec::{ServiceMode, ServiceSpec};
use remuda_api::swarm::ORIGIN_LABEL;
use serde::{Deserialize, Serialize};

use super::{About, Penalty, Phase, Recreation, Revision, Rollout};
use crate::table::{RestoreRule, Schema, Stored};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    pub id: u32,
    pub stack: String,
    pub name: String,
    pub spec: ServiceSpec,
    /// Declared replicas; means nothing for a global service.
    pub scale: u32,
    /// The service whose containers its own stand beside, and whose scale it has; 0 = it is nobody's sidekick.
    #[serde(skip_serializing_if = "is_zero")]
    pub sidekick_of: u32,
    pub vip: Option<Ipv4Addr>,
    /// One per `spec.ports`; 0 for ports that are not published by ingress.
    pub frontend_ids: Vec<u32>,
    /// The revision that last changed what its containers are made of, or their checks, links or target ports.
    pub spec_revision: u64,
    /// See [`Service::program`]. 0 means `spec_revision`.
    #[serde(skip_serializing_if = "is_zero")]
    pub program_revision: u64,
    /// The revision that last changed anything of it.
    pub generation: u64,
    /// Its containers leave; forgotten with the last one.
    pub removing: bool,
    /// What it depends on was there once: later containers do not wait again.
    pub released: bool,
    /// Why it has no containers, although it may have; None = it is to run.
    pub rest: Option<Rest>,
    /// When an unhealthy container of it was replaced last.
    pub recreation: Recreation,
    /// Of a balancer: what the events said last.
    pub announced: Health,
    /// Who made its present spec, when and why.
    pub about: About,
    /// Those it had before, oldest first.
    pub history: Vec<Revision>,
    /// None if it was never created or updated through the Docker API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<std::sync::Arc<super::DockerRecord>>,
    pub rollout: Rollout,
    /// Hosts that are ranked down for it, by node id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub penalties: BTreeMap<u32, Penalty>,
    /// Its spec was last changed with a key that has host access, so its containers may have `NET_RAW` by default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allows_net_raw: bool,
    /// The lowest TCP port that its image exposes, as its newest containers reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_port: Option<u16>,
    /// The stacks of the limited key that deployed it. Selectors and Traefik names connect it to no other stack, unless
    /// that stack shares the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confined_to: Option<BTreeSet<String>>,
    /// `confined_to` also applies to policy selectors and to HTTPS routes without a host name. False for a service that
    /// release 0.2.0 deployed, so that an upgrade interrupts no traffic.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_fully_confined: bool,
    #[serde(skip_serializing_if = "super::ScalingRecord::is_empty")]
    pub scaling: super::ScalingRecord,
    /// Set while it shares its published ports with another program, or is being imported. It is not in the spec, so no
    /// rollback restores it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port_handover: Option<remuda_api::traffic::PortHandover>,
    /// The ID of the Swarm service that it replaces. Read it with [`Service::swarm_origin`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swarm_id: Option<String>,
    /// It was imported from a Swarm, or added to such a stack later, so its constraints refer to that Swarm's nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_in_imported_stack: bool,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// Why a service is inactive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rest {
    /// `start_on_create: false`, and nobody has started it.
    NotStarted,
    /// Somebody stopped it.
    Stopped,
}

impl Service {
    /// It is to have containers.
    pub fn is_active(&self) -> bool {
        !self.removing && self.rest.is_none()
    }
    /// How many containers a replicated service is to have now.
    pub fn wanted(&self) -> u32 {
        if self.is_active() { self.scale.saturating_mul(self.scale_factor()) } else { 0 }
    }
    pub fn is_global(&self) -> bool {
        self.spec.mode == ServiceMode::Global
    }
    /// It as it was when containers of `spec_revision` were made; itself where nobody remembers.
    pub fn as_of(&self, spec_revision: u64) -> Cow<'_, Service> {
        match self.earlier(spec_revision) {
            Some(held) => Cow::Owned(Service { spec: held.spec.clone(), history: Vec::new(), ..self.clone() }),
            None => Cow::Borrowed(self),
        }
    }
    /// The spec of [`Self::as_of`], without copying the service.
    pub fn spec_as_of(&self, spec_revision: u64) -> &ServiceSpec {
        self.earlier(spec_revision).map_or(&self.spec, |held| &held.spec)
    }
    /// The [`Service::image_port`] of a revision.
    pub fn image_port_as_of(&self, spec_revision: u64) -> Option<u16> {
        self.earlier(spec_revision).and_then(|held| held.image_port).or(self.image_port)
    }
    /// The last history entry of `spec_revision`, or else of that program. `None` for the current revision.
    fn earlier(&self, spec_revision: u64) -> Option<&Revision> {
        let entries = || self.history.iter().filter(|_| spec_revision != self.spec_revision);
        let exact = entries().rfind(|held| held.spec_revision == spec_revision);
        exact.or_else(|| entries().rfind(|held| held.program() == spec_revision))
    }
    /// The revision that last required new containers. Revisions with the same program differ only in settings that a
    /// running container can take on.
    pub fn program(&self) -> u64 {
        if self.program_revision == 0 { self.spec_revision } else { self.program_revision }
    }
    /// It as containers that are made now are to be: while a change is paused, as it was before.
    pub fn as_made_now(&self) -> Cow<'_, Service> {
        let from = if self.rollout.phase == Phase::Paused { self.rollout.from } else { self.spec_revision };
        let made = self.as_of(from);
        // One per host and so many are too different to mix.
        let is_other = matches!(made, Cow::Owned(_)) && made.spec.mode == self.spec.mode;
        if !is_other {
            return Cow::Borrowed(self);
        }
        let program_revision = self.earlier(from).map_or(0, |held| held.program_revision);
        Cow::Owned(Service { spec_revision: from, program_revision, ..made.into_owned() })
    }
    /// What its containers were made of when no change was under way.
    pub fn settled_revision(&self) -> u64 {
        match self.rollout.phase {
            Phase::Updating | Phase::RollingBack | Phase::Paused if self.rollout.from != 0 => self.rollout.from,
            _ => self.spec_revision,
        }
    }
    /// The ID of the Swarm service that it replaces. Earlier releases stored it as a label in the spec.
    pub fn swarm_origin(&self) -> Option<&String> {
        let mut specs = std::iter::once(&self.spec).chain(self.history.iter().map(|revision| &revision.spec));
        self.swarm_id.as_ref().or_else(|| specs.find_map(|spec| spec.service_labels.get(ORIGIN_LABEL)))
    }
    /// Its import from a Swarm, or the undo, has not finished.
    pub fn is_importing(&self) -> bool {
        self.port_handover.is_some() && self.swarm_origin().is_some()
    }
    /// The part of its containers' names that precedes the replica number.
    pub fn container_prefix(&self) -> String {
        let mut name = remuda_api::names::container_name(&self.stack, &self.name, 1);
        name.pop();
        name
    }
    /// `stack/service`, as people write it.
    pub fn path(&self) -> String {
        format!("{}/{}", self.stack, self.name)
    }
}

impl Stored for Service {
    const SCHEMA: Schema<Self> = Schema { prefix: "service", encrypted: None, restore: RestoreRule::Merged };
}

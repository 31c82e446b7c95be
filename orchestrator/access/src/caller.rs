//! An identity with its rights in the environment of a request.

use std::collections::BTreeSet;
use std::fmt;

use remuda_api::access::Role;
use remuda_api::environment::DEFAULT;
use remuda_decide::state::{Grant, State};

use crate::identity::{Actor, ActorKind, Identity, Rights};
use crate::permission::Permission;

/// Why a request is forbidden.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denied(pub String);

/// It is displayed as `key ci` or `user ann`.
#[derive(Clone, Debug)]
pub struct Caller {
    /// A name that no other caller in this environment has: the name of a key, or `kind:name`.
    pub key: String,
    /// A key from another environment has `@ENVIRONMENT` after its name.
    pub actor: Actor,
    pub identity: Identity,
    pub grant: Grant,
    pub host_access: bool,
    pub is_admin: bool,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.actor.kind.name(), self.actor.name)
    }
}

impl Caller {
    /// `None` if the identity has no role in the environment of `state`.
    pub fn of(identity: &Identity, state: &State) -> Option<Caller> {
        let mut actor = identity.actor.clone();
        if let Rights::Key { environment, .. } = &identity.rights
            && *environment != state.fleet.environment
        {
            actor.name = format!("{}@{environment}", actor.name);
        }
        Some(Caller::new(identity, actor, identity.grant_in(state)?))
    }

    /// A caller that can see and change nothing in any environment.
    pub fn without_role(identity: &Identity) -> Caller {
        Caller::new(identity, identity.actor.clone(), Grant::new(Role::ReadOnly, Some(BTreeSet::new())))
    }

    fn new(identity: &Identity, actor: Actor, grant: Grant) -> Caller {
        let key = if actor.kind == ActorKind::Key { actor.name.clone() } else { actor.to_string() };
        let (host_access, is_admin) = (grant.host_access, identity.is_admin);
        Caller { key, actor, identity: identity.clone(), grant, host_access, is_admin }
    }

    /// Whether it is limited to some stacks.
    pub fn is_limited(&self) -> bool {
        self.grant.stacks.is_some()
    }

    pub fn may_see(&self, stack: &str) -> bool {
        self.grant.stacks.as_ref().is_none_or(|stacks| stacks.contains(stack))
    }

    /// Whether it has every right that `other` gives.
    pub fn covers(&self, other: &Grant) -> bool {
        self.grant.covers(other)
    }

    /// `what` names the operation in the error.
    pub fn require(&self, permission: Permission, what: &str) -> Result<(), Denied> {
        if permission == Permission::Admin {
            return self.require_admin(what);
        }
        if let Some(role) = permission.role().filter(|_| !permission.is_open_to(self.grant.role)) {
            let own = self.grant.role;
            let other = if role == Role::Blocker { " or `member`" } else { "" };
            let note = if own == Role::Member && !self.host_access { " and no host access" } else { "" };
            return Err(Denied(format!("{what} requires role `{role}`{other}, but {self} has role `{own}`{note}")));
        }
        if permission > Permission::Deploy {
            self.require_unlimited(what)?;
        }
        if permission == Permission::HostAccess { self.require_host_access(what) } else { Ok(()) }
    }

    pub fn require_host_access(&self, what: &str) -> Result<(), Denied> {
        let why = || Denied(format!("{what} requires host access, and {self} has no host access"));
        if self.host_access { Ok(()) } else { Err(why()) }
    }

    pub fn require_admin(&self, what: &str) -> Result<(), Denied> {
        if self.is_admin {
            return Ok(());
        }
        Err(Denied(format!(
            "{what} requires an administrator key (created in environment `{DEFAULT}` without a role) or an \
             administrator's login, but the request used {self}"
        )))
    }

    pub fn require_stack(&self, stack: &str) -> Result<(), Denied> {
        if self.may_see(stack) { Ok(()) } else { Err(self.outside(&format!("stack `{stack}`"))) }
    }

    pub fn require_unlimited(&self, what: &str) -> Result<(), Denied> {
        if self.is_limited() { Err(self.outside(what)) } else { Ok(()) }
    }

    /// A caller that controls a service's containers can read its key, so that key must give no further rights.
    pub fn require_identity_of(&self, state: &State, service_id: u32) -> Result<(), Denied> {
        match state.access.key_beyond(service_id, &self.grant) {
            Some(key) => Err(Denied(format!("service {} has an API key with more rights than {self}", key.name))),
            None => Ok(()),
        }
    }

    pub(crate) fn outside(&self, what: &str) -> Denied {
        let stacks: Vec<&str> = self.grant.stacks.iter().flatten().map(String::as_str).collect();
        Denied(format!("{what} is not available to {self}, which is limited to these stacks: {}", stacks.join(", ")))
    }
}

//! Who sends a request, and which rights that gives in an environment.

use std::fmt;

use remuda_api::access::{MemberKind, Role};
use remuda_decide::state::{ApiKey, Grant, Member, State};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ActorKind {
    Key,
    User,
    Service,
    Hook,
}

impl ActorKind {
    pub fn name(self) -> &'static str {
        match self {
            ActorKind::Key => "key",
            ActorKind::User => "user",
            ActorKind::Service => "service",
            ActorKind::Hook => "hook",
        }
    }
}

/// The name of an identity. It is displayed as `kind:name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Actor {
    pub kind: ActorKind,
    pub name: String,
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind.name(), self.name)
    }
}

/// The holder of valid credentials.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    pub actor: Actor,
    /// A server administrator, who has every right in every environment.
    pub is_admin: bool,
    pub rights: Rights,
    /// The digest of the key or session token.
    pub digest: String,
    pub expires_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Rights {
    /// A key belongs to one environment.
    Key { environment: String, grant: Grant },
    /// A user has the highest role among their own membership and those of their groups.
    User { groups: Vec<String> },
}

impl Identity {
    /// The holder of the key with this digest, if the environment has that key. It may have expired.
    pub fn of_key(state: &State, digest: &str) -> Option<Identity> {
        let (kind, name, grant, is_admin, expires_ms) = match state.keys.get(digest) {
            Some(key) => (ActorKind::Key, &key.name, unlimited(key), key.host_access && state.fleet.is_default(), None),
            None => {
                let key = state.access.keys.get(digest)?;
                let kind = if key.service.is_some() { ActorKind::Service } else { ActorKind::Key };
                (kind, &key.name, key.grant.clone(), key.is_admin, key.expires_ms)
            }
        };
        let rights = Rights::Key { environment: state.fleet.environment.clone(), grant };
        Some(Identity {
            actor: Actor { kind, name: name.clone() },
            is_admin,
            rights,
            digest: digest.into(),
            expires_ms,
        })
    }

    /// Its rights in the environment of `state`, if it has any.
    pub fn grant_in(&self, state: &State) -> Option<Grant> {
        match &self.rights {
            _ if self.is_admin => Some(Grant::new(Role::Owner, None)),
            Rights::Key { environment, grant } => (*environment == state.fleet.environment).then(|| grant.clone()),
            Rights::User { groups } => {
                let own = Member::id(MemberKind::User, &self.actor.name);
                let ids = groups.iter().map(|group| Member::id(MemberKind::Group, group)).chain([own]);
                let role = ids.filter_map(|id| state.access.members.get(&id)).map(|member| member.role).max()?;
                Some(Grant::new(role, None))
            }
        }
    }
}

/// The rights of a key that was created without a role.
pub fn unlimited(key: &ApiKey) -> Grant {
    Grant { role: if key.host_access { Role::Owner } else { Role::Member }, host_access: key.host_access, stacks: None }
}

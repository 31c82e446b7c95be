//! The members of an environment: users and groups with a role.

use std::sync::Arc;

use remuda_api::access::{self, MemberKind, Role};
use remuda_api::login::{Backend, LOCAL, split_name};
use remuda_api::moment::rfc3339;
use remuda_decide::state::{Member, State};

use crate::error::shown;
use crate::{Error, users};

/// Of one environment.
pub const MEMBERS_MAX: usize = 10_000;

pub fn kind(text: &str) -> Result<MemberKind, Error> {
    let found = [MemberKind::User, MemberKind::Group].into_iter().find(|kind| kind.name() == text);
    found.ok_or_else(|| Error::invalid(format!("`{}` is not a kind of member: use `user` or `group`", shown(text))))
}

pub fn view(member: &Member) -> access::Member {
    let Member { kind, name, role, created_ms } = member.clone();
    access::Member { kind, name, role, created: rfc3339(created_ms) }
}

/// The stored name of a new member. An external user need not have logged in yet.
pub fn resolve(default: &State, kind: MemberKind, name: &str) -> Result<String, Error> {
    let name = users::canonical(default, name)?;
    if kind == MemberKind::User && split_name(&name).1 == LOCAL && !default.logins.users.contains_key(&name) {
        return Err(Error::invalid(format!(
            "there is no local user `{name}`: create it with `remuda user create`, or write `{name}@PROVIDER`"
        )));
    }
    let (account, provider) = split_name(&name);
    if let Some(Backend::Ldap(ldap)) = default.logins.providers.get(provider).map(|found| &found.settings.backend)
        && ldap.active_directory
        && (account.contains('\\')
            || kind == MemberKind::User && ldap.user_attribute.is_none() && account.contains('@'))
    {
        return Err(Error::invalid(format!("write `{name}` without the Windows domain, as `NAME@{provider}`")));
    }
    Ok(name)
}

/// Adds a member or changes its role.
pub fn set(
    state: &mut State,
    kind: MemberKind,
    name: String,
    role: Role,
    now_ms: u64,
) -> Result<access::Member, Error> {
    if role == Role::Blocker {
        return Err(Error::invalid("role `blocker` is only for API keys: use `member`".to_owned()));
    }
    let id = Member::id(kind, &name);
    let created_ms = state.access.members.get(&id).map(|member| member.created_ms);
    if created_ms.is_none() && state.access.members.len() >= MEMBERS_MAX {
        return Err(Error::conflict(format!("the limit of {MEMBERS_MAX} members is reached: use groups")));
    }
    let member = Member { kind, name, role, created_ms: created_ms.unwrap_or(now_ms) };
    let shown = view(&member);
    Arc::make_mut(&mut state.access).members.insert(id, Arc::new(member));
    Ok(shown)
}

pub fn remove(state: &mut State, kind: MemberKind, name: &str) -> Result<(), Error> {
    let removed = Arc::make_mut(&mut state.access).members.remove(&Member::id(kind, name));
    removed.map(drop).ok_or_else(|| Error::not_found(&format!("member {}", kind.name()), name))
}

/// A user or provider that is removed.
#[derive(Clone, Debug)]
pub enum Leaving {
    User(String),
    /// All users and groups of a provider.
    Provider(String),
}

impl Leaving {
    pub fn affects(&self, state: &State) -> bool {
        state.fleet.is_default() || state.access.members.values().any(|member| self.covers(member.kind, &member.name))
    }

    /// Removes its records and sessions, and the memberships that a later holder of the name would inherit.
    pub fn remove(&self, state: &mut State) {
        let logins = Arc::make_mut(&mut state.logins);
        if let Leaving::Provider(name) = self {
            logins.providers.remove(name);
        }
        logins.users.retain(|name, _| !self.covers(MemberKind::User, name));
        logins.sessions.retain(|_, session| !self.covers(MemberKind::User, &session.user));
        Arc::make_mut(&mut state.access).members.retain(|_, member| !self.covers(member.kind, &member.name));
    }

    fn covers(&self, kind: MemberKind, other: &str) -> bool {
        match self {
            Leaving::User(name) => kind == MemberKind::User && other == name,
            Leaving::Provider(name) => split_name(other).1 == name,
        }
    }
}

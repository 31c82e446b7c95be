//! The periodic check of users at their provider: who is checked, and what a verdict changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::blob::Content;
use remuda_api::login::split_name;
use remuda_decide::state::{Provider, State, User};

use crate::error::shown;
use crate::users::GROUPS_MAX;
use crate::{creators, sessions};

#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// With the current groups, if the provider shows them.
    Accepted(Option<Vec<String>>),
    /// With the provider's reason.
    Rejected(String),
}

/// A user and their provider, as they were when a check began.
#[derive(Clone)]
pub struct Check {
    pub name: String,
    pub user: Arc<User>,
    pub provider: Arc<Provider>,
}

/// The users of `provider` to check, and the others whose token is no longer needed.
pub fn plan(state: &State, environments: &[Arc<State>], provider: &str, now_ms: u64) -> (Vec<Check>, Vec<Check>) {
    let Some(record) = state.logins.providers.get(provider) else { return Default::default() };
    let sessions = state.logins.sessions.values().filter(|session| session.expires_ms > now_ms);
    let creators = environments.iter().flat_map(|state| creators::users(state));
    let active: BTreeSet<&String> = sessions.map(|session| &session.user).chain(creators).collect();
    let users = state.logins.users.iter().filter(|(name, user)| split_name(name).1 == provider && !user.is_rejected);
    let all = users.map(|(name, user)| Check { name: name.clone(), user: user.clone(), provider: record.clone() });
    let is_due = |check: &Check| record.settings.check_interval().is_some() && active.contains(&check.name);
    all.filter(|check| is_due(check) || check.user.encrypted_token.is_some()).partition(is_due)
}

/// Whether this server was restored and no host has returned to it, so that it may be a rehearsal beside the live one.
pub fn may_be_rehearsal(environments: &[Arc<State>]) -> bool {
    let mut restores = environments.iter().map(|state| &state.restore);
    restores.clone().any(|restore| restore.backup_ms != 0) && restores.all(|restore| restore.last_arrival_ms == 0)
}

impl Check {
    /// Whether the user's token is from the backup. If two servers use it, the provider may revoke it for both.
    pub fn has_restored_token(&self, state: &State) -> bool {
        self.user.encrypted_token.is_some() && self.user.last_login_ms < Some(state.restore.restored_ms)
    }

    /// Does nothing if a login has stored a newer token.
    pub fn replace_token(&self, state: &mut State, encrypted_token: Option<Content>) {
        let user = state.logins.users.get(&self.name).filter(|user| user.encrypted_token == self.user.encrypted_token);
        if let Some(user) = user.map(|user| User { encrypted_token, ..User::clone(user) }) {
            Arc::make_mut(&mut state.logins).users.insert(self.name.clone(), Arc::new(user));
        }
    }

    /// The changed record and its description, if any. A newer login or new settings make a verdict obsolete.
    pub fn decide(&self, state: &State, verdict: &Verdict) -> Option<(User, String)> {
        let provider = split_name(&self.name).1;
        state.logins.providers.get(provider).filter(|current| **current == self.provider)?;
        let user = state.logins.users.get(&self.name).filter(|user| user.last_login_ms == self.user.last_login_ms)?;
        let reject = |why: &str| {
            Some((
                User { is_rejected: true, encrypted_token: None, ..User::clone(user) },
                format!("access ended: {why}"),
            ))
        };
        let groups = match verdict {
            Verdict::Rejected(why) => return reject(why),
            Verdict::Accepted(groups) => sessions::full_group_names(groups.as_ref()?, provider),
        };
        if groups.len() > GROUPS_MAX {
            return reject(&format!("the user is in more than {GROUPS_MAX} groups"));
        }
        let except = |all: &[String], others: &[String]| {
            shown(&Vec::from_iter(all.iter().filter(|name| !others.contains(name)).cloned()).join(", "))
        };
        (groups != user.groups).then(|| {
            let (left, joined) = (except(&user.groups, &groups), except(&groups, &user.groups));
            (User { groups, ..User::clone(user) }, format!("left the groups [{left}], joined [{joined}]"))
        })
    }

    /// Returns the description of the change, if there is one.
    pub fn apply(&self, state: &mut State, verdict: &Verdict) -> Option<String> {
        let (user, description) = self.decide(state, verdict)?;
        if user.is_rejected {
            sessions::end_all(state, &self.name);
        }
        Arc::make_mut(&mut state.logins).users.insert(self.name.clone(), Arc::new(user));
        Some(description)
    }
}

//! Sessions: how one begins, authenticates a request and ends. The store has only the digest of a token.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::{HeaderMap, Method, header};
use remuda_access::{Actor, ActorKind, Identity, Rights};
use remuda_api::blob::Content;
use remuda_api::login::{self, EnvironmentRole, LOCAL, LoggedIn, SESSION_PREFIX, SESSION_TTL_DEFAULT_S, Whoami};
use remuda_api::moment::rfc3339;
use remuda_decide::state::{Provider, Session, State, User};
use remuda_pki::token;

use crate::error::shown;
use crate::lookup::find_provider;
use crate::users::{self, GROUPS_MAX};
use crate::{Error, cookie, link};

/// A further login ends the user's oldest session.
pub const SESSIONS_PER_USER_MAX: usize = 50;
pub const SESSIONS_MAX: usize = 20_000;
/// A session's ID is the start of its digest.
const ID_CHARS: usize = 16;
pub(crate) const GROUPS_OMITTED: &str = "the provider omitted the user's groups, as Entra ID does for more than 200: \
    an administrator can limit the claim to the groups that are assigned to the application";

/// Who a provider says the client is. The names have no `@PROVIDER`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Account {
    pub name: String,
    /// The account's permanent ID, or empty if the provider has none.
    pub subject: String,
    pub groups: Vec<String>,
    /// The user has groups, but the provider has not listed them.
    pub are_groups_omitted: bool,
    /// The name is an email address that the provider marks as unverified.
    pub is_name_unverified: bool,
}

/// A successful authentication, and the records on which it was based.
#[derive(Clone, Debug)]
pub struct Verified {
    pub provider_name: String,
    pub provider: Arc<Provider>,
    pub account: Account,
    /// Of a local account.
    pub password_hash: Option<Content>,
    /// See [`User::encrypted_token`].
    pub encrypted_token: Option<Content>,
}

impl Verified {
    pub fn full_name(&self) -> String {
        self.qualified(&self.account.name)
    }

    pub fn lifetime_s(&self) -> u64 {
        self.provider.settings.session_ttl_s.unwrap_or(SESSION_TTL_DEFAULT_S)
    }

    fn qualified(&self, name: &str) -> String {
        if self.provider_name == LOCAL { name.to_owned() } else { format!("{name}@{}", self.provider_name) }
    }
}

/// The token of an `Authorization: Bearer` header.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    Some(token.trim()).filter(|token| scheme.eq_ignore_ascii_case("bearer") && !token.is_empty())
}

/// The session cookie, unless an `Authorization` header takes precedence.
pub fn cookie_token(headers: &HeaderMap) -> Option<&str> {
    cookie::read(headers, cookie::SESSION).filter(|_| !headers.contains_key(header::AUTHORIZATION))
}

/// The user of a request, or None if it has no session token. `state` is that of the default environment.
pub fn authenticate(
    state: &State,
    headers: &HeaderMap,
    method: &Method,
    now_ms: u64,
) -> Result<Option<Identity>, String> {
    authenticate_in(state, &Vec::new, headers, method, now_ms)
}

/// As [`authenticate`], but it also accepts a session that was created from a key of one of the `environments`.
pub fn authenticate_in(
    state: &State,
    environments: &dyn Fn() -> Vec<Arc<State>>,
    headers: &HeaderMap,
    method: &Method,
    now_ms: u64,
) -> Result<Option<Identity>, String> {
    let token = match cookie_token(headers) {
        Some(token) => cookie::check(headers, method, token).map(|()| Some(token))?,
        None => bearer(headers).filter(|token| token.starts_with(SESSION_PREFIX)),
    };
    let Some(digest) = token.map(token::digest_of) else { return Ok(None) };
    let ended = || "the session has expired or was revoked: log in again with `remuda login`".to_owned();
    let session = state.logins.sessions.get(&digest).filter(|session| session.expires_ms > now_ms).ok_or_else(ended)?;
    match &session.parent {
        _ if session.is_link() => return Err(ended()),
        Some(parent) if parent.user.is_none() => {
            let key = link::key(&environments(), parent, now_ms).ok_or_else(ended)?;
            return Ok(Some(Identity { digest, ..key }));
        }
        Some(parent) if !link::has_session(state, parent, now_ms) => return Err(ended()),
        _ => {}
    }
    let user = state.logins.users.get(&session.user).filter(|user| !user.is_disabled).ok_or_else(ended)?;
    Ok(Some(Identity { digest, expires_ms: Some(session.expires_ms), ..identity(state, &session.user, user) }))
}

pub(crate) fn identity(state: &State, name: &str, user: &User) -> Identity {
    Identity {
        actor: Actor { kind: ActorKind::User, name: name.to_owned() },
        is_admin: users::is_admin(state, name, user),
        rights: Rights::User { groups: user.groups.clone() },
        digest: String::new(),
        expires_ms: None,
    }
}

/// Stores a new session, and the user's current groups. `environments` are the states of all environments.
pub fn begin(
    state: &mut State,
    environments: &[Arc<State>],
    verified: &Verified,
    source: String,
    now_ms: u64,
) -> Result<LoggedIn, Error> {
    let name = verified.full_name();
    if find_provider(state, &verified.provider_name).ok().as_ref() != Some(&verified.provider) {
        return Err(Error::conflict("the login provider was changed in the meantime: log in again"));
    }
    let known = state.logins.users.get(&name).map(|user| User::clone(user));
    let user = match known.clone() {
        Some(user) if verified.password_hash.is_some() && user.password_hash == verified.password_hash => user,
        _ if verified.provider_name == LOCAL => return Err(Error::wrong_password()),
        user => external(user.unwrap_or(User { created_ms: now_ms, ..User::default() }), verified)?,
    };
    if user.is_disabled {
        return Err(Error::forbidden(format!("user `{name}` is disabled: ask an administrator")));
    }
    let warning = check_groups(state, environments, verified, &user)?;
    // Accounts at a public provider are free to create, so one without a role must not leave a record.
    let identity = identity(state, &name, &user);
    if known.is_none() && environments.iter().all(|environment| identity.grant_in(environment).is_none()) {
        return Err(Error::forbidden(format!(
            "`{name}` is not a member of any environment: an owner can add this user or one of their groups ({}) with \
             `remuda member add`",
            if user.groups.is_empty() { "none".to_owned() } else { shown(&user.groups.join(", ")) }
        )));
    }
    users::store(state, &name, User { last_login_ms: Some(now_ms), ..user })?;
    make_room(state, &name, now_ms)?;
    let token = format!("{SESSION_PREFIX}{}", token::new_secret().0);
    let expires_ms = now_ms + verified.lifetime_s() * 1000;
    let session = Session { user: name.clone(), source, created_ms: now_ms, expires_ms, parent: None };
    Arc::make_mut(&mut state.logins).sessions.insert(token::digest_of(&token), Arc::new(session));
    Ok(LoggedIn { user: name, token: Some(token), expires: rfc3339(expires_ms), warning })
}

/// Returns a warning if a login without groups may cost the user a role. If the provider has only omitted them, such a
/// login fails instead, so that the user's other sessions keep their roles.
fn check_groups(
    state: &State,
    environments: &[Arc<State>],
    verified: &Verified,
    user: &User,
) -> Result<Option<String>, Error> {
    let name = verified.full_name();
    let rights = |user: &User| {
        let identity = identity(state, &name, user);
        (identity.is_admin, Vec::from_iter(environments.iter().map(|one| identity.grant_in(one))))
    };
    let new = rights(user);
    let demoted = state.logins.users.get(&name).filter(|old| user.groups.is_empty() && rights(old) != new);
    if !verified.account.are_groups_omitted {
        let groups = demoted.map(|old| shown(&old.groups.join(", ")));
        return Ok(groups.map(|old| format!("the provider listed no groups, so the roles of {old} no longer apply")));
    }
    if demoted.is_some() || new.1.iter().all(Option::is_none) {
        return Err(Error::forbidden(format!("{GROUPS_OMITTED}, or give the roles to `{name}` directly")));
    }
    Ok(Some(format!("only the user's own roles apply, because {GROUPS_OMITTED}")))
}

fn external(user: User, verified: &Verified) -> Result<User, Error> {
    let (account, name) = (&verified.account, shown(&verified.full_name()));
    if !users::is_printable(&account.name) {
        return Err(Error::forbidden(format!("the name `{name}` is empty, too long or contains control characters")));
    }
    if !user.subject.is_empty() && !account.subject.is_empty() && user.subject != account.subject {
        return Err(Error::forbidden(format!(
            "the name `{name}` belonged to another account at the provider: an administrator can release it with \
             `remuda user rm`"
        )));
    }
    // Once a name is bound to its account, the name no longer proves anything.
    if account.is_name_unverified && user.subject.is_empty() {
        return Err(Error::unverified_email());
    }
    let groups = full_group_names(&account.groups, &verified.provider_name);
    if groups.len() > GROUPS_MAX {
        return Err(Error::forbidden(format!("`{name}` is in {} groups, and the limit is {GROUPS_MAX}", groups.len())));
    }
    // A provider may issue refresh tokens in only one of the flows.
    let encrypted_token = verified.encrypted_token.clone().or(user.encrypted_token);
    Ok(User { subject: account.subject.clone(), groups, encrypted_token, is_rejected: false, ..user })
}

/// The stored form of an external user's groups.
pub(crate) fn full_group_names(groups: &[String], provider: &str) -> Vec<String> {
    let printable = groups.iter().filter(|group| users::is_printable(group));
    Vec::from_iter(printable.map(|group| format!("{group}@{provider}")).collect::<BTreeSet<_>>())
}

fn make_room(state: &mut State, user: &str, now_ms: u64) -> Result<(), Error> {
    let sessions = &mut Arc::make_mut(&mut state.logins).sessions;
    sessions.retain(|_, session| session.expires_ms > now_ms);
    let own: Vec<_> = sessions.iter().filter(|(_, session)| session.user == user).collect();
    let oldest = own.iter().min_by_key(|(_, session)| session.created_ms).map(|(digest, _)| String::clone(digest));
    if let Some(oldest) = oldest.filter(|_| own.len() >= SESSIONS_PER_USER_MAX) {
        sessions.remove(&oldest);
    }
    if sessions.len() >= SESSIONS_MAX {
        return Err(Error::conflict(format!("the limit of {SESSIONS_MAX} sessions is reached")));
    }
    Ok(())
}

/// The sessions that `viewer` may see and revoke, with their digests: an administrator all, and a user their own.
fn visible<'a>(state: &'a State, viewer: &'a Identity) -> impl Iterator<Item = (&'a String, &'a Arc<Session>)> {
    let is_own = |session: &Session| viewer.actor.kind == ActorKind::User && viewer.actor.name == session.user;
    let sessions = state.logins.sessions.iter().filter(|(_, session)| !session.is_link());
    sessions.filter(move |(digest, session)| viewer.is_admin || is_own(session) || **digest == viewer.digest)
}

pub fn list(state: &State, viewer: &Identity, now_ms: u64) -> Vec<login::Session> {
    let view = |(digest, session): (&String, &Arc<Session>)| login::Session {
        id: digest.chars().take(ID_CHARS).collect(),
        user: holder(session),
        source: session.source.clone(),
        created: rfc3339(session.created_ms),
        expires: rfc3339(session.expires_ms),
        current: *digest == viewer.digest,
    };
    let mut all: Vec<_> = visible(state, viewer).filter(|(_, session)| session.expires_ms > now_ms).map(view).collect();
    all.sort_by(|a, b| (&a.user, &a.created).cmp(&(&b.user, &b.created)));
    all
}

/// The name of the user, or `key:NAME`.
fn holder(session: &Session) -> String {
    let key = session.parent.as_ref().filter(|parent| parent.user.is_none());
    key.map_or(&session.user, |parent| &parent.actor).clone()
}

/// Returns the name of the session's user.
pub fn revoke(state: &mut State, viewer: &Identity, id: &str) -> Result<String, Error> {
    let found = visible(state, viewer).find(|(digest, _)| digest.get(..ID_CHARS) == Some(id));
    let found = found.map(|(digest, session)| (digest.clone(), holder(session)));
    let (digest, user) = found.ok_or_else(|| Error::not_found("session", id))?;
    Arc::make_mut(&mut state.logins).sessions.remove(&digest);
    Ok(user)
}

/// Ends the session of `identity`.
pub fn log_out(state: &mut State, identity: &Identity) -> Result<(), Error> {
    if identity.actor.kind != ActorKind::User && !state.logins.sessions.contains_key(&identity.digest) {
        return Err(Error::conflict("an API key cannot log out: revoke it with `remuda key rm`"));
    }
    Arc::make_mut(&mut state.logins).sessions.remove(&identity.digest);
    Ok(())
}

pub(crate) fn end_all(state: &mut State, user: &str) {
    Arc::make_mut(&mut state.logins).sessions.retain(|_, session| session.user != user);
}

pub fn whoami(identity: &Identity, environments: &[Arc<State>], headers: &HeaderMap) -> Whoami {
    let role = |state: &Arc<State>| {
        let grant = identity.grant_in(state)?;
        Some(EnvironmentRole {
            environment: state.fleet.environment.clone(),
            role: grant.role,
            host_access: grant.host_access && state.fleet.settings.host_access,
            stacks: grant.stacks.map(Vec::from_iter),
        })
    };
    Whoami {
        kind: identity.actor.kind.name().to_owned(),
        name: identity.actor.name.clone(),
        admin: identity.is_admin,
        groups: match &identity.rights {
            Rights::User { groups } => groups.clone(),
            Rights::Key { .. } => Vec::new(),
        },
        expires: identity.expires_ms.map(rfc3339),
        environments: environments.iter().filter_map(role).collect(),
        csrf_token: cookie_token(headers).map(cookie::csrf_token),
    }
}

#[cfg(test)]
mod login_tests {
    use remuda_api::access::{MemberKind, Role};
    use remuda_api::login::{Backend, OidcSettings, ProviderSettings};

    use super::*;
    use crate::{checks, members};

    /// A state in which group `dev@corp` is a member, and a user of that group.
    fn corp() -> (State, Verified) {
        let settings = ProviderSettings { backend: Backend::Oidc(OidcSettings::default()), ..Default::default() };
        let (mut state, provider) = (State::default(), Arc::new(Provider { settings, ..Provider::default() }));
        Arc::make_mut(&mut state.logins).providers.insert("corp".into(), provider.clone());
        members::set(&mut state, MemberKind::Group, "dev@corp".into(), Role::Member, 0).unwrap();
        let account = Account {
            name: "ann".into(),
            subject: "1".into(),
            groups: vec!["dev".into(), "a\nb".into()],
            ..Account::default()
        };
        (
            state,
            Verified { provider_name: "corp".into(), provider, account, password_hash: None, encrypted_token: None },
        )
    }

    fn log_in(state: &mut State, verified: &Verified, now_ms: u64) -> Result<HeaderMap, Error> {
        let environments = [Arc::new(state.clone())];
        let token = begin(state, &environments, verified, String::new(), now_ms)?.token.unwrap();
        Ok([(header::AUTHORIZATION, format!("Bearer {token}").parse().unwrap())].into_iter().collect())
    }

    #[test]
    fn a_session_lasts_for_its_lifetime() {
        let (mut state, ann) = corp();
        let (headers, end_ms) = (log_in(&mut state, &ann, 0).unwrap(), SESSION_TTL_DEFAULT_S * 1000);
        let identity = authenticate(&state, &headers, &Method::PUT, end_ms - 1).unwrap().unwrap();
        assert_eq!(identity.rights, Rights::User { groups: vec!["dev@corp".into()] });
        assert!(authenticate(&state, &headers, &Method::GET, end_ms).is_err());
        log_in(&mut state, &ann, end_ms).unwrap();
        assert_eq!(state.logins.sessions.len(), 1);
    }

    #[test]
    fn a_login_beyond_the_limit_ends_the_oldest_session() {
        let (mut state, ann) = corp();
        let all: Vec<_> = (0..=SESSIONS_PER_USER_MAX as u64).map(|at| log_in(&mut state, &ann, at).unwrap()).collect();
        let valid: Vec<_> = all.iter().map(|headers| authenticate(&state, headers, &Method::GET, 99).is_ok()).collect();
        assert!(!valid[0] && valid[1..].iter().all(|is_valid| *is_valid));
    }

    #[test]
    fn a_check_does_not_undo_a_newer_login() {
        let (mut state, ann) = corp();
        log_in(&mut state, &ann, 0).unwrap();
        let check = checks::plan(&state, &[], "corp", 0).0.remove(0);
        log_in(&mut state, &Verified { encrypted_token: Some(Content(vec![1])), ..ann }, 1).unwrap();
        let before = state.logins.clone();
        check.replace_token(&mut state, Some(Content(vec![2])));
        check.apply(&mut state, &checks::Verdict::Rejected(String::new()));
        assert_eq!(state.logins, before);
    }

    #[test]
    fn strangers_and_new_holders_of_a_name_are_rejected() {
        let (mut state, ann) = corp();
        log_in(&mut state, &ann, 0).unwrap();
        let accounts = [
            Account { subject: "2".into(), ..ann.account.clone() },
            Account { name: "bob".into(), groups: vec!["sales".into()], ..ann.account.clone() },
            Account { name: "b\u{1b}[2J".into(), ..ann.account.clone() },
        ];
        for account in accounts {
            let error = log_in(&mut state, &Verified { account, ..ann.clone() }, 0).unwrap_err();
            assert!(error.status == 403 && !error.message.contains(char::is_control), "{error:?}");
        }
        assert_eq!(state.logins.users.len(), 1);
    }
}

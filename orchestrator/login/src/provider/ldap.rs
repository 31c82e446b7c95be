//! LDAP and Active Directory: find the user's entry, bind as that entry, and search for its groups. Always over TLS.

mod active_directory;

use std::sync::Arc;

use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, Scope, SearchEntry, SearchOptions, ldap_escape};
use remuda_api::login::LdapSettings;
use reqwest::Url;
use tokio::task::JoinSet;

use super::{Connector, client};
use crate::Error;
use crate::checks::Verdict;
use crate::error::shown;
use crate::password::PASSWORD_MAX_BYTES;
use crate::sessions::Account;
use crate::users::{GROUPS_MAX, NAME_MAX_BYTES};

/// Result codes of RFC 4511, appendix A.
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const INVALID_CREDENTIALS: u32 = 49;
/// How OpenLDAP's password policy and 389 Directory Server mark an account that an administrator has locked.
const LOCK_ATTRIBUTES: [&str; 2] = ["pwdAccountLockedTime", "nsAccountLock"];
const LOCK_VALUES: [&str; 2] = ["000001010000Z", "true"];
const GROUP_NAME_ATTRIBUTE: &str = "cn";
/// Covers `groupOfNames`, `groupOfUniqueNames` and `posixGroup`.
const GROUP_FILTER: &str = "(|(member={dn})(uniqueMember={dn})(memberUid={name}))";
/// The matching rule follows nested groups.
const AD_GROUP_FILTER: &str = "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:={dn}))";

pub(super) fn validate(settings: &LdapSettings, has_password: bool) -> Result<(), String> {
    let is_plain = |url: &Url| {
        let has_host = url.host_str().is_some_and(|host| !host.is_empty()) && !url.authority().contains('@');
        has_host && ["", "/"].contains(&url.path()) && url.query().is_none()
    };
    if !Url::parse(&settings.url).is_ok_and(|url| ["ldap", "ldaps"].contains(&url.scheme()) && is_plain(&url)) {
        return Err("the URL must be ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS".into());
    }
    if settings.bind_dn.is_some() != has_password {
        return Err("a bind DN and its password must be given together".into());
    }
    if settings.group_filter.is_some() && settings.group_base.is_none() {
        return Err("a group filter needs a group base".into());
    }
    if settings.group_filter.as_ref().is_some_and(|filter| !filter.contains("{dn}") && !filter.contains("{name}")) {
        return Err("the group filter must contain {dn} or {name}, or every user would be in the same groups".into());
    }
    let attribute = user_attribute(settings);
    if attribute.is_empty() || !attribute.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        return Err(format!("`{}` is not an attribute name", shown(attribute)));
    }
    for filter in [user_filter(settings, "name"), group_filter(settings, "cn=name", "name")] {
        ldap3::parse_filter(&filter).map_err(|()| format!("`{}` is not a valid LDAP filter", shown(&filter)))?;
    }
    Ok(())
}

fn user_attribute(settings: &LdapSettings) -> &str {
    settings.user_attribute.as_deref().unwrap_or(if settings.active_directory { "sAMAccountName" } else { "uid" })
}

fn user_filter(settings: &LdapSettings, name: &str) -> String {
    user_filter_on(settings, user_attribute(settings), name)
}

fn user_filter_on(settings: &LdapSettings, attribute: &str, name: &str) -> String {
    let default = if settings.active_directory { "(objectCategory=person)" } else { "" };
    let further = settings.user_filter.as_deref().unwrap_or(default);
    format!("(&({attribute}={}){further})", ldap_escape(name))
}

fn group_filter(settings: &LdapSettings, dn: &str, name: &str) -> String {
    let default = if settings.active_directory { AD_GROUP_FILTER } else { GROUP_FILTER };
    // One pass, so that a placeholder inside a value stays text.
    let parts = settings.group_filter.as_deref().unwrap_or(default).split("{dn}");
    parts.map(|part| part.replace("{name}", &ldap_escape(name))).collect::<Vec<_>>().join(&ldap_escape(dn))
}

/// A connection that closes when it is dropped.
struct Directory {
    ldap: Ldap,
    _driver: JoinSet<()>,
}

impl Directory {
    /// Binds as the search account, if there is one.
    async fn open(connector: &Connector<'_>, settings: &LdapSettings) -> Result<Directory, Error> {
        let tls = Arc::new(client::tls(connector.record.settings.ca_pem.as_deref())?);
        // An `ldaps` URL overrides StartTLS.
        let options = LdapConnSettings::new().set_config(tls).set_starttls(true);
        let connected = LdapConnAsync::with_settings(options, &settings.url).await;
        let (connection, mut ldap) =
            connected.map_err(|error| failed(&format!("connect to {}", settings.url), &error))?;
        let mut driver = JoinSet::new();
        // An error of the connection also fails the operation in progress.
        driver.spawn(async move { drop(connection.drive().await) });
        if let (Some(dn), Some(password)) = (&settings.bind_dn, &connector.secret) {
            let bound = ldap.simple_bind(dn, password).await.and_then(ldap3::LdapResult::success);
            bound.map_err(|error| failed("bind as the search account", &error))?;
        }
        Ok(Directory { ldap, _driver: driver })
    }

    async fn search(
        &mut self,
        base: &str,
        scope: Scope,
        filter: &str,
        attributes: &[&str],
    ) -> Result<Vec<SearchEntry>, Error> {
        let ldap = self.ldap.with_search_options(SearchOptions::new().sizelimit(GROUPS_MAX as i32));
        let found = ldap.search(base, scope, filter, attributes).await.and_then(ldap3::SearchResult::success);
        match found {
            Ok((entries, _)) => Ok(entries.into_iter().map(SearchEntry::construct).collect()),
            Err(LdapError::LdapResult { result }) if result.rc == SIZE_LIMIT_EXCEEDED => {
                Err(Error::provider(format!("too many entries below `{}` match", shown(base))))
            }
            Err(error) => Err(failed(&format!("search below `{}`", shown(base)), &error)),
        }
    }

    /// The first value of `attribute` in the entries that match.
    async fn value(
        &mut self,
        base: &str,
        scope: Scope,
        filter: &str,
        attribute: &str,
    ) -> Result<Option<String>, Error> {
        let found = self.search(base, scope, filter, &[attribute]).await?;
        Ok(found.iter().find_map(|entry| values(entry, attribute).next().cloned()))
    }

    /// The only user whose user attribute has this value.
    async fn user(&mut self, settings: &LdapSettings, name: &str) -> Result<Option<User>, Error> {
        let (attribute, filter) = (user_attribute(settings), user_filter(settings, name));
        let further = if settings.active_directory { active_directory::ATTRIBUTES } else { &LOCK_ATTRIBUTES };
        let attributes = [further, &[attribute]].concat();
        let found = self.search(&settings.user_base, Scope::Subtree, &filter, &attributes).await?;
        let Ok([entry]) = <[SearchEntry; 1]>::try_from(found) else { return Ok(None) };
        // The directory's matching rule accepts variants of a name, and each would be another user here.
        let name = values(&entry, attribute).find(|value| value.to_lowercase() == name.to_lowercase()).cloned();
        let subject = active_directory::sid(&entry).map(remuda_pki::hex).unwrap_or_default();
        Ok(name.map(|name| User { entry, name, subject }))
    }

    /// An empty replica, or a search account without rights, must not look as if every user had been removed.
    async fn require_users(&mut self, settings: &LdapSettings) -> Result<(), Error> {
        let (base, attribute) = (&settings.user_base, user_attribute(settings));
        // The search account may still see itself.
        let ldap = self.ldap.with_search_options(SearchOptions::new().sizelimit(2));
        let found = ldap.search(base, Scope::Subtree, &format!("({attribute}=*)"), [attribute]).await;
        let ldap3::SearchResult(entries, result) = found.map_err(|error| failed("search for users", &error))?;
        let is_other =
            |entry: SearchEntry| settings.bind_dn.as_ref().is_none_or(|dn| !dn.eq_ignore_ascii_case(&entry.dn));
        if result.rc == SIZE_LIMIT_EXCEEDED || entries.into_iter().map(SearchEntry::construct).any(is_other) {
            return Ok(());
        }
        Err(Error::provider(format!("no users are visible below `{}`", shown(base))))
    }

    async fn groups(&mut self, settings: &LdapSettings, user: &User) -> Result<Vec<String>, Error> {
        let Some(base) = &settings.group_base else { return Ok(Vec::new()) };
        let mut filter = group_filter(settings, &user.entry.dn, &user.name);
        if settings.group_filter.is_none()
            && let Some(primary) = active_directory::primary_group(self, &user.entry).await?
        {
            let parents = group_filter(settings, &primary, "");
            filter = format!("(|{filter}(distinguishedName={}){parents})", ldap_escape(&primary));
        }
        let found = self.search(base, Scope::Subtree, &filter, &[GROUP_NAME_ATTRIBUTE]).await?;
        Ok(found.iter().flat_map(|group| values(group, GROUP_NAME_ATTRIBUTE)).map(|name| name.to_lowercase()).collect())
    }
}

struct User {
    entry: SearchEntry,
    /// As the directory spells it.
    name: String,
    /// Empty outside Active Directory.
    subject: String,
}

fn failed(operation: &str, error: &LdapError) -> Error {
    Error::provider(format!("cannot {operation}: {}", shown(&error.to_string())))
}

/// Attribute names ignore case.
fn values<'a>(entry: &'a SearchEntry, attribute: &'a str) -> impl Iterator<Item = &'a String> {
    entry.attrs.iter().filter(|(name, _)| name.eq_ignore_ascii_case(attribute)).flat_map(|(_, values)| values)
}

pub(super) async fn check(connector: &Connector<'_>, settings: &LdapSettings) -> Result<(), Error> {
    let mut directory = Directory::open(connector, settings).await?;
    for base in [&settings.user_base].into_iter().chain(&settings.group_base) {
        directory.search(base, Scope::Base, "(objectClass=*)", &["objectClass"]).await?;
    }
    Ok(())
}

pub(super) async fn log_in(
    connector: &Connector<'_>,
    settings: &LdapSettings,
    name: &str,
    password: &str,
) -> Result<Account, Error> {
    // A bind with an empty password is anonymous, and succeeds (RFC 4513, section 5.1.2). Some servers also cut a
    // password at its first NUL.
    let is_password_valid = (1..=PASSWORD_MAX_BYTES).contains(&password.len()) && !password.contains('\0');
    if !is_password_valid || !(1..=NAME_MAX_BYTES).contains(&name.len()) {
        return Err(Error::wrong_password());
    }
    let mut directory = Directory::open(connector, settings).await?;
    let mut user = directory.user(settings, name).await?;
    if user.is_none()
        && settings.active_directory
        && let Some(name) = active_directory::resolve(&mut directory, settings, name).await?
    {
        user = directory.user(settings, &name).await?;
    }
    let user = user.ok_or_else(Error::wrong_password)?;
    // A second connection keeps the first one bound as the search account.
    let mut own = Directory::open(connector, &LdapSettings { bind_dn: None, ..settings.clone() }).await?;
    match own.ldap.simple_bind(&user.entry.dn, password).await.and_then(ldap3::LdapResult::success) {
        Ok(_) => {}
        Err(LdapError::LdapResult { result }) if result.rc == INVALID_CREDENTIALS => {
            return Err(active_directory::bind_error(&result.text).unwrap_or_else(Error::wrong_password));
        }
        Err(error) => return Err(failed("bind as the user", &error)),
    }
    let searcher = if settings.bind_dn.is_some() { &mut directory } else { &mut own };
    let groups = searcher.groups(settings, &user).await?;
    Ok(Account { name: user.name.to_lowercase(), subject: user.subject, groups, ..Account::default() })
}

/// Looks up a user again, without their password.
pub(super) async fn check_user(
    connector: &Connector<'_>,
    settings: &LdapSettings,
    name: &str,
    subject: &str,
    now_ms: u64,
) -> Result<Verdict, Error> {
    let mut directory = Directory::open(connector, settings).await?;
    let is_same = |user: &User| subject.is_empty() || user.subject.is_empty() || user.subject == subject;
    let Some(user) = directory.user(settings, name).await?.filter(is_same) else {
        directory.require_users(settings).await?;
        return Ok(Verdict::Rejected("the account was removed, or no longer matches the user filter".into()));
    };
    let rejection = if settings.active_directory {
        active_directory::rejection(&user.entry, now_ms)?
    } else {
        let is_set = |(attribute, lock)| values(&user.entry, attribute).any(|value| value.eq_ignore_ascii_case(lock));
        LOCK_ATTRIBUTES.into_iter().zip(LOCK_VALUES).any(is_set).then_some("the account is locked")
    };
    Ok(match rejection {
        Some(why) => Verdict::Rejected(why.into()),
        // The login read the groups as the user, who may see more than an anonymous client.
        None if settings.bind_dn.is_none() => Verdict::Accepted(None),
        None => Verdict::Accepted(Some(directory.groups(settings, &user).await?)),
    })
}

#[cfg(test)]
mod login_tests {
    use super::*;

    #[test]
    fn names_stay_text_in_filters() {
        let plain = LdapSettings::default();
        assert_eq!(user_filter(&plain, "*)(uid=\\\0"), r"(&(uid=\2a\29\28uid=\5c\00))");
        let filter = group_filter(&plain, "uid={name}*", "{dn}(");
        assert_eq!(filter, r"(|(member=uid={name}\2a)(uniqueMember=uid={name}\2a)(memberUid={dn}\28))");
    }

    #[test]
    fn the_defaults_for_active_directory_are_valid_and_follow_nested_groups() {
        let settings = LdapSettings { url: "ldaps://localhost".into(), active_directory: true, ..Default::default() };
        assert_eq!(validate(&settings, false), Ok(()));
        assert_eq!(user_filter(&settings, "ann"), "(&(sAMAccountName=ann)(objectCategory=person))");
        assert!(group_filter(&settings, r"CN=Lee\, Ann", "ann").contains(r":1.2.840.113556.1.4.1941:=CN=Lee\5c, Ann)"));
    }
}

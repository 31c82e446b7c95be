//! What Active Directory adds to LDAP: Windows logon names, the primary group and the state of an account.

use ldap3::{Scope, SearchEntry, ldap_escape};
use remuda_api::login::LdapSettings;

use super::{Directory, user_attribute, user_filter_on, values};
use crate::Error;
use crate::error::shown;

pub(super) const ATTRIBUTES: &[&str] = &["objectSid", "primaryGroupID", "userAccountControl", "accountExpires"];
/// A flag in `userAccountControl`.
const ACCOUNT_DISABLED: i64 = 2;
/// Windows counts time in steps of 100 ns since 1601.
const UNIX_EPOCH_MS: i64 = 11_644_473_600_000;
/// Windows error codes in the text of a failed bind. A lockout (775) is left out: it is also reported for a wrong
/// password, so it would reveal who has an account.
const BIND_ERRORS: [(&str, &str); 6] = [
    ("data 530,", "the account may not log in at this time"),
    ("data 531,", "the account may not log in from this computer"),
    ("data 532,", "the password has expired"),
    ("data 533,", "the account is disabled"),
    ("data 701,", "the account has expired"),
    ("data 773,", "the password must be changed first"),
];

pub(super) fn bind_error(text: &str) -> Option<Error> {
    let (_, why) = BIND_ERRORS.iter().find(|(code, _)| text.contains(code))?;
    Some(Error::rejected(format!("{why}; the directory responded with: {}", shown(text.trim_end_matches('\0')))))
}

/// Why the account cannot be used. A lockout does not count, because any client can cause one with wrong passwords.
pub(super) fn rejection(user: &SearchEntry, now_ms: u64) -> Result<Option<&'static str>, Error> {
    let number = |attribute| values(user, attribute).find_map(|value| value.parse::<i64>().ok());
    let hidden = || Error::provider("the search account cannot read the attribute userAccountControl");
    if number("userAccountControl").ok_or_else(hidden)? & ACCOUNT_DISABLED != 0 {
        return Ok(Some("the account is disabled"));
    }
    let expires_ms = number("accountExpires").filter(|time| *time > 0).map(|time| time / 10_000 - UNIX_EPOCH_MS);
    Ok(expires_ms.filter(|ms| *ms <= now_ms.cast_signed()).map(|_| "the account has expired"))
}

/// The value of the user attribute for `DOMAIN\NAME`, a user principal name or `NAME@DOMAIN`.
pub(super) async fn resolve(
    directory: &mut Directory,
    settings: &LdapSettings,
    logon_name: &str,
) -> Result<Option<String>, Error> {
    let parts = logon_name.split_once('\\').map(|(domain, name)| (name, domain));
    let Some((name, domain)) = parts.or_else(|| logon_name.rsplit_once('@')) else { return Ok(None) };
    let (base, attribute) = (&settings.user_base, user_attribute(settings));
    // As on Windows, an account's own principal name takes precedence over the implicit `NAME@DOMAIN` of another.
    let filter = user_filter_on(settings, "userPrincipalName", logon_name);
    let mut found = directory.search(base, Scope::Subtree, &filter, &[attribute]).await?;
    if found.is_empty() && !name.is_empty() && !domain.is_empty() {
        let Some(root) = find_domain(directory, domain).await? else { return Ok(None) };
        let filter = user_filter_on(settings, "sAMAccountName", name);
        found = directory.search(base, Scope::Subtree, &filter, &[attribute]).await?;
        found.retain(|entry| domain_of(&entry.dn).eq_ignore_ascii_case(&root));
    }
    let [entry] = found.as_slice() else { return Ok(None) };
    Ok(values(entry, attribute).next().cloned())
}

/// The DN of the domain with this NetBIOS or DNS name.
async fn find_domain(directory: &mut Directory, name: &str) -> Result<Option<String>, Error> {
    let configuration = directory.value("", Scope::Base, "(objectClass=*)", "configurationNamingContext").await?;
    let Some(configuration) = configuration else { return Ok(None) };
    let filter = format!("(&(nETBIOSName=*)(|(nETBIOSName={0})(dnsRoot={0})))", ldap_escape(name));
    directory.value(&format!("CN=Partitions,{configuration}"), Scope::OneLevel, &filter, "nCName").await
}

/// The `DC=` components at the end of a DN.
fn domain_of(dn: &str) -> String {
    let mut parts: Vec<_> = dn.rsplit(',').take_while(|part| part.to_ascii_uppercase().starts_with("DC=")).collect();
    parts.reverse();
    parts.join(",")
}

/// The account's security identifier. ldap3 returns a binary value as text if it happens to be valid UTF-8.
pub(super) fn sid(user: &SearchEntry) -> Option<&[u8]> {
    let binary = user.bin_attrs.get("objectSid").and_then(|all| all.first()).map(Vec::as_slice);
    binary.or_else(|| values(user, "objectSid").next().map(String::as_bytes))
}

/// The DN of the user's primary group, whose `member` attribute does not list the user.
pub(super) async fn primary_group(directory: &mut Directory, user: &SearchEntry) -> Result<Option<String>, Error> {
    // A SID is that of the domain, followed by a relative ID of 32 bits.
    let domain = sid(user).and_then(<[u8]>::split_last_chunk::<4>);
    let id = values(user, "primaryGroupID").find_map(|id| id.parse().ok()).map(u32::to_le_bytes);
    let (Some((domain, _)), Some(id)) = (domain, id) else { return Ok(None) };
    let bytes: Vec<_> = domain.iter().chain(&id).map(|byte| format!("\\{byte:02x}")).collect();
    let filter = format!("(objectSid={})", bytes.concat());
    directory.value(&domain_of(&user.dn), Scope::Subtree, &filter, "distinguishedName").await
}

//! Reads a user's name and groups from the claims of OpenID Connect.

use remuda_api::login::OidcSettings;
use serde_json::Value;

use super::client::text;
use crate::Error;
use crate::error::shown;
use crate::sessions::Account;

/// Entra ID has no `email_verified`. Its optional `xms_edov` states that the owner of the address's domain is verified.
const VERIFIED_CLAIMS: [&str; 2] = ["email_verified", "xms_edov"];

/// A claim of the ID token takes precedence.
pub(super) struct Claims<'a> {
    pub(super) settings: &'a OidcSettings,
    pub(super) id_token: Value,
    pub(super) user_info: Value,
}

impl Claims<'_> {
    pub(super) fn is_complete(&self) -> bool {
        self.find(self.groups_claim()).is_some() && self.account().is_ok()
    }

    pub(super) fn account(&self) -> Result<Account, Error> {
        let name = self.name().ok_or_else(|| {
            let claim = shown(self.user_claim());
            Error::provider(format!("it returned no `{claim}` claim: change the scopes or the user claim"))
        })?;
        // Otherwise a user could enter a colleague's address and receive their roles.
        let is_verified = if self.settings.trust_unverified_email { Some(true) } else { self.is_verified(name) };
        if self.user_claim() == "email" && is_verified != Some(true) {
            return Err(Error::unverified_email());
        }
        Ok(Account {
            name: name.to_owned(),
            subject: text(&self.id_token, "sub")?,
            groups: self.groups()?.unwrap_or_default(),
            are_groups_omitted: self.are_groups_omitted(),
            is_name_unverified: is_verified == Some(false),
        })
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.find(self.user_claim())?.as_str()
    }

    pub(super) fn groups(&self) -> Result<Option<Vec<String>>, Error> {
        match self.find(self.groups_claim()) {
            Some(Value::Array(all)) => Ok(Some(all.iter().filter_map(Value::as_str).map(str::to_owned).collect())),
            Some(Value::String(group)) => Ok(Some(vec![group.clone()])),
            Some(_) => Err(Error::provider(format!("its `{}` claim is not a list", shown(self.groups_claim())))),
            None => Ok(None),
        }
    }

    /// Whether a pointer (Core, section 5.6.2) or Entra ID's `hasgroups` replaces the list.
    pub(super) fn are_groups_omitted(&self) -> bool {
        let name = self.groups_claim();
        let has_pointer = self.find("_claim_names").is_some_and(|names| names.get(name).is_some());
        self.find(name).is_none() && (has_pointer || name == "groups" && self.find("hasgroups").is_some_and(is_true))
    }

    /// None if the provider states nothing about this address.
    fn is_verified(&self, address: &str) -> Option<bool> {
        let is_about_it = |claims: &&Value| {
            let email = claims["email"].as_str().or_else(|| self.find("email")?.as_str());
            email.is_some_and(|email| email.eq_ignore_ascii_case(address))
        };
        let mut sources = [&self.id_token, &self.user_info].into_iter().filter(is_about_it);
        sources.find_map(|claims| VERIFIED_CLAIMS.iter().find_map(|name| claim(claims, name))).map(is_true)
    }

    fn find(&self, name: &str) -> Option<&Value> {
        claim(&self.id_token, name).or_else(|| claim(&self.user_info, name))
    }

    fn user_claim(&self) -> &str {
        self.settings.user_claim.as_deref().unwrap_or("preferred_username")
    }

    fn groups_claim(&self) -> &str {
        self.settings.groups_claim.as_deref().unwrap_or("groups")
    }
}

fn is_true(flag: &Value) -> bool {
    *flag == true || *flag == "true" || *flag == "1"
}

/// A claim's own name may contain dots, as a URL does. Otherwise dots separate nested names.
fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |value, part| value.get(part));
    claims.get(name).or_else(nested).filter(|value| !value.is_null())
}

#[cfg(test)]
mod login_tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_can_be_nested_and_an_email_address_must_be_verified() {
        let id = json!({"sub": "7", "email": "a@x.example", "realm": {"roles": ["dev"]}, "https://x.example/g": "ops"});
        let read = |user: &str, groups: &str, user_info| {
            let (user_claim, groups_claim) = (Some(user.into()), Some(groups.into()));
            let settings = &OidcSettings { user_claim, groups_claim, ..OidcSettings::default() };
            Claims { settings, id_token: id.clone(), user_info }.account()
        };
        let groups = |name| read("sub", name, Value::Null).unwrap().groups;
        assert_eq!([groups("realm.roles"), groups("https://x.example/g")], [["dev"], ["ops"]]);
        assert!(groups("groups").is_empty());
        let by_email = |info: Value| read("email", "groups", info).map(|account| account.name);
        assert_eq!(by_email(json!({"email_verified": true})), Ok("a@x.example".into()));
        assert!(by_email(json!({"email_verified": false})).is_err() && by_email(Value::Null).is_err());
        assert!(by_email(json!({"email": "b@x.example", "email_verified": true})).is_err());
    }
}

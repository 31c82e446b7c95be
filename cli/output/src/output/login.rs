//! The tables of users, sessions, members and login providers.

use std::time::Duration;

use remuda_api::access::Member;
use remuda_api::login::{EnvironmentRole, Provider, SESSION_TTL_DEFAULT_S, Session, User};

use super::age::ago;
use super::listing::{Row, or_dash};
use crate::common::quantity::duration_words;

fn yes_or_no(flag: bool) -> String {
    if flag { "yes" } else { "no" }.to_owned()
}

fn joined(names: &[String]) -> String {
    or_dash(&Some(names.join(", ")).filter(|names| !names.is_empty()))
}

impl Row for User {
    const COLUMNS: &'static [&'static str] = &["NAME", "PROVIDER", "ADMIN", "STATE", "LAST LOGIN", "GROUPS"];
    const WIDE: &'static [&'static str] = &["CREATED"];
    fn cells(&self, is_wide: bool) -> Vec<String> {
        vec![
            self.name.clone(),
            self.provider.clone(),
            yes_or_no(self.admin),
            if self.disabled { "disabled" } else { "enabled" }.to_owned(),
            or_dash(&self.last_login.as_deref().and_then(ago)),
            if is_wide || self.groups.is_empty() { joined(&self.groups) } else { super::confirm::listed(&self.groups) },
            self.created.clone(),
        ]
    }
}

impl Row for Session {
    const COLUMNS: &'static [&'static str] = &["ID", "USER", "SOURCE", "CREATED", "EXPIRES", "CURRENT"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let (created, current) = (or_dash(&ago(&self.created)), if self.current { "*" } else { "" }.to_owned());
        vec![self.id.clone(), self.user.clone(), self.source.clone(), created, self.expires.clone(), current]
    }
}

impl Row for Member {
    const COLUMNS: &'static [&'static str] = &["NAME", "KIND", "ROLE", "ADDED"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![self.name.clone(), self.kind.name().to_owned(), self.role.to_string(), or_dash(&ago(&self.created))]
    }
}

impl Row for Provider {
    const COLUMNS: &'static [&'static str] = &["NAME", "TYPE", "URL", "SESSION TTL", "ADMIN GROUPS"];
    const WIDE: &'static [&'static str] = &["SECRET", "OWN CA"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let settings = &self.settings;
        vec![
            self.name.clone(),
            settings.backend.kind().to_owned(),
            or_dash(&settings.backend.url()),
            duration_words(Duration::from_secs(settings.session_ttl_s.unwrap_or(SESSION_TTL_DEFAULT_S))),
            joined(&settings.admin_groups),
            yes_or_no(self.has_secret),
            yes_or_no(settings.ca_pem.is_some()),
        ]
    }
}

impl Row for EnvironmentRole {
    const COLUMNS: &'static [&'static str] = &["ENVIRONMENT", "ROLE", "HOST ACCESS", "STACKS"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let stacks = self.stacks.as_deref().map_or_else(|| "all".to_owned(), joined);
        vec![self.environment.clone(), self.role.to_string(), yes_or_no(self.host_access), stacks]
    }
}

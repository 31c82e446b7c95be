//! Decides whether a command may change an object that was named by a prefix.

use std::io::IsTerminal;

use remuda_api::former_names::FormerNames;

use super::Target;
use crate::client::{Client, Refusal};
use crate::common::escape::{self, errln};
use crate::common::failure::{Context, Failure};

/// False if `REMUDA_EXACT_NAMES` turns prefixes off.
pub(super) fn is_enabled() -> bool {
    std::env::var_os("REMUDA_EXACT_NAMES").is_none_or(|value| value.is_empty() || value == "0" || value == "false")
}

/// A name as it was typed, and the full name of the object that it selects.
pub struct Meant<'a> {
    typed: &'a str,
    full: &'a str,
    is_host: bool,
    is_container: bool,
}

impl<'a> Meant<'a> {
    /// `full` is a stack or `STACK/SERVICE`.
    pub fn workload(typed: &'a str, full: &'a str) -> Self {
        Self { typed, full, is_host: false, is_container: false }
    }

    fn container(typed: &'a str, full: &'a str) -> Self {
        Self { is_container: true, ..Self::workload(typed, full) }
    }

    pub fn host(typed: &'a str, full: &'a str) -> Self {
        Self { is_host: true, ..Self::workload(typed, full) }
    }

    /// Call this before the change. For a prefix, it asks on a terminal if `may_ask`, and otherwise prints a warning.
    ///
    /// # Errors
    ///
    /// If the prefix is the name of a removed object, or if the user declines.
    pub async fn confirm(&self, client: &Client, may_ask: bool) -> Result<(), Failure> {
        if !self.is_prefix() {
            return Ok(());
        }
        let (typed, full) = (self.typed, self.full);
        if self.is_former(&former_names(client).await?) {
            return Err(Failure::new(format!("`{typed}` no longer exists; nothing was changed"))
                .advice(format!("if you mean `{full}`, use its full name")));
        }
        if may_ask && std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
            return ask(&format!("`{typed}` is a prefix of `{full}`. Continue with `{full}`?"));
        }
        self.warn();
        Ok(())
    }

    /// Prints a warning for a prefix.
    pub fn warn(&self) {
        if self.is_prefix() {
            errln!("warning: `{}` is only a prefix of `{}`; use the full name in scripts", self.typed, self.full);
        }
    }

    /// For Docker's commands, which accept no prefix of a name.
    pub fn require_exact(&self) -> Result<(), Failure> {
        if !self.is_prefix() {
            return Ok(());
        }
        let kind = if self.is_host { "host" } else { "service" };
        Err(Failure::new(format!("there is no {kind} `{}`", self.typed))
            .advice(format!("did you mean `{}`? This command requires the full name", self.full)))
    }

    /// A host's ID and the `shop_web.2` of a container are not prefixes.
    fn is_prefix(&self) -> bool {
        let (typed, full) = (self.typed.to_ascii_lowercase(), self.full.to_ascii_lowercase());
        let begins = |whole: &str| whole != typed && whole.starts_with(&typed);
        match (typed.split_once('/'), full.split_once('/')) {
            // The stack and the service can each be abbreviated.
            (Some(typed), Some(full)) => typed != full && full.0.starts_with(typed.0) && full.1.starts_with(typed.1),
            _ => begins(&full) || begins(&full.replace('/', "_")),
        }
    }

    fn is_former(&self, former: &FormerNames) -> bool {
        let is_typed = |name: &str| name.eq_ignore_ascii_case(self.typed);
        if self.is_host {
            return former.hosts.iter().any(|name| is_typed(name));
        }
        // `shop-web` selected the only container of `shop/web`.
        let is_service = |path: &String| ["/", "_", "-"].into_iter().any(|joint| is_typed(&path.replace('/', joint)));
        former.stacks.iter().any(|name| is_typed(name)) || former.services.iter().any(is_service) || self.is_replica()
    }

    /// Replicas are numbered from 1, so `shop-web-1` existed before `shop-web-12`.
    fn is_replica(&self) -> bool {
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let (Some((typed, typed_number)), Some((full, number))) =
            (self.typed.rsplit_once('-'), self.full.rsplit_once('-'))
        else {
            return false;
        };
        self.is_container && typed.eq_ignore_ascii_case(full) && is_number(typed_number) && is_number(number)
    }
}

impl Target {
    /// [`Meant::confirm`] for the container or service that `typed` selects.
    pub async fn confirm(&self, typed: &str, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Container(name) => Meant::container(typed, name).confirm(client, true).await,
            Self::Service { .. } => Meant::workload(typed, &self.name()).confirm(client, true).await,
        }
    }
}

/// An older server stores none.
async fn former_names(client: &Client) -> Result<FormerNames, Failure> {
    match client.look_up(&["former-names"]).await {
        Err(Refusal::NotFound(_)) => Ok(FormerNames::default()),
        Err(Refusal::Other(failure)) if failure.is_unsupported() => Ok(FormerNames::default()),
        other => other.map_err(Refusal::into_failure),
    }
}

fn ask(question: &str) -> Result<(), Failure> {
    eprint!("{} [y/N] ", escape::line(question));
    let mut answer = String::new();
    if std::io::stdin().read_line(&mut answer).cannot("read the answer")? == 0 {
        eprintln!();
    }
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::new("cancelled; nothing was changed")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_full_name_is_a_prefix() {
        for (typed, full) in [("Shop/Web", "shop/web"), ("shop_web", "shop/web"), ("shop_web.2", "shop-web-2")] {
            assert!(!Meant::workload(typed, full).is_prefix(), "{typed}");
        }
        assert!(Meant::host("7", "h1").require_exact().is_ok());
        for typed in ["shop", "shop/web", "sho/webhooks", "SHOP_web"] {
            assert!(Meant::workload(typed, "shop/webhooks").require_exact().is_err(), "{typed}");
        }
    }

    #[test]
    fn a_former_name_is_recognised_in_every_spelling_and_only_for_its_kind() {
        let former: FormerNames =
            serde_json::from_str(r#"{"stacks": ["blog"], "services": ["shop/web"], "hosts": ["h1"]}"#).unwrap();
        let is_former = |typed, full| Meant::workload(typed, full).is_former(&former);
        assert!(is_former("Blog", "blog-prod") && is_former("shop_web", "shop/webhooks"));
        assert!(!is_former("shop/webh", "shop/webhooks") && !is_former("h1", "h1-app"));
        assert!(!is_former("my-app-2", "my-app-2027"));
        let is_former = |typed, full| Meant::container(typed, full).is_former(&former);
        assert!(is_former("shop-web", "shop-webhooks-1") && is_former("shop-api-1", "shop-api-12"));
        assert!(!is_former("shop-api-", "shop-api-12"));
        assert!(Meant::host("h1", "h10").is_former(&former) && !Meant::host("blog", "blog-1").is_former(&former));
    }
}

//! Validation of policies, as far as it needs no knowledge of other services.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use remuda_api::names;
use remuda_api::policy::{EnvironmentPolicy, EnvironmentRule, PolicyMode, ServiceRule};
use remuda_api::resource::FieldError;
use remuda_api::selector::Selector;
use remuda_api::spec::{NetworkMode, ServiceSpec};

/// A selector of an environment rule that is this text and `STACK/SERVICE` selects that service, whatever the labels are.
pub const SERVICE_SELECTOR: &str = "remuda.service=";
/// Most rules in one list. Together with [`ITEMS_MAX`], it bounds the size of a policy in an assignment.
pub const RULES_MAX: usize = 1_000;
/// Most ports or exceptions in one rule.
pub const ITEMS_MAX: usize = 64;

#[derive(Default)]
struct Errors(Vec<FieldError>);

impl Errors {
    fn add(&mut self, field: impl Into<String>, message: impl Into<String>) {
        self.0.push(FieldError { field: field.into(), message: message.into() });
    }

    fn limit(&mut self, field: &str, count: usize, max: usize) {
        if count > max {
            self.add(field, format!("has {count} entries; the limit is {max}"));
        }
    }
}

/// The errors in a service's policy. Fields are relative to the service, as in `policy.egress[0].cidr`.
pub fn service(spec: &ServiceSpec) -> Vec<FieldError> {
    let (policy, mut errors) = (&spec.policy, Errors::default());
    let obstacle = match spec.network_mode {
        _ if !spec.has_containers() => Some("the service has no containers: set it on the services behind it"),
        NetworkMode::Managed => None,
        NetworkMode::Host => Some("the service uses the host's network"),
        NetworkMode::None => Some("the service has no network"),
        NetworkMode::Shared => Some("the service shares the network of its primary: set it on that service"),
    };
    match (policy.ingress.is_some() || policy.egress.is_some(), obstacle) {
        (true, Some(why)) => errors.add("policy", format!("a policy cannot be enforced, because {why}")),
        (false, _) if policy.mode == PolicyMode::Audit => {
            errors.add("policy.mode", "there is nothing to audit: add `ingress` or `egress`");
        }
        _ => {}
    }
    for (direction, rules) in [("ingress", &policy.ingress), ("egress", &policy.egress)] {
        let rules = rules.as_deref().unwrap_or_default();
        errors.limit(&format!("policy.{direction}"), rules.len(), RULES_MAX);
        let mut rule_names = BTreeSet::new();
        for (position, rule) in rules.iter().enumerate().take(RULES_MAX) {
            let field = format!("policy.{direction}[{position}]");
            service_rule(&field, rule, &mut errors);
            if direction == "ingress" && rule.dns.is_some() {
                errors.add(format!("{field}.dns"), "only an egress rule can have `dns`: use `cidr` for clients");
            }
            if rule.name.as_ref().is_some_and(|name| !rule_names.insert(name)) {
                errors.add(format!("{field}.name"), "an earlier rule has the same name");
            }
        }
    }
    errors.0
}

fn service_rule(field: &str, rule: &ServiceRule, errors: &mut Errors) {
    let texts = [&rule.service, &rule.stack, &rule.cidr, &rule.dns];
    match texts.iter().filter(|peer| peer.is_some()).count() + usize::from(rule.selector.is_some()) {
        0 if rule.ports.is_empty() => {
            errors.add(field, "a rule needs `service`, `stack`, `selector`, `cidr`, `dns` or `ports`");
        }
        0 | 1 => {}
        _ => errors.add(field, "a rule can have only one of `service`, `stack`, `selector`, `cidr` and `dns`"),
    }
    errors.limit(&format!("{field}.ports"), rule.ports.len(), ITEMS_MAX);
    errors.limit(&format!("{field}.except"), rule.except.len(), ITEMS_MAX);
    let range = rule.cidr.as_deref().map(parse_cidr);
    let results = [
        ("name", rule.name.as_deref().map(name)),
        ("stack", rule.stack.as_deref().map(name)),
        ("service", rule.service.as_deref().map(|path| path.splitn(2, '/').try_for_each(name))),
        ("dns", rule.dns.as_deref().map(dns_name)),
        ("cidr", range.clone().map(|range| range.map(drop))),
    ];
    for (key, result) in results {
        if let Some(Err(why)) = result {
            errors.add(format!("{field}.{key}"), why);
        }
    }
    for (position, text) in rule.except.iter().enumerate().take(ITEMS_MAX) {
        let why = match (&range, parse_cidr(text)) {
            (None, _) => "`except` needs `cidr`".to_owned(),
            (_, Err(why)) => why,
            (Some(Ok(outer)), Ok(inner)) if !is_within(inner, *outer) => format!("{inner} is not within {outer}"),
            _ => continue,
        };
        errors.add(format!("{field}.except[{position}]"), why);
    }
}

/// The errors in an environment's policy.
pub fn environment(policy: &EnvironmentPolicy) -> Vec<FieldError> {
    let mut errors = Errors::default();
    errors.limit("rules", policy.rules.len(), RULES_MAX);
    for (position, rule) in policy.rules.iter().enumerate().take(RULES_MAX) {
        let field = format!("rules[{position}]");
        errors.limit(&format!("{field}.ports"), rule.ports.len(), ITEMS_MAX);
        let members = rule.from.iter().chain(&rule.to).map(|member| &member.selector);
        if members.chain(rule.between.iter().flat_map(|between| &between.selector)).any(misnames_service) {
            errors.add(
                &field,
                format!("to select by name, the whole selector must be `{SERVICE_SELECTOR}STACK/SERVICE`"),
            );
        }
        match rule {
            EnvironmentRule { within: None, between: Some(between), from: None, to: None, .. } => {
                match (&between.group_by, &between.selector) {
                    (None, Some(_)) => {}
                    (Some(key), None) if !key.is_empty() && !key.contains(is_invalid_in_key) => {}
                    (Some(_), None) => errors.add(format!("{field}.between.group_by"), "must be the key of a label"),
                    _ => errors.add(format!("{field}.between"), "needs exactly one of `group_by` and `selector`"),
                }
            }
            EnvironmentRule { within: Some(_), between: None, from: None, to: None, .. }
            | EnvironmentRule { within: None, between: None, from: Some(_), to: Some(_), .. } => {}
            _ => errors.add(field, "needs exactly one of `within`, `between`, and `from` with `to`"),
        }
    }
    errors.0
}

/// Whether it has the key of [`SERVICE_SELECTOR`] in a form that would be matched against labels.
fn misnames_service(selector: &Selector) -> bool {
    let (text, key) = (selector.to_string(), SERVICE_SELECTOR.trim_end_matches('='));
    let mut keys = text.split(", ").filter_map(|condition| condition.split(['=', '!', ' ']).next());
    keys.any(|other| other.eq_ignore_ascii_case(key)) && selected_service(&text).is_none()
}

/// The stack and the service that a selector names with [`SERVICE_SELECTOR`].
pub(crate) fn selected_service(selector: &str) -> Option<(&str, &str)> {
    selector.strip_prefix(SERVICE_SELECTOR).filter(|path| !path.contains(','))?.split_once('/')
}

fn is_invalid_in_key(c: char) -> bool {
    c.is_whitespace() || c.is_control() || c == '='
}

/// Parses a range in CIDR notation, or a single address.
pub fn parse_cidr(text: &str) -> Result<IpNetwork, String> {
    let invalid = || format!("{} is not an address range: expected a form such as `192.0.2.0/24`", quoted(text));
    let (address, prefix) = text.split_once('/').map_or((text, None), |(address, prefix)| (address, Some(prefix)));
    let address: IpAddr = address.parse().map_err(|_| invalid())?;
    let Some(prefix) = prefix else { return Ok(address.into()) };
    let range = prefix.parse().ok().and_then(|prefix| IpNetwork::new(address, prefix).ok()).ok_or_else(invalid)?;
    if range.network() != address {
        return Err(format!(
            "{range} has host bits set: write `{}/{}` or `{address}`",
            range.network(),
            range.prefix()
        ));
    }
    Ok(range)
}

/// Whether every address of `inner` is in `outer`.
pub fn is_within(inner: IpNetwork, outer: IpNetwork) -> bool {
    outer.contains(inner.network()) && inner.prefix() >= outer.prefix()
}

/// Splits the `service` of a rule in `own_stack` into a stack and a service.
pub fn service_path<'a>(own_stack: &'a str, path: &'a str) -> (&'a str, &'a str) {
    path.split_once('/').unwrap_or((own_stack, path))
}

fn name(text: &str) -> Result<(), String> {
    names::check_dotted(text).map_err(|why| format!("{} {why}", quoted(text)))
}

pub(crate) fn dns_name(text: &str) -> Result<(), String> {
    let domain = text.strip_suffix('.').unwrap_or(text);
    let domain = domain.strip_prefix("*.").unwrap_or(domain).to_ascii_lowercase();
    if domain.parse::<IpAddr>().is_ok() {
        return Err(format!("{} is an address: use `cidr`", quoted(text)));
    }
    if domain == names::ZONE || domain.ends_with(&format!(".{}", names::ZONE)) {
        return Err(format!("{} is a name in the fleet: use `service`", quoted(text)));
    }
    let is_label = |label: &str| {
        (1..=names::LABEL_MAX_BYTES).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if domain.len() > names::NAME_MAX_BYTES || !domain.split('.').all(is_label) {
        return Err(format!("{} is not a DNS name such as `api.example.com` or `*.example.com`", quoted(text)));
    }
    Ok(())
}

/// A user's text for a message: short, and without control characters.
fn quoted(text: &str) -> String {
    format!("`{}`", text.chars().take(80).flat_map(char::escape_debug).collect::<String>())
}

//! The objects that a spec can name, the stacks that own them, and the labels that share them with other stacks.

mod owners;

use std::collections::BTreeSet;

use remuda_api::spec::ServiceSpec;

use crate::state::{Service, State};
pub use owners::{Owners, volume_pattern};

/// The label `io.remuda.share.KIND.NAME=STACK,...` on any service of a stack shares one of that stack's objects.
pub const SHARE_LABEL: &str = "io.remuda.share.";
const ALL_STACKS: &str = "*";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Secret,
    Config,
    Volume,
    Network,
    Service,
    /// The place among the targets or policy peers that a service selects by labels. It has that service's name.
    Selector,
    /// A host name of HTTP routes, with all its paths.
    Host,
    /// A port of the ingress that has a route without a host name.
    Port,
    Middleware,
    TraefikService,
    /// A DNS name on a network that several stacks share.
    Alias,
}

const KINDS: [(Kind, &str); 11] = [
    (Kind::Secret, "secret"),
    (Kind::Config, "config"),
    (Kind::Volume, "volume"),
    (Kind::Network, "network"),
    (Kind::Service, "service"),
    (Kind::Selector, "selector"),
    (Kind::Host, "host"),
    (Kind::Port, "port"),
    (Kind::Middleware, "middleware"),
    (Kind::TraefikService, "traefik-service"),
    (Kind::Alias, "alias"),
];

impl Kind {
    /// Its name in labels and messages.
    pub fn name(self) -> &'static str {
        KINDS.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }

    /// `name` as it is compared. DNS and network policy ignore case.
    fn canonical(self, name: &str) -> String {
        match self {
            Kind::Network | Kind::Service | Kind::Selector | Kind::Host | Kind::Alias => name.to_ascii_lowercase(),
            _ => name.to_owned(),
        }
    }
}

/// The use of something that a stack may not own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The service that uses it. Empty for an entry of the stack that no service uses.
    pub service: String,
    pub target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Owned {
        kind: Kind,
        name: String,
        owner: String,
    },
    /// The spec would replace the object, which sharing does not allow.
    Redefined {
        kind: Kind,
        name: String,
        owner: String,
    },
    /// It concerns every stack, so no stack can share it. The text is the subject of an error message.
    Environment(&'static str),
}

impl Target {
    pub fn owned(kind: Kind, name: &str, owner: &str) -> Target {
        Target::Owned { kind, name: name.to_owned(), owner: owner.to_owned() }
    }

    pub fn redefined(kind: Kind, name: &str, owner: &str) -> Target {
        Target::Redefined { kind, name: name.to_owned(), owner: owner.to_owned() }
    }
}

/// Whether every name that `name` stands for matches `pattern`. Either can have a `*` at one end.
fn covers(pattern: &str, name: &str) -> bool {
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(end), _) => name.ends_with(end),
        (_, Some(start)) => name.starts_with(start),
        _ => pattern == name,
    }
}

/// Whether some name matches both. Either can have a `*` at one end.
pub fn overlaps(a: &str, b: &str) -> bool {
    let are_opposite = |a: &str, b: &str| a.starts_with('*') && b.ends_with('*');
    covers(a, b) || covers(b, a) || are_opposite(a, b) || are_opposite(b, a)
}

/// The share labels of a service, without [`SHARE_LABEL`].
fn share_labels(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let labels = spec.labels.iter().chain(&spec.service_labels);
    labels.filter_map(|(key, stacks)| Some((key.strip_prefix(SHARE_LABEL)?, stacks.as_str())))
}

fn parse(key: &str) -> Option<(Kind, &str)> {
    let (word, name) = key.split_once('.').filter(|(_, name)| !name.is_empty())?;
    KINDS.iter().find(|(_, known)| *known == word).map(|(kind, _)| (*kind, name))
}

/// One message for each share label of a service that is not valid.
pub fn label_errors(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let is_stack = |name: &str| name == ALL_STACKS || remuda_api::names::check_label(name).is_ok();
    share_labels(spec).filter_map(move |(key, stacks)| {
        let why = match parse(key) {
            None => format!("must end with KIND.NAME, where KIND is one of {}", KINDS.map(|(_, name)| name).join(", ")),
            Some(_) if stacks.split(',').map(str::trim).all(is_stack) => return None,
            Some(_) => "must be `*` or a comma-separated list of stacks".to_owned(),
        };
        Some(format!("label `{SHARE_LABEL}{}` {why}", crate::text::shown(key)))
    })
}

/// Whether `owner` shares its object with all stacks, or with one that `is_user` accepts.
pub fn is_shared(state: &State, owner: &str, kind: Kind, name: &str, is_user: &dyn Fn(&str) -> bool) -> bool {
    let name = kind.canonical(name);
    let is_it = |key| parse(key).is_some_and(|(own, pattern)| own == kind && covers(&kind.canonical(pattern), &name));
    let services = state.services_of(owner).filter(|service| !service.removing);
    let labels = services.flat_map(|service| share_labels(&service.spec)).filter(|(key, _)| is_it(key));
    labels.flat_map(|(_, stacks)| stacks.split(',')).map(str::trim).any(|stack| stack == ALL_STACKS || is_user(stack))
}

/// Whether a key for `stacks` may use an object of `owner` in the stack `user`.
pub fn may_use(state: &State, stacks: &BTreeSet<String>, user: &str, owner: &str, kind: Kind, name: &str) -> bool {
    stacks.contains(owner) || is_shared(state, owner, kind, name, &|stack| stack == user)
}

/// Whether a selector or Traefik name may connect `service` to an object of `owner`.
///
/// These are resolved again whenever any stack changes, so a check at deploy time is not enough.
pub fn may_reach(state: &State, service: &Service, owner: &str, kind: Kind, name: &str) -> bool {
    service.confined_to.as_ref().is_none_or(|stacks| may_use(state, stacks, &service.stack, owner, kind, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_overlap_if_one_name_matches_both() {
        for (a, b, expected) in [
            ("a.test", "a.test", true),
            ("a.test", "b.a.test", false),
            ("*.test", "b.a.test", true),
            ("*.a.test", "a.test", false),
            ("*.test", "*.a.test", true),
            ("*.a.test", "*.b.test", false),
            ("shop.*", "*.test", true),
            ("shop.*", "shops.*", false),
            ("shop_*", "shop_data", true),
        ] {
            assert_eq!([overlaps(a, b), overlaps(b, a)], [expected; 2], "{a} {b}");
        }
    }

    #[test]
    fn a_share_label_needs_a_kind_a_name_and_stacks() {
        for (key, stacks, is_valid) in [
            ("host.a.test", "shop, blog", true),
            ("secret.*", "*", true),
            ("secrets.pw", "shop", false),
            ("secret", "shop", false),
            ("secret.pw", "", false),
            ("secret.pw", "shop blog", false),
        ] {
            let service_labels = [(format!("{SHARE_LABEL}{key}"), stacks.to_owned())].into();
            let spec = ServiceSpec { service_labels, ..ServiceSpec::default() };
            assert_eq!(label_errors(&spec).count(), usize::from(!is_valid), "{key}={stacks}");
        }
    }
}

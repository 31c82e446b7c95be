//! Recognises the reverse proxies of a Swarm, the services behind them, and the services that name each other.

use std::collections::BTreeSet;

use remuda_api::blob::Content;
use remuda_api::image::Reference;
use remuda_routes::{Claim, traefik};
use serde_json::Value;

use crate::objects::{Service, Snapshot, items, labels, text};

/// Images that find their backends by the labels of Swarm's services.
const DISCOVERING_IMAGES: [&str; 2] = ["traefik", "caddy-docker-proxy"];
/// Images that name their backends in a configuration. They are also used as plain web servers.
const CONFIGURED_IMAGES: [&str; 5] = ["caddy", "envoy", "haproxy", "nginx", "openresty"];
/// Parts of the names of variables that hold a host name.
const HOST_VARIABLES: [&str; 3] = ["HOST", "ADDR", "SERVER"];

fn container(service: &Service) -> &Value {
    &service.spec["TaskTemplate"]["ContainerSpec"]
}

fn has_image(service: &Service, names: &[&str]) -> bool {
    Reference::of(service.image()).repository().rsplit('/').next().is_some_and(|name| names.contains(&name))
}

/// The words of its command, and its variables as `KEY=VALUE`.
fn settings(service: &Service) -> impl Iterator<Item = &str> {
    ["Command", "Args", "Env"].into_iter().flat_map(|key| items(&container(service)[key])).map(text)
}

pub fn discovers_backends(service: &Service) -> bool {
    let is_provider = |word: &str| word.contains("--providers.") || word.starts_with("TRAEFIK_PROVIDERS_");
    has_image(service, &DISCOVERING_IMAGES) || settings(service).any(is_provider)
}

pub fn is_proxy(service: &Service) -> bool {
    let is_published = !items(&service.spec["EndpointSpec"]["Ports"]).is_empty();
    discovers_backends(service) || (has_image(service, &CONFIGURED_IMAGES) && is_published && !is_routed(service))
}

/// Whether its labels ask a proxy for a route.
pub fn is_routed(service: &Service) -> bool {
    let labels = labels(&service.spec);
    let is_enabled = labels.get("traefik.enable").is_none_or(|value| !value.eq_ignore_ascii_case("false"));
    labels.keys().any(|key| (is_enabled && key.starts_with("traefik.")) || key.starts_with("caddy"))
}

/// A forwarder carries no UDP, and hides from the proxy which replica has a client's session.
/// `replicas` is the count before the import, because a stopped service has none.
pub fn can_be_forwarded(service: &Service, replicas: Option<u64>) -> bool {
    let is_sticky = |key: &str| key.contains(".loadbalancer.sticky") && replicas != Some(1);
    !labels(&service.spec).keys().any(|key| key.starts_with("traefik.udp.") || is_sticky(&key.to_ascii_lowercase()))
}

/// The host names and paths that its labels route. Patterns are left out.
pub fn sites(service: &Service) -> BTreeSet<Claim> {
    let mut claims = BTreeSet::new();
    for (key, value) in labels(&service.spec).into_iter().filter(|_| is_routed(service)) {
        let key = key.to_ascii_lowercase();
        let site =
            |name: &str| Claim { host: name.rsplit("://").next().unwrap_or(name).to_owned(), path: String::new() };
        if key.starts_with("traefik.http.routers.") && key.ends_with(".rule") {
            claims.extend(traefik::parse(&value).iter().flat_map(|rule| rule.claims()));
        } else if key.starts_with("caddy") && !key.contains('.') {
            claims.extend(value.split([',', ' ']).map(site));
        }
    }
    let is_name = |host: &str| !host.is_empty() && host.chars().all(|it| is_name_character(it) || it == '.');
    claims.retain(|claim| is_name(&claim.host) && !claim.path.starts_with('~'));
    claims
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || character == '-'
}

/// The words that a service's settings and configs contain.
#[derive(Default)]
pub struct Mentions {
    words: BTreeSet<String>,
    /// Those that stand where a host name does.
    hosts: BTreeSet<String>,
}

impl Mentions {
    pub fn of(swarm: &Snapshot, service: &Service) -> Mentions {
        let mut mentions = Mentions::default();
        for setting in settings(service) {
            let key = setting.split_once('=').map_or(String::new(), |(key, _)| key.to_ascii_uppercase());
            mentions.add(setting, HOST_VARIABLES.iter().any(|part| key.contains(part)));
        }
        for used in items(&container(service)["Configs"]) {
            let config = swarm.configs.iter().find(|config| config["Spec"]["Name"] == used["ConfigName"]);
            let content =
                config.and_then(|config| serde_json::from_value::<Content>(config["Spec"]["Data"].clone()).ok());
            mentions.add(&String::from_utf8_lossy(&content.unwrap_or_default().0), false);
        }
        mentions
    }

    fn add(&mut self, text: &str, is_host_setting: bool) {
        let mut at = 0;
        for piece in text.split_inclusive(|it| !is_name_character(it)) {
            let word = piece.trim_end_matches(|it| !is_name_character(it));
            let (before, after) = (&text[..at], &text[at + word.len()..]);
            at += piece.len();
            let has_port = after.strip_prefix(':').is_some_and(|rest| rest.starts_with(|it: char| it.is_ascii_digit()));
            let starts_host =
                before.ends_with("://") || before.ends_with('@') || (is_host_setting && before.ends_with('='));
            if (has_port && !before.ends_with('.'))
                || before.ends_with("tasks.")
                || (starts_host && !after.starts_with('.'))
            {
                self.hosts.insert(word.to_ascii_lowercase());
            }
            self.words.insert(word.to_ascii_lowercase());
        }
    }

    /// A name with its stack's prefix counts anywhere. A short one, such as `app`, has too many other uses.
    pub fn contains(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        self.hosts.contains(&name) || (name.contains('_') && self.words.contains(&name))
    }
}

//! Docker's `Network`.

use std::collections::BTreeMap;

use remuda_api::moment::rfc3339;
use remuda_api::network::Network;
use remuda_decide::declare::networks;
use remuda_decide::ownership::Kind;
use remuda_decide::state::State;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::{Object, map};
use crate::names::{self, HOST_NETWORK};
use crate::request::Target;
use crate::view::View;

/// The overlay networks, and `host`, which clients look up before they attach a service to it.
fn all(state: &State) -> Vec<Network> {
    let mut all = networks::all(state);
    all.insert(HOST_NETWORK.to_owned(), Network { name: HOST_NETWORK.to_owned(), ..Network::default() });
    all.into_values().collect()
}

pub(crate) fn find(state: &State, wanted: &str) -> Result<Network> {
    let mut all = all(state);
    let known: Vec<_> = all.iter().map(|one| (names::id("network", &one.name), one.name.clone())).collect();
    Ok(all.swap_remove(names::select("network", wanted, &known)?))
}

fn labels(network: &Network) -> BTreeMap<String, String> {
    names::with_namespace(&network.labels, network.stack.as_deref().unwrap_or_default())
}

/// The driver and the type.
fn kind(network: &Network) -> (&'static str, &'static str) {
    if network.name == HOST_NETWORK { ("host", "builtin") } else { ("overlay", "custom") }
}

fn scope(network: &Network) -> &'static str {
    if network.name == HOST_NETWORK { "local" } else { "swarm" }
}

pub(crate) fn show(view: View, wanted: &str) -> Result<Value> {
    let found = Some(find(view.state, wanted)?).filter(|found| view.visible(Kind::Network)(&found.name));
    found.map(|found| network(view, &found)).ok_or_else(|| Error::not_found("network", wanted))
}

pub(crate) fn list(view: View, target: &Target) -> Result<Value> {
    let (state, is_visible) = (view.state, view.visible(Kind::Network));
    let filters = target.filters(&["dangling", "driver", "id", "label", "name", "scope", "type"])?;
    let matches = |network: &&Network| {
        let (driver, kind) = kind(network);
        let is_dangling = network.used_by.is_empty() && network.name != HOST_NETWORK;
        is_visible(&network.name)
            && filters.any("dangling", &|wanted| matches!(wanted, "true" | "1") == is_dangling)
            && filters.equals("driver", driver)
            && filters.equals("type", kind)
            && filters.equals("scope", scope(network))
            && filters.prefixes("id", &names::id("network", &network.name))
            && filters.any("name", &|part| network.name.contains(part))
            && filters.has_labels("label", &labels(network))
    };
    Ok(all(state).iter().filter(matches).map(|one| network(view, one)).collect())
}

fn network(view: View, network: &Network) -> Value {
    let state = view.state;
    let created = state.networks.get(&network.name);
    let options = created.filter(|_| !view.is_redacted()).map_or(json!({}), |created| map(&created.driver_options));
    let pools = state.fleet.overlay_pools.iter().filter(|_| network.name != HOST_NETWORK);
    let subnets: Value = pools.map(|pool| json!({"Subnet": pool.to_string()})).collect();
    Object::new()
        .with("Name", network.name.as_str())
        .with("Id", names::id("network", &network.name))
        .with("Created", network.created.clone().unwrap_or_else(|| rfc3339(0)))
        .with("Scope", scope(network))
        .with("Driver", kind(network).0)
        .always("EnableIPv4", true.into())
        .always("EnableIPv6", state.fleet.prefix6.is_some().into())
        .with("IPAM", json!({"Driver": "default", "Config": subnets}))
        .always("Internal", network.internal.into())
        .always("Attachable", created.is_some_and(|created| created.attachable).into())
        .always("Ingress", false.into())
        .always("ConfigFrom", json!({"Network": ""}))
        .always("ConfigOnly", false.into())
        .always("Containers", json!({}))
        .always("Options", options)
        .always("Labels", map(&labels(network)))
        .into()
}

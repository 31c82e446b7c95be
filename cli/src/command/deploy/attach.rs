//! `remuda run --network`: attaching a new service to networks without changing those of its stack.

use std::collections::BTreeMap;

use remuda_api::spec::{AttachmentSpec, NetworkSpec, StackSpec};

use crate::client::{Client, Refusal};
use crate::common::failure::Failure;

const DEFAULT_NETWORK: &str = "default";

/// The value of `network_mode`, if `networks` is `host` or `none`.
pub fn mode(networks: &[String]) -> Result<Option<&str>, Failure> {
    match networks.iter().find(|name| ["host", "none"].contains(&name.as_str())) {
        Some(mode) if networks.len() > 1 => {
            Err(Failure::usage(format!("--network {mode} cannot be combined with another network")))
        }
        mode => Ok(mode.map(String::as_str)),
    }
}

/// Attaches the services of `spec` to `networks`, each a full name or a key in the deployed stack.
pub async fn attach(spec: &mut StackSpec, networks: &[String], client: &Client) -> Result<(), Failure> {
    if networks.is_empty() || mode(networks)?.is_some() {
        return Ok(());
    }
    let deployed = match client.look_up::<StackSpec>(&["stacks", &spec.name, "spec"]).await {
        Ok(deployed) => deployed.networks,
        Err(Refusal::NotFound(_)) => BTreeMap::new(),
        Err(refusal) => return Err(refusal.into_failure()),
    };
    for name in networks {
        let (key, network) = resolve(&spec.name, &deployed, name);
        for service in spec.services.values_mut() {
            service.networks.insert(key.clone(), AttachmentSpec::default());
        }
        spec.networks.extend(network.map(|network| (key, network)));
    }
    Ok(())
}

/// The key and definition of a network. A deployed key keeps its definition, because other services use it.
fn resolve(stack: &str, deployed: &BTreeMap<String, NetworkSpec>, name: &str) -> (String, Option<NetworkSpec>) {
    let has_name = |(key, network): &(&String, &NetworkSpec)| {
        network.external.clone().unwrap_or_else(|| format!("{stack}_{key}")) == name
    };
    match deployed.iter().find(has_name).or_else(|| deployed.get_key_value(name)) {
        Some((key, network)) => (key.clone(), Some(network.clone())),
        None if name == DEFAULT_NETWORK || name == format!("{stack}_{DEFAULT_NETWORK}") => {
            (DEFAULT_NETWORK.into(), None)
        }
        None => {
            let network = NetworkSpec { external: Some(name.into()), must_exist: true, ..NetworkSpec::default() };
            (name.into(), Some(network))
        }
    }
}

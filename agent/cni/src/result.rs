//! The result of ADD in the format of the requested version.

use std::net::IpAddr;

use serde_json::{Value, json};

use crate::config::Config;
use crate::message::{Connection, Container};

/// The result of the plugins before this one, with the container's interface added.
pub(crate) fn of_connection(config: &Config, container: &Container, connection: &Connection) -> Value {
    let mut result = start(config);
    push(&mut result, "interfaces", json!({ "name": connection.host_interface, "mac": mac(connection.host_mac) }));
    let mut inner = json!({ "name": container.key.ifname, "mac": mac(connection.mac), "sandbox": container.netns });
    if config.cni_version.as_str() >= "1.1.0" {
        inner["mtu"] = connection.mtu_bytes.into();
    }
    let interface = push(&mut result, "interfaces", inner);
    for (ip, gateway) in addresses(connection) {
        let mut address = address(config, &cidr(ip), interface);
        address["gateway"] = json!(gateway);
        push(&mut result, "ips", address);
        push(&mut result, "routes", json!({ "dst": if ip.is_ipv4() { "0.0.0.0/0" } else { "::/0" }, "gw": gateway }));
    }
    result["dns"] = json!({ "nameservers": [connection.nameserver] });
    result
}

/// The result for a namespace's loopback interface.
pub(crate) fn of_loopback(config: &Config, netns: &std::path::Path) -> Value {
    let mut result = start(config);
    let interface = push(&mut result, "interfaces", json!({ "name": "lo", "mac": mac([0; 6]), "sandbox": netns }));
    push(&mut result, "ips", address(config, "127.0.0.1/8", interface));
    result
}

/// The first address of `connection` that `result` does not list.
pub(crate) fn missing_address(result: &Value, connection: &Connection) -> Option<String> {
    let is_listed = |address: &str| result["ips"].as_array().into_iter().flatten().any(|ip| ip["address"] == address);
    addresses(connection).map(|(ip, _)| cidr(ip)).find(|address| !is_listed(address))
}

/// Each address with its gateway.
fn addresses(connection: &Connection) -> impl Iterator<Item = (IpAddr, IpAddr)> {
    let ipv6 = connection.ipv6.map(|(ip, gateway)| (ip.into(), gateway.into()));
    [(connection.ip.into(), connection.gateway.into())].into_iter().chain(ipv6)
}

fn start(config: &Config) -> Value {
    let mut result = Value::Object(config.prev_result.as_object().cloned().unwrap_or_default());
    result["cniVersion"] = config.cni_version.as_str().into();
    result
}

fn address(config: &Config, cidr: &str, interface: usize) -> Value {
    let mut address = json!({ "address": cidr, "interface": interface });
    if config.cni_version.as_str() < "1.0.0" {
        address["version"] = if cidr.contains(':') { "6" } else { "4" }.into();
    }
    address
}

/// Appends to a list of the result, and returns the new element's index.
fn push(result: &mut Value, list: &str, element: Value) -> usize {
    let mut elements = result[list].as_array().cloned().unwrap_or_default();
    let index = elements.len();
    elements.push(element);
    result[list] = elements.into();
    index
}

fn cidr(ip: IpAddr) -> String {
    format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 })
}

fn mac(bytes: [u8; 6]) -> String {
    bytes.map(|byte| format!("{byte:02x}")).join(":")
}

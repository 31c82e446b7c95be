//! `extra_hosts`: lines of the container's /etc/hosts; and `domainname`.

use std::net::IpAddr;

use remuda_api::{names, template};

use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::variables::templates;

const EXPECTED: &str = "a list of `name:address`, or a map from names to addresses";
/// Stands for the host that runs the container; its agent knows the address.
const GATEWAY: &str = "host-gateway";

/// `name:address` for each, from `name:address`, `name=address` or a map.
pub(crate) fn read(field: &Field, report: &mut Report) -> Vec<String> {
    let mut lines = Vec::new();
    if let Value::Map(_) = field.node.value {
        for entry in field.members() {
            for address in entry.one_or_more("an address, or a list of them", report) {
                if address.node.is_blank() {
                    address.expected_to_deploy("an address", report);
                } else if let Some(text) = address.line("an address", report) {
                    lines.extend(line(entry.key(), text, &address, report));
                }
            }
        }
        return lines;
    }
    for item in field.given_items(EXPECTED, report) {
        let Some(text) = item.line("`name:address`", report) else {
            continue;
        };
        // An address may hold colons, a name none.
        match text.split_once('=').or_else(|| text.split_once(':')) {
            // Docker writes the names to /etc/hosts as they are, so one entry can have several.
            Some((names, address)) if names.trim().contains(' ') => {
                lines.extend(names.split_whitespace().filter_map(|name| line(name, address, &item, report)));
            }
            Some((name, addresses)) => {
                lines.extend(addresses.split(',').filter_map(|address| line(name, address, &item, report)));
            }
            None => item.expected("`name:address` such as `db:10.0.0.7`", report),
        }
    }
    lines
}

fn line(name: &str, address: &str, field: &Field, report: &mut Report) -> Option<String> {
    let (name, address) = (name.trim(), address.trim());
    if let Some(error) = name_error(name) {
        field.deploy_problem(format!("host name {} {error}", shown(name)), report);
        return None;
    }
    if address == GATEWAY {
        return Some(format!("{name}:{GATEWAY}"));
    }
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
    match bare.parse::<IpAddr>() {
        Ok(ip) => Some(format!("{name}:{ip}")),
        Err(_) => {
            let message = format!(
                "{} is not an IP address: expected an address such as `10.0.0.7`, or `{GATEWAY}`",
                shown(address)
            );
            report.deploy_problem(field.place(), message);
            None
        }
    }
}

/// Names of hosts may be longer than one label; `_` is let pass, as everywhere.
fn name_error(name: &str) -> Option<names::NameError> {
    if name.len() > names::NAME_MAX_BYTES {
        return Some(names::NameError::FullNameTooLong(name.len()));
    }
    name.strip_suffix('.').unwrap_or(name).split('.').find_map(|label| names::check_label(label).err())
}

/// The name under `domainname`.
pub(crate) fn read_domain(field: &Field, report: &mut Report) -> Option<String> {
    let name = field.line("a domain such as `example.com`", report)?;
    if let Some(error) = name_error(name) {
        field.deploy_problem(format!("domain {} {error}", shown(name)), report);
    }
    Some(name.to_owned())
}

/// Longest host name the kernel takes, bytes (`HOST_NAME_MAX`).
const HOSTNAME_MAX_BYTES: usize = 64;

pub(crate) fn read_hostname(entry: &Field, report: &mut Report) -> Option<String> {
    let name = entry.line("a host name", report)?;
    let example = template::validate(name).map_err(|why| entry.deploy_problem(templates::invalid(name, &why), report));
    if example.as_deref() != Ok(name) {
        return Some(name.to_owned());
    }
    if name.len() > HOSTNAME_MAX_BYTES {
        let message =
            format!("host name {} is {} bytes long: the limit is {HOSTNAME_MAX_BYTES}", shown(name), name.len());
        entry.deploy_problem(message, report);
    } else if let Some(error) = name_error(name) {
        report.notice(entry.place(), format!("this host name will not resolve: {} {error}", shown(name)));
    }
    Some(name.to_owned())
}

//! The public DNS names of the servers, and their certificates.
//!
//! These are stored and renewed like those of the ingress, but no proxy receives them. A route cannot use such a name,
//! because a browser would send it the session cookie of the web UI.

use std::net::IpAddr;
use std::sync::Arc;

use remuda_decide::state::{AcmeOrder, Certificate, State};

use crate::certificates::{ACME_PREFIX, CERTIFICATES_MAX, is_dns_name, shown_name};
use crate::ordering::is_below;
use crate::table::Table;

/// The key of the record of an uploaded certificate.
pub fn upload_key(name: &str) -> String {
    format!("{}{name}", Certificate::SERVER_PREFIX)
}

fn keys(name: &str) -> [String; 2] {
    [upload_key(name), format!("{ACME_PREFIX}{name}")]
}

/// The key and record of the servers' certificate for `name`. An uploaded one comes before one that is being ordered.
pub fn find<'a>(state: &'a State, name: &str) -> Option<(&'a String, &'a Arc<Certificate>)> {
    keys(name).iter().filter_map(|key| state.certificates.get_key_value(key)).find(|(_, record)| record.is_for_server)
}

/// The names whose certificate has been issued and has not expired.
pub fn served(state: &State, now_ms: u64) -> Vec<String> {
    let valid = state.certificates.iter().filter(|(_, record)| record.is_for_server && record.not_after_ms > now_ms);
    valid.map(|(key, _)| shown_name(key).to_owned()).collect()
}

/// The names that ACME provides a certificate for.
pub(crate) fn ordered(state: &State) -> impl Iterator<Item = &String> {
    let records = state.certificates.values().filter(|record| record.is_for_server && record.acme.is_some());
    records.flat_map(|record| &record.hosts)
}

/// Makes `name` a name of the servers, with an uploaded certificate or else with ACME. Returns the key of its record.
pub fn set(state: &mut State, table: &Table, name: &str, uploaded: Option<Certificate>) -> Result<String, String> {
    // The dot also excludes the name that agents request.
    if !is_dns_name(name) || !name.contains('.') || name.parse::<IpAddr>().is_ok() {
        return Err(format!("{name:?} is not a DNS name such as fleet.example.com"));
    }
    if let Some(entry) = table.entries().find(|entry| entry.route.rule.hosts().iter().any(|host| host == name)) {
        let route = &entry.route.name;
        return Err(format!("route {route} uses {name}, and would receive the session cookie: choose another name"));
    }
    let [upload_key, acme_key] = keys(name);
    if find(state, name).is_none() && state.certificates.len() >= CERTIFICATES_MAX {
        return Err(format!("the limit of {CERTIFICATES_MAX} certificates is reached: remove one first"));
    }
    let (key, record) = match uploaded {
        Some(record) if record.hosts.iter().any(|host| host == name || is_below(name, host)) => (upload_key, record),
        Some(record) => return Err(format!("the certificate is for {}, and not for {name}", record.hosts.join(", "))),
        None if !state.ingress.is_enabled || state.ingress.settings.acme.is_none() => {
            return Err("ACME is not enabled: run `remuda ingress enable --acme-email ADDRESS` first".into());
        }
        None if state.certificates.get(&acme_key).is_some_and(|record| record.is_for_server) => return Ok(acme_key),
        // A certificate that was ordered for a route is not reused, because hosts have had its key.
        None => (acme_key.clone(), Certificate { acme: Some(AcmeOrder::default()), ..Certificate::default() }),
    };
    // An uploaded certificate stays until the order has succeeded.
    state.certificates.remove(&acme_key);
    let record = Certificate { hosts: vec![name.to_owned()], is_for_server: true, ..record };
    state.certificates.insert(key.clone(), Arc::new(record));
    Ok(key)
}

//! The allow list of lego's DNS providers and their variables.
//!
//! lego can run programs, read any file that a `*_FILE` variable names, and use the cloud credentials of the machine.
//! Only what `providers.txt` lists reaches it.

use remuda_api::ingress::DnsChallenge;

const TABLE: &str = include_str!("providers.txt");
/// lego waits this many seconds before each check of the record, including the first.
const POLLING_INTERVAL: &str = "_POLLING_INTERVAL";
/// The endings of the variables that set durations. They are no secrets.
const DURATIONS: [&str; 5] = [POLLING_INTERVAL, "_PROPAGATION_TIMEOUT", "_HTTP_TIMEOUT", "_SEQUENCE_INTERVAL", "_TTL"];
/// Enough for the key of a Google service account.
const VALUE_MAX_BYTES: usize = 16 << 10;

struct Provider {
    code: &'static str,
    prefix: &'static str,
    /// Each name, and whether it is required.
    variables: Vec<(String, bool)>,
}

fn all() -> impl Iterator<Item = Provider> {
    TABLE.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut words = line.split(' ');
        let (code, prefix) = (words.next()?, words.next()?);
        let variable = |word: &str| {
            let start = if word.starts_with('_') { prefix } else { "" };
            (format!("{start}{}", word.trim_end_matches('!')), word.ends_with('!'))
        };
        Some(Provider { code, prefix, variables: words.chain(DURATIONS).map(variable).collect() })
    })
}

/// Checks the provider and the names of its variables.
pub(super) fn check(dns: &DnsChallenge) -> Result<(), String> {
    let Some(Provider { code, variables, .. }) = all().find(|provider| provider.code == dns.provider) else {
        let codes = all().map(|provider| provider.code).collect::<Vec<_>>().join(", ");
        return Err(format!("the DNS provider {:?} is not allowed: use one of {codes}", dns.provider));
    };
    if let Some(name) = dns.variables.keys().find(|name| variables.iter().all(|(allowed, _)| allowed != *name)) {
        let allowed = variables.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        return Err(format!("the variable {name:?} is not allowed for the DNS provider {code}: use {allowed}"));
    }
    if let Some((name, _)) =
        variables.iter().find(|(name, is_required)| *is_required && !dns.variables.contains_key(name))
    {
        return Err(format!(
            "the DNS provider {code} requires {name}, because it must not use the server's credentials"
        ));
    }
    if dns.variables.keys().all(|name| is_duration(name)) {
        return Err(format!("the DNS provider {code} has no credentials: pass them with `--acme-dns-env-file`"));
    }
    match wait_variable(dns) {
        Some((name, _)) if dns.variables.contains_key(&name) => {
            Err(format!("set {name} or a propagation wait, not both"))
        }
        _ => Ok(()),
    }
}

/// Whether the provider may have this variable.
pub(super) fn uses(code: &str, name: &str) -> bool {
    all().any(|provider| provider.code == code && provider.variables.iter().any(|(allowed, _)| allowed == name))
}

/// Checks the value of a variable. The error does not contain it.
pub(super) fn check_value(name: &str, value: &[u8]) -> Result<(), String> {
    let text = str::from_utf8(value).unwrap_or_default();
    if text.trim().is_empty() || text.contains('\0') || text.len() > VALUE_MAX_BYTES {
        return Err(format!("the value of {name:?} must be text of 1 to {VALUE_MAX_BYTES} bytes"));
    }
    if is_duration(name) && text.parse::<u32>().is_err() {
        return Err(format!("the value of {name:?} must be a number of seconds"));
    }
    // Google's other kinds of credentials can name a file or a program.
    let is_key = || serde_json::from_str::<serde_json::Value>(text).is_ok_and(|key| key["type"] == "service_account");
    if name == "GCE_SERVICE_ACCOUNT" && !is_key() {
        return Err(format!("the value of {name:?} must be the JSON key of a service account"));
    }
    Ok(())
}

pub(super) fn is_duration(name: &str) -> bool {
    DURATIONS.iter().any(|ending| name.ends_with(ending))
}

/// The variable that makes lego wait for propagation. Its own flag for that is missing before version 4.19.
pub(super) fn wait_variable(dns: &DnsChallenge) -> Option<(String, String)> {
    let provider = all().find(|provider| provider.code == dns.provider && dns.propagation_wait_seconds > 0)?;
    Some((format!("{}{POLLING_INTERVAL}", provider.prefix), dns.propagation_wait_seconds.to_string()))
}

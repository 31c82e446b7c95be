//! A container's own entries in its `/etc/hosts`.

use remuda_agent_model::action::UnitSpec;

/// In an extra host, this stands for the address of the container's host.
const HOST_GATEWAY: &str = "host-gateway";

/// The service's extra hosts and the container's own names, each as `NAMES:ADDRESS`.
pub(crate) fn extra_hosts(spec: &UnitSpec) -> Vec<String> {
    let mut hosts: Vec<String> = Vec::new();
    for asked in &spec.engine.extra_hosts {
        let gateway = asked.strip_suffix(HOST_GATEWAY).filter(|name| name.ends_with([':', '=']));
        hosts.push(gateway.zip(spec.host_ip).map_or_else(|| asked.clone(), |(name, ip)| format!("{name}{ip}")));
    }
    if let Some(ip) = spec.ip {
        // Docker copies the text before the colon to one line of the file, spaces included.
        hosts.push(format!("{}:{ip}", own_names(spec)));
        hosts.extend((spec.hostname != spec.name).then(|| format!("{}:{ip}", spec.name)));
    }
    hosts
}

/// The container's host names, separated by spaces. The fully qualified name comes first, because `hostname -f` prints
/// the first name of the line that contains the host name.
pub(crate) fn own_names(spec: &UnitSpec) -> String {
    let (hostname, domain) = (spec.hostname.as_str(), spec.engine.domainname.as_str());
    let full = if domain.is_empty() { hostname.to_owned() } else { format!("{hostname}.{domain}") };
    let mut names = vec![full.as_str(), hostname, hostname.split('.').next().unwrap_or(hostname)];
    names.dedup();
    names.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::docker::test_spec;

    #[test]
    fn the_fully_qualified_name_precedes_the_short_one() {
        for (hostname, domain, expected) in [
            ("mail", "", "mail"),
            ("mail", "example.test", "mail.example.test mail"),
            ("mail.example.test", "", "mail.example.test mail"),
            ("mx.eu", "example.test", "mx.eu.example.test mx.eu mx"),
        ] {
            let mut spec = UnitSpec { hostname: hostname.into(), ..test_spec() };
            spec.engine.domainname = domain.into();
            assert_eq!(own_names(&spec), expected);
        }
    }
}

//! A container's own entry in its `/etc/hosts`.

use remuda_agent_model::action::UnitSpec;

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

//! `HOST:PORT` as text, where an IPv6 address is in brackets (RFC 3986, section 3.2.2).

use std::net::Ipv6Addr;

/// Puts an IPv6 address in brackets, and returns any other text unchanged.
pub fn bracketed(host: &str) -> String {
    if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() }
}

/// `HOST:PORT` for a name or an address of either family.
pub fn join(host: &str, port: u16) -> String {
    format!("{}:{port}", bracketed(host))
}

/// The host of `HOST:PORT`, without brackets. Empty if there is no port.
pub fn host(authority: &str) -> &str {
    authority.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']))
}

/// `HOST:PORT` as a word of a shell command, in which unquoted brackets would be a pattern.
pub fn shell_word(authority: &str) -> String {
    if authority.starts_with('[') { format!("'{authority}'") } else { authority.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv6_addresses_get_brackets_and_quotes() {
        for (name, joined, word) in [
            ("192.0.2.1", "192.0.2.1:8443", "192.0.2.1:8443"),
            ("h1.example", "h1.example:8443", "h1.example:8443"),
            ("2001:db8::1", "[2001:db8::1]:8443", "'[2001:db8::1]:8443'"),
        ] {
            assert_eq!(join(name, 8443), joined);
            assert_eq!((host(joined), shell_word(joined).as_str()), (name, word));
        }
    }
}

//! Parsers for blocked networks and for published block lists.

use std::net::IpAddr;

use ipnetwork::IpNetwork;

use super::NETWORKS_MAX;

/// Public lists contain 224.0.0.0/3. A shorter prefix is almost certainly a mistake.
const IPV4_PREFIX_MIN: u8 = 3;
const IPV6_PREFIX_MIN: u8 = 16;
/// Bogon lists contain ranges such as fc00::/7.
const IPV6_LIST_PREFIX_MIN: u8 = 7;
/// The prefix length of the IPv4-mapped addresses, `::ffff:0:0/96`.
const MAPPED_PREFIX: u8 = 96;
/// How much of a bad entry an error repeats.
const QUOTED_MAX_CHARS: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkError {
    #[error("{0:?} is not an IP address or a network such as 203.0.113.0/24")]
    Malformed(String),
    #[error(
        "{network} is too large to block: the shortest prefix is /{prefix_min}; \
         to allow only some clients, use `source_ranges`"
    )]
    TooLarge { network: IpNetwork, prefix_min: u8 },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    /// Lines count from 1.
    #[error("line {line}: {error}")]
    Line { line: usize, error: NetworkError },
    #[error("the list has {0} networks; the limit is {NETWORKS_MAX}")]
    TooLong(usize),
}

/// Parses an address or a CIDR network. Clears the host bits, and converts an IPv4-mapped address to IPv4.
pub fn parse_network(text: &str) -> Result<IpNetwork, NetworkError> {
    parse(text, IPV6_PREFIX_MIN)
}

/// Like [`parse_network`], with the shorter IPv6 prefixes that a list may have.
pub fn parse_list_entry(text: &str) -> Result<IpNetwork, NetworkError> {
    parse(text, IPV6_LIST_PREFIX_MIN)
}

/// Parses a list with one network per line, and returns the distinct networks in order.
///
/// `#` and `;` start a comment. A number may follow the network, as in ipsum's lists.
pub fn parse_list(text: &str) -> Result<Vec<IpNetwork>, ListError> {
    let mut networks = Vec::new();
    for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
        let entry = line.split(['#', ';']).next().unwrap_or_default().trim();
        // Any other second column could be a second address or the end of a range, which must not be ignored.
        let counted = entry.split_once([' ', '\t']).filter(|(_, count)| is_number(count.trim_start()));
        let entry = counted.map_or(entry, |(network, _)| network);
        if !entry.is_empty() {
            networks.push(parse_list_entry(entry).map_err(|error| ListError::Line { line: index + 1, error })?);
        }
    }
    networks.sort_unstable();
    networks.dedup();
    if networks.len() > NETWORKS_MAX { Err(ListError::TooLong(networks.len())) } else { Ok(networks) }
}

fn parse(text: &str, ipv6_prefix_min: u8) -> Result<IpNetwork, NetworkError> {
    let malformed = || NetworkError::Malformed(text.chars().take(QUOTED_MAX_CHARS).collect());
    let network = canonical(text.trim()).ok_or_else(malformed)?;
    let prefix_min = if network.is_ipv4() { IPV4_PREFIX_MIN } else { ipv6_prefix_min };
    if network.prefix() < prefix_min { Err(NetworkError::TooLarge { network, prefix_min }) } else { Ok(network) }
}

fn canonical(text: &str) -> Option<IpNetwork> {
    let written = match text.split_once('/') {
        Some((_, prefix)) if !is_number(prefix) => return None,
        Some((address, prefix)) => IpNetwork::new(address.parse().ok()?, prefix.parse().ok()?).ok()?,
        None => IpNetwork::from(text.parse::<IpAddr>().ok()?),
    };
    // With a prefix shorter than /96, the address is no longer a mapped one once its host bits are cleared.
    let address = written.network().to_canonical();
    let is_mapped = address.is_ipv4() && written.is_ipv6();
    IpNetwork::new(address, if is_mapped { written.prefix() - MAPPED_PREFIX } else { written.prefix() }).ok()
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_network_has_one_spelling() {
        for (text, expected) in [
            ("203.0.113.7", "203.0.113.7/32"),
            (" 203.0.113.7/24 ", "203.0.113.0/24"),
            ("2001:DB8::7/64", "2001:db8::/64"),
            ("::ffff:203.0.113.7", "203.0.113.7/32"),
            ("::ffff:203.0.113.7/120", "203.0.113.0/24"),
            ("::ffff:203.0.113.7/95", "::fffe:0:0/95"),
            ("224.0.0.0/3", "224.0.0.0/3"),
        ] {
            assert_eq!(parse_network(text).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn malformed_and_very_large_networks_cannot_be_blocked() {
        for text in ["", "host", "203.0.113", "203.0.113.0/33", "203.0.113.0/", "203.0.113.0/+8", "::1/129", "01.2.3.4"]
        {
            assert!(matches!(parse_network(text), Err(NetworkError::Malformed(_))), "{text}");
        }
        for text in ["0.0.0.0/0", "128.0.0.0/2", "::/0", "fc00::/7", "::ffff:0:0/96"] {
            assert!(parse_network(text).unwrap_err().to_string().contains("source_ranges"), "{text}");
        }
        assert!(!parse_network("\u{1b}[2J").unwrap_err().to_string().contains('\u{1b}'));
    }

    #[test]
    fn block_lists_are_read_as_they_are_published() {
        let text =
            "\u{feff}; DROP\r\n\r\n203.0.113.0/24 ; SBL1\r\n# netset\n198.51.100.7\t9\nfc00::/7#x\n203.0.113.9/24";
        let networks: Vec<String> = parse_list(text).unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(networks, ["198.51.100.7/32", "203.0.113.0/24", "fc00::/7"]);
    }

    #[test]
    fn a_bad_line_of_a_block_list_is_reported_with_its_number() {
        for line in ["<html>", "192.0.2.1 192.0.2.2", "192.0.2.1 - 192.0.2.9", "::/0"] {
            let error = parse_list(&format!("# list\n192.0.2.0/24\n{line}\n")).unwrap_err();
            assert!(error.to_string().starts_with("line 3: "), "{error}");
        }
    }
}

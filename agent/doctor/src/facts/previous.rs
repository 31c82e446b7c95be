//! The agent's last choice of underlay addresses. It is stored, so that a restart does not change it.

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use super::Uplinks;

/// In the data directory. It holds one address per line.
pub const FILE: &str = "underlay-addresses";

/// What the next choice keeps if it can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Previous {
    pub(super) has_ipv4: bool,
    pub(super) ip6: Option<Ipv6Addr>,
}

/// The agent's stored assignment. Releases that wrote it without [`FILE`] used only IPv4.
const ASSIGNMENT_FILE: &str = "assignment";

/// A new host has no previous choice.
pub(super) fn load(data_dir: &Path) -> Previous {
    let Ok(text) = std::fs::read_to_string(data_dir.join(FILE)) else {
        return Previous { has_ipv4: data_dir.join(ASSIGNMENT_FILE).exists(), ip6: None };
    };
    Previous {
        has_ipv4: text.lines().any(|line| matches!(line.parse(), Ok(IpAddr::V4(_)))),
        ip6: text.lines().find_map(|line| line.parse().ok()),
    }
}

/// The new contents of [`FILE`], or None if it is current. An IPv6 address that is missing now, as it is early in a
/// boot, stays in it.
pub fn update(data_dir: &Path, uplinks: &Uplinks) -> Option<String> {
    let ip4 = Some(uplinks.underlay_address()).filter(IpAddr::is_ipv4);
    let ip6 = uplinks.underlay_ip6.or_else(|| load(data_dir).ip6);
    let text: String = ip4.into_iter().chain(ip6.map(IpAddr::V6)).map(|ip| ip.to_string() + "\n").collect();
    (std::fs::read_to_string(data_dir.join(FILE)).unwrap_or_default() != text).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_of_an_earlier_release_has_used_ipv4() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!load(dir.path()).has_ipv4);
        std::fs::write(dir.path().join(ASSIGNMENT_FILE), "").unwrap();
        assert!(load(dir.path()).has_ipv4);
    }

    #[test]
    fn the_choice_outlasts_a_start_without_ipv6() {
        let dir = tempfile::tempdir().unwrap();
        let stored = |ip: [u8; 4], underlay_ip6| {
            let (names, frontend_ips, frontend_ips6) = Default::default();
            let uplinks = Uplinks { names, underlay_ip: ip.into(), underlay_ip6, frontend_ips, frontend_ips6, mtu: 0 };
            if let Some(text) = update(dir.path(), &uplinks) {
                std::fs::write(dir.path().join(FILE), text).unwrap();
            }
            assert_eq!(update(dir.path(), &uplinks), None);
            load(dir.path())
        };
        let ip6 = "2001:db8::2".parse().ok();
        assert_eq!(stored([192, 0, 2, 2], ip6), Previous { has_ipv4: true, ip6 });
        assert_eq!(stored([192, 0, 2, 2], None), Previous { has_ipv4: true, ip6 });
        assert_eq!(stored([0; 4], ip6), Previous { has_ipv4: false, ip6 });
    }
}

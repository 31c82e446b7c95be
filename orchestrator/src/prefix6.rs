//! The fleet's IPv6 prefix: an endpoint's or VIP's IPv6 address is it and the IPv4 address.

use std::net::Ipv6Addr;
use std::str::FromStr;
use std::sync::Arc;

use ipnetwork::Ipv6Network;
use rand::Rng;
use remuda_api::link::HostFacts;
use remuda_api::tunnel::family;
use remuda_decide::state::State;

/// An IPv4 address fits behind it.
const BITS: u8 = 96;

/// What `--ipv6-prefix` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ipv6Prefix {
    /// One nobody else has: unique local, 40 random bits (RFC 4193).
    Auto,
    Given(Ipv6Network),
}

impl FromStr for Ipv6Prefix {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Ipv6Prefix::Auto);
        }
        let example = "such as fd52:454d:5544::/96, or `auto`";
        let prefix: Ipv6Network =
            text.parse().map_err(|_| format!("`{text}` is not an IPv6 prefix: use a value {example}"))?;
        if prefix.prefix() != BITS {
            return Err(format!(
                "{text} must be {BITS} bits long, to leave room for an IPv4 address: use a value {example}"
            ));
        }
        if prefix.network() != prefix.ip() {
            return Err(format!("{text} has host bits set: use {}/{BITS}", prefix.network()));
        }
        let ip = prefix.ip();
        if ip.segments()[0] == 0 || ip.is_multicast() || ip.is_unicast_link_local() {
            return Err(format!("{text} is a reserved, multicast or link-local prefix: use a value {example}"));
        }
        Ok(Ipv6Prefix::Given(prefix))
    }
}

/// The prefix to keep, from what is asked and what is stored; an error if the fleet has another one.
pub(crate) fn settle(asked: Option<Ipv6Prefix>, stored: Option<Ipv6Network>) -> Result<Option<Ipv6Network>, String> {
    match (asked, stored) {
        (None | Some(Ipv6Prefix::Auto), Some(stored)) => Ok(Some(stored)),
        (None, None) => Ok(None),
        (Some(Ipv6Prefix::Auto), None) => Ok(random()),
        (Some(Ipv6Prefix::Given(asked)), Some(stored)) if asked != stored => Err(format!(
            "--ipv6-prefix {asked}: this fleet already uses the IPv6 prefix {stored}, which cannot be changed; \
             remove the option"
        )),
        (Some(Ipv6Prefix::Given(asked)), _) => Ok(Some(asked)),
    }
}

/// Gives a fleet without hosts a prefix if the host that is about to join has only IPv6. Further environments copy the
/// prefix when they are opened, so a fleet that already has some is left alone.
pub(crate) fn enable_for_first_host(state: &mut State, facts: &HostFacts) {
    let is_new = state.nodes.is_empty() && state.fleet.is_default() && state.environments.is_empty();
    if is_new && state.fleet.prefix6.is_none() && family::is_ipv6_only(&facts.underlay_ip) {
        Arc::make_mut(&mut state.fleet).prefix6 = random();
    }
}

fn random() -> Option<Ipv6Network> {
    let bits = 0xfd << 120 | u128::from(rand::rng().next_u64() >> 24) << 80;
    Ipv6Network::new(Ipv6Addr::from_bits(bits), BITS).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_has_96_bits_and_is_one_for_hosts() {
        assert_eq!("auto".parse(), Ok(Ipv6Prefix::Auto));
        assert!(matches!("fd52:454d:5544::/96".parse(), Ok(Ipv6Prefix::Given(_))));
        for (wrong, why) in [
            ("fd00::/64", "96 bits"),
            ("fd00::1/96", "host bits"),
            ("10.0.0.0/8", "not an IPv6 prefix"),
            ("ff02::/96", "multicast"),
            ("::/96", "reserved"),
        ] {
            let error = wrong.parse::<Ipv6Prefix>().expect_err(wrong);
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_first_host_with_only_ipv6_enables_a_prefix() {
        for (ip, is_enabled) in [("192.0.2.1", false), ("2001:db8::1", true)] {
            let mut state = State::default();
            enable_for_first_host(&mut state, &HostFacts { underlay_ip: ip.into(), ..HostFacts::default() });
            assert_eq!(state.fleet.prefix6.is_some(), is_enabled, "{ip}");
        }
    }

    #[test]
    fn what_is_stored_stays_and_another_is_refused() {
        let of = |text: &str| text.parse::<Ipv6Network>().expect("a prefix");
        let (one, other) = (of("fd00:1::/96"), of("fd00:2::/96"));
        assert_eq!(settle(None, None), Ok(None));
        assert_eq!(settle(None, Some(one)), Ok(Some(one)));
        assert_eq!(settle(Some(Ipv6Prefix::Auto), Some(one)), Ok(Some(one)));
        assert_eq!(settle(Some(Ipv6Prefix::Given(one)), None), Ok(Some(one)));
        assert!(settle(Some(Ipv6Prefix::Given(other)), Some(one)).is_err());
        let made = settle(Some(Ipv6Prefix::Auto), None).expect("made").expect("one");
        assert_eq!((made.ip().octets()[0], made.prefix()), (0xfd, 96));
        assert_ne!(Ok(Some(made)), settle(Some(Ipv6Prefix::Auto), None), "drawn anew");
    }
}

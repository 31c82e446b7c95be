//! Connections between containers through a published port.

use super::*;
use remuda_abi::{addr::RELAY_OCTETS, counter::Counter, netpolicy::LABEL_PUBLISHED, tunnel::Label};
use remuda_api::assignment::Environment;

const AUDITED: (Option<DropReason>, bool) = (PASSES, true);
const ALLOWED: (Option<DropReason>, bool) = (PASSES, false);

fn with(policy: Policy, is_published_by_identity: bool) -> Datapath {
    let mut d = Datapath::load();
    let environment = Some(Environment { is_published_by_identity, ..Environment::default() });
    enforce(&mut d, Assignment { environment, ..assignment(vec![policy]) });
    d
}

fn result(case: &Case) -> (Option<DropReason>, bool) {
    (fate(case), case.outcome.counters.contains_key(Counter::PolicyAudited.name()))
}

/// C2 dials the published port of C1.
fn from_local(d: &mut Datapath) -> (Option<DropReason>, bool) {
    result(&send(d, C2, syn(C2, 40_000, H1, AT_C1)))
}

/// A container of H2 does.
fn from_remote(d: &mut Datapath) -> (Option<DropReason>, bool) {
    let (label, inner) = (Label::new(Kind::Overlay, LABEL_PUBLISHED), syn(ON_H2, 40_000, C1, 80).ip());
    result(&d.arrives(Tunnel { label, ..tunnel(H2, H1, Kind::Overlay, inner) }.bytes()))
}

fn outside(port: u32) -> PolicyRule {
    PolicyRule { any_outside: true, ..allow(&[], port) }
}

#[test]
fn a_rule_for_the_peers_identity_allows_the_connection() {
    for is_strict in [false, true] {
        let mut d = with(only(ONE, false, vec![allow(&[TWO], 80)]), is_strict);
        assert_eq!([from_local(&mut d), from_remote(&mut d)], [ALLOWED, (INGRESS, false)]);
        drop(d);
        let mut d = with(only(TWO, true, vec![allow(&[ONE], 80)]), is_strict);
        assert_eq!(from_local(&mut d), ALLOWED);
        assert_eq!(sent(&mut d, syn(C2, 40_001, H1, AT_H2)), EGRESS);
    }
}

#[test]
fn what_only_a_rule_for_addresses_allows_is_audited_until_the_user_opts_in() {
    for (is_strict, ingress, egress) in [(false, AUDITED, AUDITED), (true, (INGRESS, false), (EGRESS, false))] {
        let mut d = with(only(ONE, false, vec![outside(80)]), is_strict);
        assert_eq!([from_local(&mut d), from_remote(&mut d)], [ingress; 2]);
        assert_eq!(result(&d.arrives(syn(OUTSIDE, 40_000, H1, AT_C1))), ALLOWED);
        assert_eq!(result(&send(&mut d, MASQUERADED, syn(MASQUERADED, 40_000, RELAY_OCTETS, AT_C1))), ALLOWED);
        drop(d);
        assert_eq!(from_local(&mut with(only(TWO, true, vec![outside(AT_C1.into())]), is_strict)), egress);
    }
}

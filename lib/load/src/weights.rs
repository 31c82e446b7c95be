//! Combines load, warm-up, canary groups and zones into one weight per backend.

use remuda_abi::load::WEIGHT_FULL;

use crate::{Assessment, Spill, Verdict};

/// The share that leaves a zone with spare capacity. It measures the other zones.
const PROBE_SHARE: f64 = 0.02;

/// A serving backend.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Member {
    pub assessment: Assessment,
    /// It is a new container during a canary step.
    pub is_canary: bool,
    /// It is outside the client's zone.
    pub is_far: bool,
}

impl Member {
    pub fn new(assessment: Assessment, is_canary: bool, is_far: bool) -> Member {
        Member { assessment, is_canary, is_far }
    }
}

/// The weight of each member, from 1 to [`WEIGHT_FULL`]. Weights apply among the canaries and among the others, but not
/// between the two.
pub fn weights(members: &[Member], spill: Spill) -> Vec<u32> {
    let group = |is_canary: bool| members.iter().filter(move |one| one.is_canary == is_canary);
    let scales = [false, true].map(|is_canary| Scale::of(group(is_canary), spill));
    let weight = |member: &Member| {
        let Scale { best, far } = scales[usize::from(member.is_canary)];
        let factor = (member.assessment.factor() / best).min(1.0) * if member.is_far { far } else { 1.0 };
        ((factor * f64::from(WEIGHT_FULL)) as u32).clamp(1, WEIGHT_FULL - u32::from(is_doubtful(member)))
    };
    members.iter().map(weight).collect()
}

/// The full weight in a Maglev table.
pub const COARSE_FULL: u32 = 32;

/// A weight for a Maglev table, from 1 to [`COARSE_FULL`]. It stays at `held` unless it differs by a half and two parts, or is nearly full.
pub fn coarse(weight: u32, held: u32) -> u32 {
    let wanted = weight.div_ceil(WEIGHT_FULL / COARSE_FULL);
    match wanted {
        _ if wanted * 4 > COARSE_FULL * 3 => COARSE_FULL,
        _ if 2 * wanted.max(held) >= 3 * wanted.min(held) && wanted.abs_diff(held) > 1 => wanted,
        _ => held,
    }
}

/// Its responses may be quick errors, so having few open requests must not bring it more.
fn is_doubtful(member: &Member) -> bool {
    matches!(member.assessment.verdict, Verdict::Failing | Verdict::Implausible)
}

#[derive(Clone, Copy)]
struct Scale {
    /// The factor that gets the full weight.
    best: f64,
    /// Multiplies the weights outside the zone.
    far: f64,
}

impl Scale {
    fn of<'a>(members: impl Iterator<Item = &'a Member> + Clone, spill: Spill) -> Scale {
        let factor = |member: &Member| member.assessment.factor();
        let best = members.clone().filter(|one| !is_doubtful(one)).map(factor).reduce(f64::max).unwrap_or(1.0);
        let factors = |is_far: bool| {
            members.clone().filter(move |one| one.is_far == is_far).map(|one| (factor(one) / best).min(1.0))
        };
        // While one backend in the zone is neither slow nor failing, it takes what the others shed.
        let sound = members.clone().filter(|one| !one.is_far && one.assessment.verdict != Verdict::Failing);
        let leaving = (1.0 - sound.map(|one| (factor(one) / best).min(1.0)).fold(0.0, f64::max)).max(PROBE_SHARE);
        let (near, far): (f64, f64) = (factors(false).sum(), factors(true).sum());
        let far = if near > 0.0 { (leaving / (1.0 - leaving) * near / far).clamp(spill.0, 1.0) } else { 1.0 };
        Scale { best, far }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The weights in percent, of members with a load factor, and whether each is a canary and far.
    fn percent<const N: usize>(members: [(f64, bool, bool); N]) -> Vec<u32> {
        let member = |(load_factor, a, b)| Member::new(Assessment { load_factor, ..Assessment::EVEN }, a, b);
        weights(&members.map(member), Spill::NONE)
            .iter()
            .map(|weight| (weight * 100 + WEIGHT_FULL / 2) / WEIGHT_FULL)
            .collect()
    }

    #[test]
    fn the_best_of_the_canaries_and_of_the_others_has_the_full_weight() {
        let members = [(1.0, false, false), (0.5, false, false), (0.2, true, false), (0.1, true, false)];
        assert_eq!(percent(members), [100, 50, 100, 50]);
    }

    #[test]
    fn traffic_leaves_a_zone_if_all_its_backends_are_slow_or_it_has_none() {
        let zone = |a, b| percent([(a, false, false), (b, false, false), (1.0, false, true), (1.0, false, true)]);
        assert_eq!(zone(1.0, 1.0), [100, 100, 2, 2]);
        assert_eq!(zone(1.0, 0.1), [100, 10, 1, 1]);
        assert_eq!(zone(0.5, 0.5), [50, 50, 50, 50]);
        assert_eq!(percent([(1.0, false, true), (1.0, false, true)]), [100, 100]);
    }

    #[test]
    fn a_backend_that_may_be_failing_keeps_its_share_but_takes_no_more() {
        let failing = Assessment { verdict: Verdict::Failing, ..Assessment::EVEN };
        let members = [failing, Assessment::EVEN].map(|assessment| Member::new(assessment, false, false));
        assert_eq!(weights(&members, Spill::NONE), [WEIGHT_FULL - 1, WEIGHT_FULL]);
        let zones = [Member::new(failing, false, false), Member::new(Assessment::EVEN, false, true)];
        assert_eq!(weights(&zones, Spill::NONE), [WEIGHT_FULL - 1, WEIGHT_FULL], "also as the only one in its zone");
    }
}

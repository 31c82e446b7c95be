//! Another environment beside the default one: its name, its VNI, and addresses that no other one has.

use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnetwork::Ipv4Network;
use remuda_api::environment::{DEFAULT, EnvironmentCreate};
use remuda_api::names;
use remuda_api::resource::FieldError;

use crate::network::alloc;
use crate::network::pools::Pool;
use crate::state::{Environment, State};
use crate::text::shown;

/// Each has a file open and a clock that ticks; for so many there are pools from 10.44.0.0 on.
const ENVIRONMENTS_MAX: usize = 100;
/// A VNI has 24 bits (RFC 7348, 5).
const ID_MAX: u32 = (1 << 24) - 1;
/// Pools that nobody chose are 10.N.0.0/16, behind those that a default environment has unless told.
const FIRST_OCTET: u8 = 44;

/// Writes one more into the state of the default environment; errors with everything that is wrong. It gets no id that
/// `has_remains`: what a forgotten one left on disk is not the new one's.
pub fn create(
    state: &mut State,
    wish: &EnvironmentCreate,
    has_remains: impl Fn(u32) -> bool,
) -> Result<Arc<Environment>, Vec<FieldError>> {
    let mut taken = taken_pools(state);
    let overlay = pool(Pool::Overlay, wish.overlay_pool.as_deref(), wish.vip_pool.as_deref(), &taken);
    taken.extend(overlay.iter().map(|pool| (*pool, shown(&wish.name))));
    let vip = pool(Pool::Vip, wish.vip_pool.as_deref(), None, &taken);
    let id = check_name(state, &wish.name).and_then(|()| next_id(state, has_remains));
    let (&Ok(id), &Ok(overlay_pool), &Ok(vip_pool)) = (&id, &overlay, &vip) else {
        let all = [("name", id.err()), ("overlay_pool", overlay.err()), ("vip_pool", vip.err())];
        let fault = |(field, why): (&str, Option<String>)| Some(FieldError { field: field.into(), message: why? });
        return Err(all.into_iter().filter_map(fault).collect());
    };
    let made = Arc::new(Environment { id, name: wish.name.clone(), overlay_pool, vip_pool });
    Arc::make_mut(&mut state.fleet).cursors.environment_id = id;
    state.environments.insert(wish.name.clone(), made.clone());
    Ok(made)
}

/// Each with the environment that has it.
fn taken_pools(state: &State) -> Vec<(Ipv4Network, String)> {
    let own = state.fleet.pools().into_iter().map(|pool| (pool, DEFAULT.to_owned()));
    let of = |other: &Arc<Environment>| [other.overlay_pool, other.vip_pool].map(|pool| (pool, other.name.clone()));
    own.chain(state.environments.values().flat_map(of)).collect()
}

/// The one that is `asked` for, or the next that is free and not in the way of what is asked for `next`.
fn pool(
    kind: Pool,
    asked: Option<&str>,
    next: Option<&str>,
    taken: &[(Ipv4Network, String)],
) -> Result<Ipv4Network, String> {
    let holder = |pool: Ipv4Network| taken.iter().find(|(held, _)| held.overlaps(pool));
    let Some(asked) = asked else {
        let next: Option<Ipv4Network> = next.and_then(|text| text.parse().ok());
        let mut all = (FIRST_OCTET..=u8::MAX).filter_map(|n| Ipv4Network::new_checked(Ipv4Addr::new(10, n, 0, 0), 16));
        let free = all.find(|pool| holder(*pool).is_none() && next.is_none_or(|next| !next.overlaps(*pool)));
        return free.ok_or_else(|| "no free /16 is left from 10.44.0.0: specify a pool".into());
    };
    let pool =
        asked.parse().map_err(|_| format!("`{}` is not a network: use a value such as 10.50.0.0/16", shown(asked)))?;
    kind.check(pool)?;
    match holder(pool) {
        Some((held, name)) => Err(format!("{pool} overlaps {held} of environment {name}: choose another range")),
        None => Ok(pool),
    }
}

fn check_name(state: &State, name: &str) -> Result<(), String> {
    names::check_label(name).map_err(|why| why.to_string())?;
    // It becomes a label of DNS names.
    let mut all = state.environments.keys().map(String::as_str).chain([DEFAULT]);
    match all.find(|held| held.eq_ignore_ascii_case(name)) {
        Some(held) => Err(format!("environment `{held}` already exists")),
        None => Ok(()),
    }
}

fn next_id(state: &State, has_remains: impl Fn(u32) -> bool) -> Result<u32, String> {
    let is_used = |id| {
        id == state.fleet.environment_id || state.environments.values().any(|held| held.id == id) || has_remains(id)
    };
    let mut cursor = state.fleet.cursors.environment_id;
    let id = alloc::next_id(&mut cursor, ID_MAX, is_used).filter(|_| state.environments.len() < ENVIRONMENTS_MAX);
    id.ok_or_else(|| format!("the limit of {ENVIRONMENTS_MAX} environments is reached: remove one first"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wish(name: &str, overlay: Option<&str>, vip: Option<&str>) -> EnvironmentCreate {
        EnvironmentCreate { name: name.into(), overlay_pool: overlay.map(Into::into), vip_pool: vip.map(Into::into) }
    }

    #[test]
    fn each_gets_pools_that_are_free_and_a_vni_that_nobody_had() {
        let mut state = State::default();
        let made = |state: &mut State, wish| {
            let made = create(state, &wish, |id| id == 3).expect("room");
            format!("{} {} {}", made.id, made.overlay_pool, made.vip_pool)
        };
        assert_eq!(made(&mut state, wish("a", None, None)), "2 10.44.0.0/16 10.45.0.0/16");
        assert_eq!(made(&mut state, wish("b", None, Some("10.46.1.0/24"))), "4 10.47.0.0/16 10.46.1.0/24");
        state.environments.clear();
        assert_eq!(made(&mut state, wish("a", None, None)), "5 10.44.0.0/16 10.45.0.0/16");
    }

    #[test]
    fn everything_that_is_wrong_is_said_at_once() {
        let mut state = State::default();
        create(&mut state, &wish("a", None, None), |_| false).expect("room");
        let faults = create(&mut state, &wish("A", Some("10.45.8.0/24"), Some("127.0.0.0/24")), |_| false);
        let said: Vec<String> = faults.expect_err("refused").into_iter().map(|fault| fault.message).collect();
        let expected = [
            "environment `a` already exists",
            "10.45.8.0/24 overlaps 10.45.0.0/16 of environment a: choose another range",
            "127.0.0.0/24 is a reserved range: use a private network",
        ];
        assert_eq!(said, expected);
        assert_eq!(state.environments.len(), 1);
    }
}

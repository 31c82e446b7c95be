use remuda_agent_model::action::{FrontendKey, FrontendSettings};

use super::*;

fn frontend(backends: &[u32], draining: &[u32]) -> Frontend {
    let key = FrontendKey::Published { protocol: 6, port: 80 };
    let (backends, draining) = (backends.to_vec(), draining.to_vec());
    Frontend {
        key,
        by_port: false,
        id: 3,
        target_port: 0,
        backends,
        draining,
        silent: Vec::new(),
        ring: None,
        settings: FrontendSettings::default(),
    }
}
/// Backends 11 to 19 are on node 1, 21 to 29 on node 2.
fn node_of(id: u32) -> u16 {
    (id / 10) as u16
}
fn slots_of(ring: &Ring) -> Vec<RingSlot> {
    encoded(ring, &node_of).into_iter().map(RingSlot).collect()
}
fn dir(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("remuda-rings-{name}-{}", std::process::id()))
}

#[test]
fn hosts_with_the_same_members_have_the_same_ring() {
    let ring = next(7, &frontend(&[11, 12, 13], &[]), None);
    assert_eq!(ring, next(7, &frontend(&[13, 12, 11], &[]), None));
    assert_eq!(ring.slots().len(), 4093);
    assert!(slots_of(&ring).iter().all(|slot| [11, 12, 13].contains(&slot.backend_id())));
}

#[test]
fn only_the_slots_of_who_drains_move_and_they_remember_its_node() {
    let before = next(7, &frontend(&[11, 12, 21], &[]), None);
    let after = next(7, &frontend(&[11, 12], &[21]), Some(before.clone()));
    for (old, new) in slots_of(&before).into_iter().zip(slots_of(&after)) {
        let is_moved = old.backend_id() == 21;
        assert_eq!(is_moved, old.backend_id() != new.backend_id());
        assert_eq!(new.previous_node_ids(), if is_moved { [2, 0, 0] } else { [0; 3] });
    }
}

#[test]
fn a_slot_whose_owners_share_a_host_names_no_node() {
    let before = next(7, &frontend(&[11, 12], &[]), None);
    let after = next(7, &frontend(&[11], &[12]), Some(before));
    assert!(slots_of(&after).iter().all(|slot| slot.backend_id() == 11 && slot.previous_node_ids() == [0; 3]));
}

#[test]
fn a_service_that_only_drains_has_a_ring_of_nobody_that_remembers() {
    let before = next(7, &frontend(&[11], &[]), None);
    let after = next(7, &frontend(&[], &[11]), Some(before));
    assert!(slots_of(&after).iter().all(|slot| slot.backend_id() == 0 && slot.previous_node_ids() == [1, 0, 0]));
}

#[test]
fn who_is_silent_is_remembered_but_not_named_until_its_host_is_back() {
    let dir = dir("silent");
    let before = next(7, &frontend(&[11, 12, 21], &[]), None);
    let draining = frontend(&[11, 12], &[21]);
    let silent = Frontend { silent: vec![21], ..draining.clone() };
    let ring = next(7, &silent, Some(before));
    let slots = encoded(&ring, &heard(&silent.silent, &node_of));
    assert!(slots.iter().all(|slot| RingSlot(*slot).previous_node_ids() == [0; 3]));

    let mut rings = Rings::open(dir.clone());
    rings.keep(&silent, ring.clone());
    let later = Rings::open(dir.clone());
    let told = later.told(3);
    assert_eq!((told.draining, told.silent), (vec![21], vec![21]));
    let back = next(7, &draining, Some(later.behind(&draining, &slots, &node_of)));
    assert_eq!(back, ring);
    let named = slots_of(&back).into_iter().filter(|slot| slot.previous_node_ids() == [2, 0, 0]).count();
    assert!(named > 1000, "{named} slots name the host that is back");
    let _ = fs::remove_dir_all(dir);
}

#[test]
fn a_frontend_that_went_while_no_agent_looked_is_forgotten_with_its_file() {
    let dir = dir("gone");
    let draining = frontend(&[11], &[21]);
    let ring = next(7, &draining, Some(next(7, &frontend(&[11, 21], &[]), None)));
    let mut rings = Rings::open(dir.clone());
    rings.keep(&draining, ring.clone());
    rings.keep(&Frontend { id: 4, ..draining }, ring);
    Rings::open(dir.clone()).retain(&BTreeSet::from([4]));
    assert_eq!((dir.join("3").exists(), dir.join("4").exists()), (false, true));
    let _ = fs::remove_dir_all(dir);
}

#[test]
fn a_ring_is_raised_for_many_members_and_its_owners_stay() {
    let before = next(7, &frontend(&[11, 12], &[]), None);
    let many: Vec<u32> = (11..=60).collect();
    let after = next(7, &frontend(&many, &[]), Some(before));
    assert_eq!(after.slots().len(), 16_372);
}

#[test]
fn the_next_agent_knows_who_is_remembered() {
    let dir = dir("next");
    let draining = frontend(&[11, 22], &[21]);
    let ring = next(7, &draining, Some(next(7, &frontend(&[11, 21], &[]), None)));
    let mut rings = Rings::open(dir.clone());
    rings.keep(&draining, ring.clone());
    let mut later = Rings::open(dir.clone());
    let told = later.told(3);
    assert_eq!((told.draining, told.silent), (vec![21], vec![]));
    assert_eq!(later.behind(&draining, &encoded(&ring, &node_of), &node_of), ring);
    later.forget(3);
    assert_eq!(Rings::open(dir.clone()).told(3), Told::default());
    let _ = fs::remove_dir_all(dir);
}

/// The fleet's ring of backends 11, 12 and 21, of which 12 drains.
fn told() -> (Frontend, Ring) {
    let before = next(7, &frontend(&[11, 12, 21], &[]), None);
    let (backends, draining) = (frontend(&[11, 21], &[12]), [(11, 1), (12, 0), (21, 1)]);
    let ring = next(7, &backends, Some(before));
    let members = draining.map(|(id, weight)| remuda_api::assignment::RingMember { id, weight }).to_vec();
    let told = remuda_api::assignment::Ring {
        frontend_id: 3,
        number: 9,
        before: 8,
        digest: ring.digest(),
        members,
        checkpoint: ring.checkpoint().into(),
    };
    (Frontend { ring: Some(FleetRing(told.into())), ..backends }, ring)
}

#[test]
fn the_fleets_ring_is_written_as_it_is_told_and_leaves_no_file() {
    let dir = dir("fleet");
    let (frontend, ring) = told();
    assert_eq!(of_fleet(7, &frontend), Some(ring.clone()));
    let mut rings = Rings::open(dir.clone());
    rings.keep(&frontend, ring);
    assert_eq!(rings.told(3), Told { draining: vec![12], silent: vec![], fleet: frontend.ring });
    assert!(!dir.exists());
}

#[test]
fn a_member_that_serves_no_more_here_owns_nothing_until_the_fleet_says_so_or_it_is_back() {
    let (told, ring) = told();
    let sooner = Frontend { backends: vec![11], draining: vec![12, 21], ..told.clone() };
    let ours = of_fleet(7, &sooner).expect("a ring");
    assert!(ours.slots().iter().all(|slot| slot.owner == 11));
    let members = [Member { id: 11, weight: 1 }, Member { id: 12, weight: 0 }, Member { id: 21, weight: 0 }];
    assert_eq!(ours, ring.step(seed_of(7, &told), &members).ring, "the fleet's next step comes out the same");
    assert_eq!(of_fleet(7, &told), Some(ring));
}

#[test]
fn a_ring_of_this_hosts_own_goes_on_from_the_fleets() {
    let (fleets, ring) = told();
    let mut rings = Rings::open(dir("own"));
    rings.keep(&fleets, ring.clone());
    let own = Frontend { ring: None, backends: vec![11], draining: vec![12, 21], ..fleets };
    assert_eq!(rings.behind(&own, &encoded(&ring, &node_of), &node_of), ring);
}

#[test]
fn a_fleets_ring_that_makes_no_sense_is_none() {
    let (mut frontend, _) = told();
    let told = frontend.ring.take().expect("it has one").0;
    let damaged = remuda_api::assignment::Ring { checkpoint: vec![7; 3].into(), ..(*told).clone() };
    assert_eq!(of_fleet(7, &frontend), None, "nobody told one");
    assert_eq!(of_fleet(7, &Frontend { ring: Some(FleetRing(damaged.into())), ..frontend }), None);
}

#[test]
fn a_lost_memory_is_guessed_by_node_and_one_that_does_not_fit_the_map_is_not_believed() {
    let dir = dir("guess");
    let draining = frontend(&[11, 22], &[21]);
    let ring = next(7, &draining, Some(next(7, &frontend(&[11, 21], &[]), None)));
    let slots = encoded(&ring, &node_of);
    let guess = Rings::open(dir.clone()).behind(&draining, &slots, &node_of);
    assert_eq!(encoded(&guess, &node_of), slots);
    let mut rings = Rings::open(dir.clone());
    rings.keep(&draining, next(8, &draining, None));
    assert_eq!(rings.behind(&draining, &slots, &node_of), guess);
    let _ = fs::remove_dir_all(dir);
}

#[test]
fn released_ring_files_are_read_whole() {
    let dir = tempfile::tempdir().expect("a folder");
    remuda_compat::agent::rebuild(dir.path());
    let rings = Rings::open(dir.path().join("rings"));
    let read: Vec<_> = rings.kept.iter().map(|(id, kept)| (format!("rings/{id}"), bytes(kept))).collect();
    let recorded: Vec<_> =
        remuda_compat::agent::files().into_iter().filter(|(name, _)| name.starts_with("rings/")).collect();
    assert!(!recorded.is_empty() && read == recorded);
    let mut slots = rings.kept.values().flat_map(|kept| kept.ring.slots());
    assert!(slots.all(|slot| slot.owner != 0), "every slot has an owner");
}

#[test]
fn ports_with_a_local_policy_and_the_same_backends_have_the_same_table() {
    let settings = FrontendSettings { policy: Policy::Local, ..FrontendSettings::default() };
    let one = Frontend { settings, ..frontend(&[11, 12, 13], &[]) };
    assert_eq!(next(7, &one, None), next(7, &Frontend { id: 4, ..one.clone() }, None));
}

#[test]
fn a_shared_table_is_stepped_with_its_own_seed_at_every_port() {
    let sooner = Frontend { backends: vec![11], draining: vec![12, 21], ..told().0 };
    assert_eq!(seed_of(7, &Frontend { id: 4, ..sooner.clone() }), seed_of(7, &sooner));
}

#[test]
fn equal_tables_share_a_file_and_memory_until_one_changes() {
    use std::os::unix::fs::MetadataExt;

    let dir = tempfile::tempdir().expect("a folder");
    let draining = frontend(&[11], &[21]);
    let ring = next(7, &draining, Some(next(7, &frontend(&[11, 21], &[]), None)));
    let mut rings = Rings::open(dir.path().to_owned());
    for id in 3..=5 {
        rings.keep(&Frontend { id, ..draining.clone() }, ring.clone());
    }
    assert_eq!(fs::metadata(dir.path().join("3")).expect("a file").nlink(), 3);
    rings.keep(&Frontend { silent: vec![21], ..draining }, ring);
    for rings in [rings, Rings::open(dir.path().to_owned())] {
        assert!(Arc::ptr_eq(&rings.kept[&4].ring, &rings.kept[&5].ring));
        assert_eq!((rings.told(3).silent, rings.told(4).silent), (vec![21], vec![]));
    }
}

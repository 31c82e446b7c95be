//! Fingerprints, which tell whether a pinned program is the one that this agent would load.
//!
//! A fingerprint is a digest of the object, the read-only globals, the program's name, and the name and id of each map
//! that the program uses. It is stored in a map that is bound to the program, so it cannot be lost or outlive the program.
//! The program also keeps its maps alive, so no other map can get one of their ids.

use std::collections::BTreeMap;
use std::io;

use aya::maps::{Array, Map, MapData};
use aya::programs::ProgramInfo;
use sha2::{Digest, Sha256};

use crate::bpf;

const MAP_NAME: &str = "FINGERPRINT";

type Fingerprint = [u8; 32];

/// The kernel's id of each map, by its name in the object.
pub(super) type MapIds = BTreeMap<String, u32>;

/// The digest of the inputs that all programs share.
pub(super) struct Build(Sha256);

impl Build {
    pub(super) fn new(object: &[u8], globals: &[(&str, u32)]) -> Build {
        // Another release may relocate or load the same object differently.
        let header = format!("{} {globals:?} {}\n", env!("CARGO_PKG_VERSION"), object.len());
        Build(Sha256::new().chain_update(header).chain_update(object))
    }

    /// Binds the fingerprint to a program that was just loaded with `maps`.
    pub(super) fn bind(&self, name: &str, program: &ProgramInfo, maps: &MapIds) -> io::Result<()> {
        let used = program.map_ids().map_err(io::Error::other)?.ok_or(io::ErrorKind::Unsupported)?;
        let map = bpf::create_map(MAP_NAME, bpf::BPF_MAP_TYPE_ARRAY, (4, size_of::<Fingerprint>() as u32), 1, 0)?;
        bpf::update(&map, &0_u32, &self.fingerprint(name, &used, maps))?;
        bpf::bind_map(program.fd().map_err(io::Error::other)?, &map)
    }

    /// Whether loading program `name` with `maps` would give the same program. False if that cannot be determined.
    pub(super) fn matches(&self, name: &str, program: &ProgramInfo, maps: &MapIds) -> bool {
        let Ok(Some(used)) = program.map_ids() else { return false };
        // The kernel appends a bound map to those that the instructions use.
        used.last().and_then(|id| read(*id)) == Some(self.fingerprint(name, &used, maps))
    }

    /// A map that was replaced since the program was loaded drops out of the list, which changes the digest.
    fn fingerprint(&self, name: &str, used: &[u32], maps: &MapIds) -> Fingerprint {
        let shared: Vec<(&String, &u32)> = maps.iter().filter(|(_, id)| used.contains(id)).collect();
        self.0.clone().chain_update(format!("{name} {shared:?}")).finalize().into()
    }
}

fn read(map_id: u32) -> Option<Fingerprint> {
    let map = MapData::from_id(map_id).ok()?;
    if map.info().ok()?.name() != MAP_NAME.as_bytes() {
        return None;
    }
    Array::<MapData, Fingerprint>::try_from(Map::Array(map)).ok()?.get(&0, 0).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a program that uses maps 1 and 2 and has read-only data in map 9.
    fn fingerprint(object: &[u8], log: u32, name: &str, ids: [u32; 3]) -> Fingerprint {
        let maps: MapIds = ["A", "B", "C"].map(String::from).into_iter().zip(ids).collect();
        Build::new(object, &[("LOG", log)]).fingerprint(name, &[1, 2, 9], &maps)
    }

    #[test]
    fn a_fingerprint_depends_on_the_object_the_globals_the_name_and_the_used_maps() {
        let original = fingerprint(b"object", 0, "endpoint", [1, 2, 3]);
        assert_eq!(fingerprint(b"object", 0, "endpoint", [1, 2, 4]), original, "an unused map was replaced");
        assert_ne!(fingerprint(b"object", 0, "endpoint", [1, 4, 3]), original, "a used map was replaced");
        assert_ne!(fingerprint(b"object", 0, "endpoint", [2, 1, 3]), original, "two maps were swapped");
        assert_ne!(fingerprint(b"object", 0, "refuse", [1, 2, 3]), original);
        assert_ne!(fingerprint(b"object", 1, "endpoint", [1, 2, 3]), original);
        assert_ne!(fingerprint(b"Object", 0, "endpoint", [1, 2, 3]), original);
    }
}

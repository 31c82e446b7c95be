//! Counts what a fleet could leak.

use std::fs;

use anyhow::Result;
use remuda_lab::Lab;
use remuda_lab::memory::Memory;
use remuda_tests::pins;

use super::faults::{containers, processes};
use super::history::Resources;
use super::schedule::HOSTS;
use super::site::server_on;

/// Protects the directory of a host's volume copies. It exists from the first copy until the host leaves.
const STORE_KEEPER: &str = "/remuda-keep-remuda-copies";

pub fn count(lab: &Lab) -> Result<Resources> {
    let mut resources = Resources::default();
    for host in HOSTS {
        let mut objects = pins::entries(lab, host)?;
        let listed = lab.engine(host)?.containers()?;
        objects.insert("containers".into(), listed.iter().filter(|one| one["Names"][0] != STORE_KEEPER).count());
        objects.insert("interfaces".into(), lab.output(host, &["ip", "-oneline", "link"])?.lines().count());
        // These may be unknown to Docker. Shims are not counted: Docker leaves an empty one if it is killed during a start.
        objects.insert("container processes".into(), containers(lab, host)?.len());
        for program in ["etcd", "wireguard-go"] {
            objects.insert(program.into(), processes(lab, host, |one| one.ends_with(program))?.len());
        }
        resources.objects.extend(objects.into_iter().map(|(name, count)| (format!("{host} {name}"), count as u64)));
        for (role, pid) in [("agent", lab.pid(host)?), ("server", lab.pid(&server_on(host))?)] {
            let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.count();
            resources.descriptors.insert(format!("{host} {role}"), descriptors as u64);
            resources.memory_bytes.insert(format!("{host} {role}"), Memory::of(pid)?.private_bytes);
        }
    }
    Ok(resources)
}

//! The volumes of one host. It creates and hands them over as the agent's Docker runtime does.

use std::collections::BTreeSet;

use remuda_api::assignment::Container;
use remuda_api::engine::Mount;
use remuda_api::link::{AnonymousVolume, DataSource, HostVolume, KeptVolumes};
use remuda_api::names::replica_name;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    pub named: Vec<HostVolume>,
    /// Without the retired ones.
    pub anonymous: Vec<AnonymousVolume>,
    /// Anonymous volumes that a replacement did not get, because its predecessor was still running.
    pub displaced: Vec<AnonymousVolume>,
    /// The bind sources that containers have created and written to.
    pub binds: BTreeSet<String>,
    created: u32,
}

/// A volume that a container writes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    Local(String),
    /// Every host reaches the same data under this name.
    Network(String),
    Anonymous(String),
}

impl Disk {
    /// Creates the volumes that a new container lacks. `running` names the host's running containers.
    pub fn mount(&mut self, node_id: u32, container: &Container, running: &[String]) -> Vec<Data> {
        let all = container.engine.iter().flat_map(|engine| &engine.mounts);
        self.binds.extend(all.clone().filter(|mount| DataSource::is_tracked(mount)).map(|mount| mount.source.clone()));
        let mounts = all.filter(|mount| mount.kind == "volume");
        let one = |mount: &Mount| match () {
            () if mount.is_anonymous() => Data::Anonymous(self.inherit(node_id, container, mount, running)),
            () if !mount.driver.is_empty() => Data::Network(mount.source.clone()),
            () => {
                if self.named.iter().all(|volume| volume.name != mount.source) {
                    let id = self.next_id(node_id);
                    self.named.push(HostVolume { name: mount.source.clone(), id, creator_node_id: node_id });
                }
                Data::Local(mount.source.clone())
            }
        };
        mounts.map(one).collect()
    }

    fn inherit(&mut self, node_id: u32, container: &Container, mount: &Mount, running: &[String]) -> String {
        let replica = replica_name(&container.name).to_owned();
        if let Some(at) = self.anonymous.iter().position(|volume| volume.replica == replica) {
            if !running.iter().any(|other| *other != container.name && replica_name(other) == replica) {
                return self.anonymous[at].name.clone();
            }
            self.displaced.push(self.anonymous.remove(at));
        }
        let (name, target) = (self.next_id(node_id), mount.target.clone());
        self.anonymous.push(AnonymousVolume { name: name.clone(), replica, target, is_unused: false });
        name
    }

    fn next_id(&mut self, node_id: u32) -> String {
        self.created += 1;
        format!("v{node_id}-{}.", self.created)
    }

    /// Every source has data, and no other host shares it.
    pub fn data_sources(&self, host: &str) -> Vec<DataSource> {
        let names = self.binds.iter().chain(self.anonymous.iter().map(|volume| &volume.name));
        names.map(|name| DataSource::new(name, host, true)).collect()
    }

    pub fn retire(&mut self, kept: &KeptVolumes) {
        self.anonymous.retain(|volume| !kept.retired.contains(&volume.name));
    }
}

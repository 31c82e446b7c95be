//! The least that the kernel charges for two things that Remuda needs: tc programs on an uplink, and a VXLAN header.

use anyhow::{Context, Result};
use aya::Ebpf;
use aya::programs::TcAttachType;
use remuda_lab::netns;

use crate::bench::object::{classifier, with_classifier};

/// The addresses inside the tunnel of [`tunnel`].
pub const TUNNEL_IPS: [&str; 2] = ["10.99.6.1", "10.99.6.2"];

/// Attaches a program that does nothing to both directions of each host's uplink, until the object is dropped.
pub fn hooks(hosts: [&str; 2]) -> Result<Ebpf> {
    let mut object = with_classifier("unanswered")?;
    let program = classifier(&mut object, "unanswered")?;
    for host in hosts {
        for direction in [TcAttachType::Ingress, TcAttachType::Egress] {
            netns::inside(host, || program.attach("eth0", direction))?.context("attaching the empty tc program")?;
        }
    }
    Ok(object)
}

/// Joins two hosts with the kernel's VXLAN device. Their own processes use it, so there is no bridge, veth or container.
pub fn tunnel(hosts: [&str; 2], underlay_ips: [&str; 2]) -> Result<()> {
    for (nth, host) in hosts.into_iter().enumerate() {
        let (local, remote) = (underlay_ips[nth], underlay_ips[1 - nth]);
        for line in [
            format!("ip link add vxlan0 up type vxlan id 99 dstport 8472 local {local} remote {remote} dev eth0"),
            format!("ip address add {}/24 dev vxlan0", TUNNEL_IPS[nth]),
        ] {
            netns::output(host, &line.split(' ').collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

//! The least that any answer costs a client: a tc program at the other end of the peers' cable sends the query back, and looks
//! nothing up. What it does not reach beside Unbound, no server does on this machine.

use anyhow::{Context, Result};
use aya::Ebpf;
use aya::programs::TcAttachType;
use remuda_lab::netns;

use super::peers::{CABLE, SERVERS_IP};
use super::{FLOOR, Server};
use crate::bench::object::{classifier, with_classifier};

/// As `ebpf/src/bin/bench.rs` has it.
const PORT: u16 = 5304;

/// It answers until the object is dropped. `pid`: of a process that does nothing meanwhile.
pub fn start(outside: &str, container: &str, pid: u32) -> Result<(Ebpf, Server)> {
    let mut object = with_classifier("turn_around")?;
    let program = classifier(&mut object, "turn_around")?;
    netns::inside(outside, || program.attach(CABLE, TcAttachType::Ingress))?.context("attaching turn_around")?;
    let address = format!("{SERVERS_IP}:{PORT}").parse().context("the address of the tc echo program")?;
    Ok((object, Server { name: FLOOR, address, client: container.to_owned(), has_option: false, pid }))
}

//! The CPU time per dropped packet, in XDP, in tc and with an nftables set.
//!
//! Each has a veth pair whose far end returns every frame by XDP. The near end then receives it as a driver does: without a
//! socket buffer, which the kernel builds only if XDP passes the frame. All of this runs on the sender's CPU.

use std::io::Write;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use aya::programs::{SchedClassifier, TcAttachType, Xdp, XdpMode};
use aya_obj::programs::XdpAttachType;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use remuda_abi::names::{PIN_PROGS, program};
use remuda_lab::{Host, Lab, netns};

use super::{PEER, PORT, ROUNDS, dropped, nftables};
use crate::bench::report::{Report, median};
use crate::bench::xdp_pass::{XDP_DROP, XDP_PASS, XDP_TX, attach_returning};

/// A turn sends so many packets, from each of so many blocked addresses in rotation.
const PACKETS: usize = 5_000;
const SOURCES: usize = 1_000;
const TURNS: usize = 21;
const MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
/// The near ends. The first drops every frame at once, and its time is subtracted from the others.
const LINKS: [&str; 4] = ["base", "xdp", "tc", "nft"];
const NAMES: [&str; 3] =
    ["dropped packet, remuda in XDP", "dropped packet, remuda in tc", "dropped packet, nftables set"];

pub(super) fn measure(lab: &Lab, report: &mut Report, blocked: &[Ipv4Addr]) -> Result<()> {
    // A timer's packet would move the reception to another CPU, where it can fall behind.
    netns::inside(PEER, || std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1"))??;
    let mac = MAC.map(|byte| format!("{byte:02x}")).join(":");
    for link in LINKS {
        let far = format!("{link}-far");
        netns::ip(&[
            "-n", PEER, "link", "add", "name", link, "address", &mac, "up", "type", "veth", "peer", "name", &far,
        ])?;
        netns::ip(&["-n", PEER, "link", "set", "dev", &far, "up"])?;
        // Reading a link completes its change of state.
        netns::output(PEER, &["ip", "link", "show", "dev", link])?;
    }
    let elements = blocked.iter().map(ToString::to_string).collect::<Vec<_>>().join(",\n");
    let set = format!("set blocked {{ type ipv4_addr; flags interval; elements = {{ {elements} }}; }}");
    let chain = "type filter hook ingress device nft priority 0; ip saddr @blocked counter drop;";
    nftables(lab, &format!("table netdev bench {{\n{set}\nchain ingress {{ {chain} }}\n}}"))?;

    let host = lab.host("h1")?;
    let (to, before) = (host.underlay_ip.parse()?, dropped(host)?);
    let frames: Vec<_> = blocked.iter().step_by(blocked.len() / SOURCES).map(|from| syn(*from, to)).collect();
    netns::inside(PEER, || run(host, report, &frames))??;

    let sent = (ROUNDS * TURNS * PACKETS) as u64;
    let (ours, rules) = (dropped(host)? - before, ["nft", "list", "chain", "netdev", "bench", "ingress"]);
    ensure!(ours == 2 * sent, "Remuda dropped {ours} of {} packets as blocked", 2 * sent);
    let counted = netns::output(PEER, &rules)?;
    ensure!(counted.contains(&format!("packets {sent} ")), "nftables did not drop {sent} packets: {counted}");
    report.ratio("dropped packet: remuda in XDP / nftables", NAMES[0], NAMES[2]);
    report.ratio("dropped packet: remuda in tc / nftables", NAMES[1], NAMES[2]);
    Ok(())
}

fn run(host: &Host, report: &mut Report, frames: &[Vec<u8>]) -> Result<()> {
    crate::bench::lb::pin_to_one_cpu()?;
    let pin = |name| host.bpf_dir.join(PIN_PROGS).join(name);
    let mut in_xdp = Xdp::from_pin(pin(program::UPLINK_XDP), XdpAttachType::Interface)?;
    in_xdp.attach("xdp", XdpMode::Driver)?;
    let mut in_tc = SchedClassifier::from_pin(pin(program::UPLINK_INGRESS))?;
    in_tc.attach("tc", TcAttachType::Ingress)?;
    let near = [("base", XDP_DROP), ("tc", XDP_PASS), ("nft", XDP_PASS)].map(|(link, code)| (link.to_owned(), code));
    let all = near.into_iter().chain(LINKS.map(|link| (format!("{link}-far"), XDP_TX)));
    let _attached =
        all.map(|(link, code)| attach_returning(if_nametoindex(link.as_str())?, code)).collect::<Result<Vec<_>>>()?;

    let mut senders = LINKS.into_iter().map(sender).collect::<Result<Vec<_>>>()?;
    for _ in 0..ROUNDS {
        let mut turns = [const { Vec::new() }; LINKS.len()];
        for _ in 0..TURNS {
            for ((sender, times), link) in senders.iter_mut().zip(&mut turns).zip(LINKS) {
                let began = Instant::now();
                let sent = frames.iter().cycle().take(PACKETS).try_for_each(|frame| sender.write_all(frame));
                sent.with_context(|| format!("sending through {link}"))?;
                times.push(began.elapsed().as_nanos() as f64 / PACKETS as f64);
            }
        }
        let [base_ns, others_ns @ ..] = turns.map(|times| median(&times));
        report.sample("dropped packet, calibration", "ns", base_ns);
        NAMES.into_iter().zip(others_ns).for_each(|(name, ns)| report.sample(name, "ns", ns - base_ns));
    }
    Ok(())
}

/// A packet socket that sends through `link`, and receives nothing.
fn sender(link: &str) -> Result<std::fs::File> {
    let fd = socket(AddressFamily::Packet, SockType::Raw, SockFlag::empty(), None)?;
    // SAFETY: all zeros are a valid address.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    (address.sll_family, address.sll_ifindex) = (libc::AF_PACKET as u16, if_nametoindex(link)? as i32);
    // SAFETY: the address has the size that is passed.
    nix::errno::Errno::result(unsafe {
        libc::bind(fd.as_raw_fd(), (&raw const address).cast(), size_of_val(&address) as u32)
    })?;
    Ok(fd.into())
}

/// It is dropped before a checksum is verified.
fn syn(from: Ipv4Addr, to: Ipv4Addr) -> Vec<u8> {
    let ip = [0x08, 0x00, 0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, 6, 0, 0];
    let tcp = [0, 0, 0, 1, 0, 0, 0, 0, 0x50, 0x02, 0xff, 0xff, 0, 0, 0, 0];
    [&MAC[..], &[2; 6], &ip, &from.octets(), &to.octets(), &[0x9c, 0x40], &PORT.to_be_bytes(), &tcp].concat()
}

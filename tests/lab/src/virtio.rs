//! A network card as a KVM guest has it: two tap devices that exchange packets with their virtio headers.
//!
//! A veth passes a packet's offload state on unchecked. Here the kernel writes and validates it with the same functions
//! as for a real guest, so a packet with a wrong state is rejected.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread::JoinHandle;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, poll};

use crate::netns;

/// linux/if_tun.h: checksums and TCP segmentation; UDP segmentation (Linux 6.2); tunnel segmentation (Linux 6.17).
const OFFLOADS: [libc::c_ulong; 3] = [0x007, 0x067, 0x1e7];
/// `struct virtio_net_hdr_v1_hash_tunnel`. Older kernels leave the end of it unused.
const HEADER_BYTES: libc::c_int = 24;
/// The bits of the header's second byte that mark a UDP tunnel in IPv4 or IPv6.
const GSO_UDP_TUNNEL: u8 = 0x60;
const PACKET_MAX_BYTES: usize = 70_000;
/// How often the relay checks whether the card was dropped.
const TICK_MS: u16 = 50;

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    is_faulty: AtomicBool,
    rejected: AtomicUsize,
    merged: AtomicUsize,
}

/// Both devices disappear when this is dropped.
pub struct Card {
    shared: Arc<Shared>,
    relay: Option<JoinHandle<()>>,
}

impl Card {
    /// Creates the two devices, each given by its namespace and name, with every offload that the kernel has.
    pub fn new(ends: [(&str, &str); 2]) -> Result<Card> {
        let [a, b] = ends.map(|(namespace, name)| {
            netns::inside(namespace, || tap(name))?
                .with_context(|| format!("creating tap device {name} in {namespace}"))
        });
        let (taps, shared) = ([a?, b?], Arc::new(Shared::default()));
        let state = shared.clone();
        Ok(Card { shared, relay: Some(std::thread::spawn(move || relay(&taps, &state))) })
    }

    /// The number of packets whose header the receiving side has rejected.
    pub fn rejected(&self) -> usize {
        self.shared.rejected.load(Relaxed)
    }

    /// The number of packets that were passed on for the other side to segment.
    pub fn merged(&self) -> usize {
        self.shared.merged.load(Relaxed)
    }

    /// A faulty card offers to segment tunnel packets, but loses them.
    pub fn set_faulty(&self, is_faulty: bool) {
        self.shared.is_faulty.store(is_faulty, Relaxed);
    }
}

impl Drop for Card {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Relaxed);
        let _ = self.relay.take().map(JoinHandle::join);
    }
}

fn tap(name: &str) -> io::Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: all zero is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (place, byte) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()) {
        *place = byte as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as libc::c_short;
    // SAFETY: each argument has the type that its command expects, and lives across the call.
    unsafe {
        Errno::result(libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request))?;
        Errno::result(libc::ioctl(file.as_raw_fd(), libc::TUNSETVNETHDRSZ, &HEADER_BYTES))?;
        let is_set = OFFLOADS.iter().rev().any(|flags| libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD, *flags) == 0);
        if is_set { Ok(file) } else { Err(io::Error::last_os_error()) }
    }
}

fn relay(taps: &[File; 2], shared: &Shared) {
    let mut packet = vec![0; PACKET_MAX_BYTES];
    while !shared.is_over.load(Relaxed) {
        let mut ready = taps.each_ref().map(|tap| PollFd::new(tap.as_fd(), PollFlags::POLLIN));
        let _ = poll(&mut ready, TICK_MS);
        for (from, _) in ready.iter().enumerate().filter(|(_, tap)| tap.any() == Some(true)) {
            // Reading fails once a device is deleted with its namespace.
            let Ok(len) = (&taps[from]).read(&mut packet) else { return };
            let gso_type = packet[1];
            if gso_type & GSO_UDP_TUNNEL != 0 && shared.is_faulty.load(Relaxed) {
                continue;
            }
            match (&taps[1 - from]).write_all(&packet[..len]) {
                Ok(()) => shared.merged.fetch_add(usize::from(gso_type != 0), Relaxed),
                Err(error) => {
                    shared.rejected.fetch_add(usize::from(error.raw_os_error() == Some(libc::EINVAL)), Relaxed)
                }
            };
        }
    }
}

//! Searches the packets that pass a router or a switch for a marker.

use std::net::{IpAddr, UdpSocket};
use std::os::fd::{FromRawFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, ensure};
use remuda_lab::{netns, wait_until};

/// What all test traffic consists of.
pub const MARKER: &[u8; 16] = b"<remuda-marker/>";

#[derive(Default)]
struct Counts {
    frames: AtomicUsize,
    marked: AtomicUsize,
}

/// Counts the IP frames between hosts until it is dropped.
pub struct Capture(Arc<Counts>);

impl Capture {
    /// `clients` are outside the fleet, so their own packets are always in clear text.
    pub fn start(router: &str, clients: &[IpAddr]) -> Result<Capture> {
        let protocol = i32::from((libc::ETH_P_ALL as u16).to_be());
        // SAFETY: takes no pointers.
        let fd = netns::inside(router, || unsafe {
            libc::socket(libc::AF_PACKET, libc::SOCK_RAW | libc::SOCK_CLOEXEC, protocol)
        })?;
        ensure!(fd >= 0, "cannot open a packet socket");
        let bytes: libc::c_int = 64 << 20;
        // SAFETY: the descriptor is new and ours, and the pointer is to a local of the given size.
        let socket = UdpSocket::from(unsafe {
            libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, (&raw const bytes).cast(), 4);
            OwnedFd::from_raw_fd(fd)
        });
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let capture = Capture(Arc::default());
        let (counts, clients) = (Arc::downgrade(&capture.0), clients.to_vec());
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 17];
            while let Some(counts) = counts.upgrade() {
                let frame = socket.recv(&mut buffer).map_or(&[][..], |len| &buffer[..len]);
                if addresses(frame).is_none_or(|ends| ends.iter().any(|end| clients.contains(end))) {
                    continue;
                }
                let is_marked = (0..frame.len()).any(|at| frame[at] == MARKER[0] && frame[at..].starts_with(MARKER));
                counts.marked.fetch_add(is_marked.into(), Relaxed);
                counts.frames.fetch_add(1, Relaxed);
            }
        });
        Ok(capture)
    }

    /// The number of frames with the marker, once 500 more frames have passed. They must pass within `limit`.
    pub fn marked(&self, limit: Duration) -> Result<usize> {
        let enough = self.0.frames.load(Relaxed) + 500;
        wait_until("traffic passes the router", limit, || self.0.frames.load(Relaxed) >= enough)?;
        Ok(self.0.marked.load(Relaxed))
    }
}

/// The source and the destination of an Ethernet frame with an IP packet.
fn addresses(frame: &[u8]) -> Option<[IpAddr; 2]> {
    fn at<const LEN: usize>(frame: &[u8], offset: usize) -> Option<[u8; LEN]> {
        frame.get(offset..)?.first_chunk().copied()
    }
    match at(frame, 12)? {
        [8, 0] => Some([at::<4>(frame, 26)?.into(), at::<4>(frame, 30)?.into()]),
        [0x86, 0xdd] => Some([at::<16>(frame, 22)?.into(), at::<16>(frame, 38)?.into()]),
        _ => None,
    }
}

//! Datagrams that probe for gaps in enforcement, and the kernel counters that show whether one arrived.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use remuda_lab::netns;

/// Sends a datagram to a closed port of each address every two milliseconds, until it is dropped.
pub struct Spray {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Spray {
    pub fn start(namespace: &str, addresses: Vec<Ipv4Addr>) -> Spray {
        let socket = netns::inside(namespace, || UdpSocket::bind("0.0.0.0:0")).unwrap().unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let flag = is_over.clone();
        let thread = thread::spawn(move || {
            while !flag.load(Relaxed) {
                // Some addresses do not exist yet. A container that may be reached shows that the datagrams leave.
                addresses.iter().for_each(|address| drop(socket.send_to(b"probe", (*address, 4_000))));
                thread::sleep(Duration::from_millis(2));
            }
        });
        Spray { is_over, thread: Some(thread) }
    }
}

impl Drop for Spray {
    fn drop(&mut self) {
        self.is_over.store(true, Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

/// A counter in `/proc/net/snmp`. It starts with the namespace, and so before the container's first process.
pub fn counter(namespace: &str, protocol: &str, name: &str) -> u64 {
    let text = netns::inside(namespace, || std::fs::read_to_string("/proc/thread-self/net/snmp")).unwrap().unwrap();
    let mut lines = text.lines().filter_map(|line| line.strip_prefix(protocol)?.strip_prefix(": "));
    let (names, values) = (lines.next().unwrap().split(' '), lines.next().unwrap().split(' '));
    names.zip(values).find(|(other, _)| *other == name).unwrap().1.parse().unwrap()
}

/// The datagrams for closed ports that have reached a namespace.
pub fn arrived(namespace: &str) -> u64 {
    counter(namespace, "Udp", "NoPorts")
}

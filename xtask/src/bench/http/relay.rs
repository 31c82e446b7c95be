//! The least that any proxy must do: one read and one write in each direction, and the TLS record layer.
//!
//! It parses nothing, sets no headers and has one backend connection per client. Its rate is the limit for the others.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustls::{ServerConfig, ServerConnection};

/// How soon the relay notices that it should stop.
const WAIT_MS: i32 = 200;
const EVENTS_MAX: usize = 256;

/// The sockets block. They are read only when ready, and small messages always fit into their buffers.
struct Pair {
    client: TcpStream,
    backend: TcpStream,
    tls: Option<ServerConnection>,
}

struct Epoll(OwnedFd);

/// Serves until `stop` is set. The second listener speaks TLS.
pub fn run(
    listeners: &[TcpListener; 2],
    tls: &Arc<ServerConfig>,
    backend_port: u16,
    stop: &AtomicBool,
) -> io::Result<()> {
    let (epoll, mut pairs, mut buffer) = (Epoll::new()?, HashMap::<RawFd, Pair>::new(), vec![0; 16 << 10]);
    listeners.iter().try_for_each(|listener| epoll.add(listener.as_raw_fd(), listener.as_raw_fd(), false))?;
    let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX];
    while !stop.load(Relaxed) {
        let mut accepting = Vec::new();
        for event in epoll.wait(&mut events) {
            let (key, is_backend) = ((event.u64 >> 1) as RawFd, event.u64 & 1 == 1);
            match pairs.get_mut(&key).map(|pair| pair.pass_on(is_backend, &mut buffer)) {
                Some(Ok(1..)) => {}
                Some(_) => drop(pairs.remove(&key)),
                None => accepting.extend(listeners.iter().position(|listener| listener.as_raw_fd() == key)),
            }
        }
        // Last, so that no event of a closed pair is taken for one of a new pair with the same descriptor.
        for index in accepting {
            let (client, backend) = (listeners[index].accept()?.0, TcpStream::connect(("127.0.0.1", backend_port))?);
            let key = client.as_raw_fd();
            for (socket, is_backend) in [(&client, false), (&backend, true)] {
                socket.set_nodelay(true)?;
                epoll.add(socket.as_raw_fd(), key, is_backend)?;
            }
            let tls = (index == 1).then(|| ServerConnection::new(tls.clone())).transpose().map_err(io::Error::other)?;
            pairs.insert(key, Pair { client, backend, tls });
        }
    }
    Ok(())
}

impl Pair {
    /// Returns the number of bytes read.
    fn pass_on(&mut self, is_backend: bool, buffer: &mut [u8]) -> io::Result<usize> {
        let Pair { client, backend, tls } = self;
        let Some(tls) = tls else {
            let (from, to) = if is_backend { (backend, client) } else { (client, backend) };
            let count = from.read(buffer)?;
            return to.write_all(&buffer[..count]).map(|()| count);
        };
        let count = if is_backend { backend.read(buffer)? } else { tls.read_tls(client)? };
        if is_backend {
            tls.writer().write_all(&buffer[..count])?;
        } else if tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read() > 0 {
            let plain = tls.reader().read(buffer)?;
            backend.write_all(&buffer[..plain])?;
        }
        while tls.wants_write() {
            tls.write_tls(client)?;
        }
        Ok(count)
    }
}

impl Epoll {
    fn new() -> io::Result<Epoll> {
        // SAFETY: The call takes no pointer.
        let descriptor = nix::errno::Errno::result(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })?;
        // SAFETY: The descriptor is new, so nothing else owns it.
        Ok(Epoll(unsafe { OwnedFd::from_raw_fd(descriptor) }))
    }

    fn add(&self, socket: RawFd, key: RawFd, is_backend: bool) -> io::Result<()> {
        let mut event =
            libc::epoll_event { events: libc::EPOLLIN as u32, u64: (key as u64) << 1 | u64::from(is_backend) };
        // SAFETY: The pointer refers to an initialised event.
        let result = unsafe { libc::epoll_ctl(self.0.as_raw_fd(), libc::EPOLL_CTL_ADD, socket, &raw mut event) };
        Ok(nix::errno::Errno::result(result).map(drop)?)
    }

    fn wait<'a>(&self, events: &'a mut [libc::epoll_event; EVENTS_MAX]) -> &'a [libc::epoll_event] {
        // SAFETY: The array has room for that many events.
        let count = unsafe { libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), EVENTS_MAX as i32, WAIT_MS) };
        &events[..usize::try_from(count).unwrap_or(0)]
    }
}

//! Datagrams by the batch: one system call takes what has come, another one sends what is to go.

use std::io::{IoSlice, IoSliceMut};
use std::net::{SocketAddr, SocketAddrV4, SocketAddrV6, UdpSocket};
use std::ops::Range;
use std::os::fd::AsRawFd;

use nix::sys::socket::{ControlMessage, MsgFlags, MultiHeaders, SockaddrStorage, recvmmsg};
use rustix::net::{MMsgHdr, SendAncillaryBuffer, SendFlags, SocketAddrAny, sendmmsg};

/// Datagrams of one system call. Each one's share of its cost is small by then; more would only make the first client
/// wait for the last one's answer.
pub(crate) const BATCH: usize = 16;
/// A name of 255 bytes, options and room to spare; longer datagrams are cut and then malformed.
const QUERY_BYTES_MAX: usize = 4096;
/// Answers of one length for one socket go through the kernel's stack as one from so many on (`UDP_SEGMENT`, udp(7)): the stack
/// is three quarters of what a query costs. Proxies and forwarders ask like that; a stub resolver's A and AAAA never do.
const TRAIN_MIN: usize = 4;

/// What has come.
pub(crate) struct Queries {
    headers: MultiHeaders<SockaddrStorage>,
    buffers: Box<[[u8; QUERY_BYTES_MAX]; BATCH]>,
    /// Length in bytes and source of those in `buffers`.
    received: Vec<(usize, SocketAddr)>,
}

impl Queries {
    pub(crate) fn new() -> Queries {
        Queries {
            headers: MultiHeaders::preallocate(BATCH, None),
            buffers: Box::new([[0; QUERY_BYTES_MAX]; BATCH]),
            received: Vec::with_capacity(BATCH),
        }
    }

    /// Takes what is there, up to a batch; if `waits` and there is nothing, as soon as there is. The last ones are
    /// forgotten.
    pub(crate) fn receive(&mut self, socket: &UdpSocket, waits: bool) -> nix::Result<()> {
        self.received.clear();
        let mut places = self.buffers.each_mut().map(|buffer| [IoSliceMut::new(buffer)]);
        let flags = if waits { MsgFlags::MSG_WAITFORONE } else { MsgFlags::MSG_DONTWAIT };
        let messages = recvmmsg(socket.as_raw_fd(), &mut self.headers, &mut places, flags, None)?;
        self.received.extend(messages.map(|message| (message.bytes, source(message.address))));
        Ok(())
    }

    /// There may be more than these.
    pub(crate) fn is_full(&self) -> bool {
        self.received.len() == BATCH
    }

    /// Each with its source.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], SocketAddr)> {
        self.buffers.iter().zip(&self.received).map(|(buffer, (len_bytes, from))| (&buffer[..*len_bytes], *from))
    }
}

/// Only a socket that is shut down receives something from nobody; that is nobody who may ask.
fn source(address: Option<SockaddrStorage>) -> SocketAddr {
    const NOBODY: SocketAddr = SocketAddr::V4(SocketAddrV4::new(std::net::Ipv4Addr::UNSPECIFIED, 0));
    let Some(address) = address else { return NOBODY };
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddrV4::from(*v4).into());
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddrV6::from(*v6).into())).unwrap_or(NOBODY)
}

/// What is to go. Its memory is used again for the next batch.
pub(crate) struct Answers {
    answers: [(Vec<u8>, SocketAddr); BATCH],
    count: usize,
    train: MultiHeaders<SockaddrStorage>,
}

impl Answers {
    pub(crate) fn new() -> Answers {
        let train = MultiHeaders::preallocate(1, Some(nix::cmsg_space!(u16)));
        Answers { answers: std::array::from_fn(|_| (Vec::new(), source(None))), count: 0, train }
    }

    /// Adds what `write` writes, unless that is nothing. There is room for an answer to every query of a batch.
    pub(crate) fn add(&mut self, to: SocketAddr, write: impl FnOnce(&mut Vec<u8>)) {
        let Some((answer, address)) = self.answers.get_mut(self.count) else { return };
        answer.clear();
        write(answer);
        if !answer.is_empty() {
            *address = to;
            self.count += 1;
        }
    }

    /// Sends all; returns how many the socket did not take. Never waits: a client that does not take its answers loses
    /// them, and the others get theirs.
    pub(crate) fn send(&mut self, socket: &UdpSocket) -> usize {
        let count = std::mem::take(&mut self.count);
        let (mut sent, mut at, mut lost) = (0, 0, 0);
        while let Some((first, to)) = self.answers[..count].get(at) {
            let alike =
                self.answers[at..count].iter().take_while(|other| other.1 == *to && other.0.len() == first.len());
            let end = at + alike.count();
            if end - at >= TRAIN_MIN {
                lost += self.send_each(socket, sent..at);
                // Refused where one of them would need fragments, or the device cannot: then they go with the next.
                sent = if self.send_train(socket, at..end).is_ok() { end } else { at };
            }
            at = end;
        }
        lost + self.send_each(socket, sent..count)
    }

    /// All or none.
    fn send_train(&mut self, socket: &UdpSocket, which: Range<usize>) -> nix::Result<()> {
        let (first, to) = &self.answers[which.start];
        let (each_bytes, to) = (first.len() as u16, [Some(SockaddrStorage::from(*to))]);
        let parts = self.answers.each_ref().map(|(answer, _)| IoSlice::new(answer));
        let (train, how) = ([&parts[which]], [ControlMessage::UdpGsoSegments(&each_bytes)]);
        nix::sys::socket::sendmmsg(socket.as_raw_fd(), &mut self.train, &train, to, how, MsgFlags::MSG_DONTWAIT)?;
        Ok(())
    }

    /// Returns how many the socket did not take.
    fn send_each(&self, socket: &UdpSocket, which: Range<usize>) -> usize {
        let mut parts = (self.answers.each_ref())
            .map(|(answer, to)| ([IoSlice::new(answer)], SocketAddrAny::from(*to), SendAncillaryBuffer::default()));
        let mut messages = parts.each_mut().map(|(answer, to, nothing)| MMsgHdr::new_with_addr(to, answer, nothing));
        let (mut done, mut lost) = (which.start, 0);
        while done < which.end {
            // An error is the first one's alone.
            let sent = sendmmsg(socket, &mut messages[done..which.end], SendFlags::DONTWAIT).unwrap_or(0);
            lost += usize::from(sent == 0);
            done += sent.max(1);
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_answer_arrives_alone_and_in_order_whether_a_train_is_made_refused_or_not_tried() {
        let bind = || UdpSocket::bind("127.0.0.1:0").unwrap();
        let (server, clients, mut answers) = (bind(), [bind(), bind()], Answers::new());
        // Client and length. The long ones together are more than a datagram holds.
        let batch = [&[(0, 30)][..], &[(0, 40); 5], &[(1, 40)], &[(1, 17_000); 4], &[(0, 50); 4], &[(0, 20)]].concat();
        for (nth, (client, bytes)) in batch.iter().enumerate() {
            answers.add(clients[*client].local_addr().unwrap(), |answer| answer.resize(*bytes, nth as u8));
        }
        assert_eq!(answers.send(&server), 0);
        let mut buffer = vec![0; 1 << 16];
        for (nth, (client, bytes)) in batch.into_iter().enumerate() {
            clients[client].set_read_timeout(Some(std::time::Duration::from_secs(10))).unwrap();
            let len = clients[client].recv(&mut buffer).unwrap();
            assert!(buffer[..len] == vec![nth as u8; bytes], "answer {nth}: {len} bytes of {}", buffer[0]);
        }
        assert_eq!([1..6, 7..11].map(|which| answers.send_train(&server, which).is_ok()), [true, false]);
    }
}

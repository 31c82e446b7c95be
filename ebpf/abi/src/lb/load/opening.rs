//! Times the opening of a TCP connection: its first response, without knowing the protocol.
//!
//! The result is the longest silence that the server ended. With TLS or HTTP/2, handshakes, session tickets and settings
//! precede the response, so each longer silence corrects the result. Later exchanges are not timed: every backend gets the
//! same mix of new connections, but old ones, such as WebSockets, can all be on one.

use super::{WAIT_MAX_NS, epoch, level};
use crate::plain::plain;

/// How much of the server's first bytes [`Opening::follow`] needs.
pub const HEAD_BYTES: usize = 12;
/// The opening ends after this many segments or bytes from the server. The bytes fit into the initial congestion window,
/// so that a slow client causes no silence.
const SEGMENTS_MAX: u8 = 8;
const BYTES_MAX: u32 = 12_000;
/// A smaller segment that follows the server's own data is taken for a TLS alert or a ping.
const RESPONSE_MIN_BYTES: u32 = 64;
/// A client that closes its half sooner after its request is still waiting for the response.
const GIVE_UP_MIN_NS: u64 = 100_000_000;

/// The value of map OPENINGS.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Opening {
    /// 0 when the opening has ended.
    pub socket_cookie: u64,
    /// When either side last sent data, or the connection began.
    last_data_ns: u64,
    /// Its entry in map LOADS.
    pub key: u32,
    /// The [`epoch`] in which it began.
    pub epoch: u32,
    /// The level of the longest silence so far, or 0.
    level: u16,
    server_bytes: u16,
    server_segments: u8,
    /// 1 if the last data was the client's.
    is_waiting: u8,
    pad: u16,
}
plain!(Opening = 32 / 8);

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Segment {
    pub is_from_server: bool,
    pub payload_bytes: u32,
    /// The flags of the TCP header.
    pub flags: u8,
}

impl Segment {
    pub const FIN: u8 = 1;
    const RST: u8 = 4;

    #[inline(always)]
    pub const fn new(is_from_server: bool, payload_bytes: u32, flags: u8) -> Segment {
        Segment { is_from_server, payload_bytes, flags }
    }

    /// Whether it has no data and does not close the connection, so that it changes nothing.
    #[inline(always)]
    pub const fn is_acknowledgement(&self) -> bool {
        self.payload_bytes == 0 && self.flags & (Segment::FIN | Segment::RST) == 0
    }
}

/// What a segment adds to the backend's [`super::Load`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The connection's level before and after the segment. 0 means that it is not timed yet.
    pub old_level: u32,
    pub new_level: u32,
    pub has_failed: bool,
    pub has_ended: bool,
}

impl Opening {
    #[inline(always)]
    pub fn new(socket_cookie: u64, key: u32, now_ns: u64) -> Opening {
        Opening { socket_cookie, last_data_ns: now_ns, key, epoch: epoch(now_ns), ..Opening::default() }
    }

    /// `head` returns the first bytes of the payload, or zeros if there are fewer.
    #[inline(always)]
    pub fn follow(&mut self, segment: Segment, now_ns: u64, head: impl FnOnce() -> [u8; HEAD_BYTES]) -> Progress {
        let Segment { is_from_server, payload_bytes, flags } = segment;
        let (old_level, is_waiting) = (u32::from(self.level), self.is_waiting != 0);
        let is_closing = flags & (Segment::FIN | Segment::RST) != 0;
        let mut progress = Progress { old_level, new_level: old_level, has_failed: false, has_ended: is_closing };
        let silence_ns = now_ns.saturating_sub(self.last_data_ns);
        let is_timed = if payload_bytes == 0 {
            let is_unanswered = is_closing && self.server_segments == 0;
            progress.has_failed = is_from_server && is_unanswered && (is_waiting || flags & Segment::RST != 0);
            // A client can close its half and still wait.
            progress.has_ended &= is_from_server || !is_unanswered || !is_waiting || flags & Segment::RST != 0;
            // A client that gives up has waited at least this long.
            is_closing && is_waiting && (progress.has_ended || silence_ns >= GIVE_UP_MIN_NS)
        } else if is_from_server {
            let is_first = self.server_segments == 0;
            let bytes = u32::from(self.server_bytes).saturating_add(payload_bytes);
            (self.server_bytes, self.server_segments) = (bytes as u16, self.server_segments.wrapping_add(1));
            progress.has_ended |= bytes >= BYTES_MAX || self.server_segments >= SEGMENTS_MAX;
            if is_first && let [b'H', b'T', b'T', b'P', _, _, _, _, _, class, _, last] = head() {
                // The final response is still to come after an informational one, except 101.
                progress.has_ended |= class != b'1' || last == b'1';
                progress.has_failed = class == b'5';
            }
            is_first || is_waiting || payload_bytes >= RESPONSE_MIN_BYTES
        } else {
            false
        };
        if payload_bytes != 0 {
            (self.last_data_ns, self.is_waiting) = (now_ns, u8::from(!is_from_server));
        }
        // A late failure counts as no answer, or it would make a backend that hangs look like one that responds.
        progress.has_failed &= silence_ns <= WAIT_MAX_NS;
        if is_timed && silence_ns <= WAIT_MAX_NS {
            progress.new_level = level(silence_ns).max(old_level);
            self.level = progress.new_level as u16;
        }
        if progress.has_ended {
            self.socket_cookie = 0;
        }
        progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lb::load::wait_ns;

    const CLIENT: bool = false;
    const SERVER: bool = true;
    const TLS: &[u8; 12] = b"\x16\x03\x03_________";

    /// The time in milliseconds, whether it failed, and whether it ended. Each segment has its time, sender, size and flags.
    fn timed(head: &[u8; HEAD_BYTES], segments: &[(u64, bool, u32, u8)]) -> (Option<u64>, bool, bool) {
        let (mut opening, mut last) = (Opening::new(1, 7, 0), Progress::default());
        for &(at_ms, is_from_server, bytes, flags) in segments {
            if opening.socket_cookie != 0 {
                last = opening.follow(Segment::new(is_from_server, bytes, flags), at_ms * 1_000_000, || *head);
            }
        }
        let ms = (last.new_level != 0).then(|| wait_ns(last.new_level).div_ceil(1_000_000));
        (ms, last.has_failed, last.has_ended)
    }

    #[test]
    fn http_is_timed_from_the_end_of_a_slow_upload_to_the_start_of_the_response() {
        let upload = [(1, CLIENT, 90, 0), (2, SERVER, 0, 0), (900, CLIENT, 50, 0), (940, SERVER, 99, 0)];
        assert_eq!(timed(b"HTTP/1.1 200", &upload), (Some(40), false, true));
        assert_eq!(timed(b"HTTP/1.1 503", &upload), (Some(40), true, true));
        let pushes = [(1, CLIENT, 90, 0), (3, SERVER, 99, 0), (5000, SERVER, 500, 0)];
        assert_eq!(timed(b"HTTP/1.1 101", &pushes), (Some(2), false, true));
        let continued = [(1, CLIENT, 90, 0), (2, SERVER, 25, 0), (3, CLIENT, 900, 0), (83, SERVER, 99, 0)];
        assert_eq!(timed(b"HTTP/1.1 100", &continued).0, Some(80));
    }

    #[test]
    fn tls_tickets_and_the_alert_of_an_idle_timeout_are_no_response() {
        let handshake = [(1, CLIENT, 517, 0), (3, SERVER, 2400, 0), (4, CLIENT, 80, 0), (4, CLIENT, 120, 0)];
        let rest = [(5, SERVER, 255, 0), (5, SERVER, 255, 0), (105, SERVER, 140, 0), (5105, SERVER, 24, 0)];
        let mut all = [(5105, SERVER, 0, Segment::FIN); 9];
        all.iter_mut().zip(handshake.into_iter().chain(rest)).for_each(|(place, segment)| *place = segment);
        assert_eq!(timed(TLS, &all), (Some(100), false, true));
    }

    #[test]
    fn a_slow_reader_and_a_long_poll_are_not_slow_responses() {
        let download = [(1, CLIENT, 90, 0), (11, SERVER, 14_000, 0), (3000, SERVER, 14_000, 0)];
        assert_eq!(timed(TLS, &download), (Some(10), false, true));
        assert_eq!(timed(b"HTTP/1.1 200", &[(1, CLIENT, 90, 0), (30_000, SERVER, 99, 0)]), (None, false, true));
    }

    #[test]
    fn closing_without_a_response_is_a_failure_of_the_server_or_a_timeout_of_the_client() {
        assert_eq!(timed(TLS, &[(1, SERVER, 0, Segment::RST)]), (None, true, true));
        assert_eq!(timed(TLS, &[(1, CLIENT, 90, 0), (2, SERVER, 0, Segment::FIN)]), (Some(1), true, true));
        assert_eq!(timed(TLS, &[(1, CLIENT, 90, 0), (201, CLIENT, 0, Segment::RST)]), (Some(200), false, true));
        let half_closed = [(1, CLIENT, 90, 0), (2, CLIENT, 0, Segment::FIN), (51, SERVER, 99, Segment::FIN)];
        assert_eq!(timed(TLS, &half_closed), (Some(50), false, true));
        assert_eq!(timed(TLS, &[(5000, SERVER, 0, Segment::FIN)]), (None, false, true), "an unused connection");
    }

    #[test]
    fn a_backend_that_hangs_has_no_time_and_no_failure() {
        assert_eq!(timed(TLS, &[(1, CLIENT, 90, 0), (2, CLIENT, 0, Segment::FIN)]), (None, false, false));
        assert_eq!(timed(b"HTTP/1.1 504", &[(1, CLIENT, 90, 0), (30_000, SERVER, 99, 0)]), (None, false, true));
        assert_eq!(timed(TLS, &[(1, CLIENT, 90, 0), (3201, CLIENT, 0, Segment::FIN)]).0.map(|ms| ms / 500), Some(6));
    }
}

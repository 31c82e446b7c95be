//! The access and error log. Workers append to a bounded buffer, and one thread writes it out.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use remuda_throttle::Rate;
use serde::Serialize;

use crate::lock::lock;
use crate::metrics::{REASONS, Reason};

pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
/// About 100,000 records per second at the flush interval.
const BUFFER_MAX_BYTES: usize = 2 << 20;
/// For each reason, so that one kind of flood does not hide the others.
const ERRORS_PER_SECOND: u32 = 10;
/// Clients choose the length of paths and methods.
const TEXT_MAX_BYTES: usize = 1024;

pub(crate) struct Log {
    buffer: Mutex<Vec<u8>>,
    errors: [AtomicU64; REASONS.len()],
    error_rate: Rate,
    drops: AtomicU64,
}

/// One request or stream. The query is left out, because it often contains credentials.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Access {
    pub client: Option<IpAddr>,
    pub protocol: &'static str,
    pub method: String,
    pub host: String,
    pub path: String,
    pub status: u16,
    pub bytes: u64,
    pub duration_ms: f64,
    pub route: Option<String>,
    pub backend: Option<SocketAddr>,
    /// As an authentication server has named it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

#[derive(Serialize)]
struct Error<'a> {
    client: IpAddr,
    error: &'static str,
    detail: &'a str,
}

#[derive(Serialize)]
struct Line<'a, T> {
    time: String,
    #[serde(flatten)]
    record: &'a T,
}

pub(crate) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_MAX_BYTES)]
}

impl Default for Log {
    fn default() -> Log {
        let error_rate = Rate::new(ERRORS_PER_SECOND, Duration::from_secs(1) / ERRORS_PER_SECOND);
        Log { buffer: Mutex::default(), errors: Default::default(), error_rate, drops: AtomicU64::new(0) }
    }
}

impl Log {
    pub(crate) fn access(&self, record: &Access) {
        self.append(record);
    }

    /// Counts an error, and logs it unless there were too many of its kind.
    pub(crate) fn error(&self, reason: Reason, client: IpAddr, detail: &str) {
        self.errors[reason as usize].fetch_add(1, Relaxed);
        if self.error_rate.take(reason as u64, Instant::now(), Duration::ZERO).is_ok() {
            self.append(&Error { client, error: REASONS[reason as usize], detail: shortened(detail) });
        } else {
            self.drops.fetch_add(1, Relaxed);
        }
    }

    fn append(&self, record: &impl Serialize) {
        let time = format!("{:.3}", jiff::Timestamp::now());
        let line = serde_json::to_vec(&Line { time, record });
        let mut buffer = lock(&self.buffer);
        match line {
            Ok(line) if buffer.len() < BUFFER_MAX_BYTES => {
                buffer.extend_from_slice(&line);
                buffer.push(b'\n');
            }
            _ => _ = self.drops.fetch_add(1, Relaxed),
        }
    }

    pub(crate) fn flush(&self, output: &mut dyn Write) {
        let lines = std::mem::take(&mut *lock(&self.buffer));
        if !lines.is_empty() && output.write_all(&lines).and_then(|()| output.flush()).is_err() {
            self.drops.fetch_add(lines.iter().filter(|byte| **byte == b'\n').count() as u64, Relaxed);
        }
    }

    pub(crate) fn error_counts(&self) -> BTreeMap<String, u64> {
        REASONS.iter().zip(&self.errors).map(|(name, count)| ((*name).to_owned(), count.load(Relaxed))).collect()
    }

    pub(crate) fn drops(&self) -> u64 {
        self.drops.load(Relaxed)
    }
}

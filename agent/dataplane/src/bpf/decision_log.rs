//! The decision log (`remuda agent --bpf-log`): installs the logging programs and copies their records to the agent's log.

mod line;

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use aya::Ebpf;
use aya::maps::{MapData, ProgramArray};
use aya_log::EbpfLogger;
use nix::poll::{PollFd, PollFlags, poll};
use remuda_abi::names::{map, program};

use crate::error::{Attempt, KernelError};

/// The size of the ring buffer while the log is on: about 4,000 records. Records that do not fit are lost.
pub(super) const BUFFER_BYTES: u32 = 4 << 20;
/// Limits what a busy host writes to its journal.
const LINES_PER_SECOND_MAX: u32 = 1000;
/// How often an idle reader checks whether it should stop or report suppressed lines.
const WAKE_UP_MS: u16 = 500;

/// Stops the reader thread when it is dropped.
pub(super) struct DecisionLog(Arc<AtomicBool>);

impl DecisionLog {
    /// Installs the logging programs, which must be loaded, and starts the reader. Call it before the packet programs
    /// are attached.
    pub(super) fn start(ebpf: &mut Ebpf) -> Result<DecisionLog, KernelError> {
        install_programs(ebpf)?;
        let sink = Sink::default();
        let mut logger = EbpfLogger::init_with_logger(ebpf, sink.clone()).attempt(|| "open the eBPF log")?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let log = DecisionLog(is_stopped.clone());
        // Reading does not end while records keep arriving, so it must not run on the agent's async workers.
        let read = move || {
            // The pinned buffer may hold records from the time when no agent ran. They would get the wrong time.
            logger.flush();
            *sink.limit() = Some(RateLimit::new(Instant::now()));
            tracing::warn!(
                "--bpf-log is on: each dataplane decision is logged at level info, which slows down traffic"
            );
            while !is_stopped.load(Ordering::Relaxed) {
                // An interrupted call only causes an early check.
                let _ = poll(&mut [PollFd::new(logger.as_fd(), PollFlags::POLLIN)], WAKE_UP_MS);
                logger.flush();
                sink.limit().iter_mut().for_each(|limit| limit.advance(Instant::now()));
            }
        };
        std::thread::Builder::new().name("bpf-log".into()).spawn(read).attempt(|| "start the eBPF log reader")?;
        Ok(log)
    }
}

impl Drop for DecisionLog {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Releases the logging programs that a previous agent left in the pinned program arrays.
pub(super) fn unload_programs(ebpf: &mut Ebpf) -> Result<(), KernelError> {
    for name in [map::LOG_TC, map::LOG_XDP] {
        // Clearing an empty slot fails, and an empty slot is the goal.
        let _ = program_array(ebpf, name)?.clear_index(&0);
    }
    Ok(())
}

fn install_programs(ebpf: &mut Ebpf) -> Result<(), KernelError> {
    for (name, array) in [(program::LOG_TC, map::LOG_TC), (program::LOG_XDP, map::LOG_XDP)] {
        let what = || format!("put program {name} into map {array}");
        let logger = ebpf.program(name).ok_or("it is not in the embedded object").attempt(what)?;
        let fd = logger.fd().attempt(what)?.try_clone().attempt(what)?;
        program_array(ebpf, array)?.set(0, &fd, 0).attempt(what)?;
    }
    Ok(())
}

/// Borrows the map. It must stay open in `ebpf`, because programs that are loaded later refer to its file descriptor.
fn program_array<'e>(ebpf: &'e mut Ebpf, name: &str) -> Result<ProgramArray<&'e mut MapData>, KernelError> {
    let what = || format!("open map {name}");
    ebpf.map_mut(name).ok_or("it is not in the embedded object").attempt(what)?.try_into().attempt(what)
}

/// Receives the records from aya-log. It discards them until it has a rate limit.
#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Option<RateLimit>>>);

impl Sink {
    fn limit(&self) -> MutexGuard<'_, Option<RateLimit>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl log::Log for Sink {
    fn enabled(&self, _: &log::Metadata) -> bool {
        true
    }

    fn log(&self, record: &log::Record) {
        if self.limit().as_mut().is_some_and(|limit| limit.admits(Instant::now())) {
            let text = record.args().to_string();
            tracing::info!(target: "bpf", "{}", line::format(record.target(), &text, device_name).unwrap_or(text));
        }
    }

    fn flush(&self) {}
}

fn device_name(index: u32) -> String {
    let name = nix::net::if_::if_indextoname(index).ok().and_then(|name| name.into_string().ok());
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| index.to_string())
}

/// Counts the records of the current second.
struct RateLimit {
    since: Instant,
    records: u32,
}

impl RateLimit {
    fn new(now: Instant) -> RateLimit {
        RateLimit { since: now, records: 0 }
    }

    fn admits(&mut self, now: Instant) -> bool {
        self.advance(now);
        self.records = self.records.saturating_add(1);
        self.records <= LINES_PER_SECOND_MAX
    }

    /// If the second is over, reports its suppressed records and starts the next one.
    fn advance(&mut self, now: Instant) {
        if now.duration_since(self.since) < Duration::from_secs(1) {
            return;
        }
        if let suppressed @ 1.. = self.records.saturating_sub(LINES_PER_SECOND_MAX) {
            tracing::warn!(target: "bpf", "suppressed {suppressed} lines; the limit is {LINES_PER_SECOND_MAX} per second");
        }
        *self = RateLimit::new(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_limit_are_suppressed_until_the_next_second() {
        let start = Instant::now();
        let mut limit = RateLimit::new(start);
        let admitted = (0..3 * LINES_PER_SECOND_MAX).filter(|_| limit.admits(start)).count();
        assert_eq!(admitted, LINES_PER_SECOND_MAX as usize);
        assert!(!limit.admits(start + Duration::from_millis(999)));
        assert!(limit.admits(start + Duration::from_secs(1)));
    }
}

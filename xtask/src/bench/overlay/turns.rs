//! All paths are measured in the same seconds: their clients take turns, and stand still meanwhile.
//!
//! A virtual machine wakes its cores faster in one second than in the next (15 to 28 us from host to host), so runs that follow
//! each other differ by more than paths do. Short turns meet the same machine.

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_lab::netns;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use super::{ON_FIRST_CORE, Path};

/// Long beside what a stream has under way when it is stopped; a whole circle is shorter than TCP's patience (200 ms).
const TURN: Duration = Duration::from_millis(40);
/// With more than five paths, the turns are shortened to fit into this.
const CIRCLE: Duration = Duration::from_millis(200);

/// What a client printed, which has the turns of the others in it.
pub struct Said {
    pub text: String,
    /// Of the time, which was its own.
    pub share: f64,
}

/// Runs `command` and a path's address for each path until all have ended. Turns begin after `alone`.
pub fn in_turns(paths: &[&Path], command: &[&str], alone: Duration) -> Result<Vec<Said>> {
    let mut clients = paths.iter().map(|path| Client::start(path, command)).collect::<Result<Vec<_>>>()?;
    std::thread::sleep(alone);
    clients.iter().try_for_each(|client| client.signal(Signal::SIGSTOP))?;
    let (begin, turn) = (Instant::now(), TURN.min(CIRCLE / paths.len().max(1) as u32));
    loop {
        let mut are_over = true;
        for client in &mut clients {
            are_over &= client.take_turn(turn)?;
        }
        if are_over {
            break;
        }
    }
    let all = begin.elapsed();
    clients.into_iter().map(|client| client.said(all)).collect()
}

/// Ends when dropped.
struct Client {
    child: Child,
    /// All its turns together.
    had: Duration,
}

impl Client {
    fn start(path: &Path, words: &[&str]) -> Result<Client> {
        let [taskset, core @ ..] = ON_FIRST_CORE;
        let mut command = netns::command(&path.client, taskset)?;
        command.args(core).args(words).arg(&path.address).stdout(Stdio::piped());
        Ok(Client { child: command.spawn().with_context(|| format!("starting {words:?}"))?, had: Duration::ZERO })
    }

    /// Whether it had ended; its turn passes all the same, so that shares stay what they were.
    fn take_turn(&mut self, turn: Duration) -> Result<bool> {
        let (begin, has_ended) = (Instant::now(), self.child.try_wait()?.is_some());
        let signal = |signal| if has_ended { Ok(()) } else { self.signal(signal) };
        signal(Signal::SIGCONT)?;
        std::thread::sleep(turn);
        signal(Signal::SIGSTOP)?;
        self.had += begin.elapsed();
        Ok(has_ended)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        kill(Pid::from_raw(self.child.id() as i32), signal).with_context(|| format!("sending {signal} to a client"))
    }

    fn said(mut self, all: Duration) -> Result<Said> {
        let text = std::io::read_to_string(self.child.stdout.take().context("the client's stdout is not piped")?)?;
        Ok(Said { text, share: self.had.div_duration_f64(all) })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill(); // it has ended, unless another one failed
        let _ = self.child.wait();
    }
}

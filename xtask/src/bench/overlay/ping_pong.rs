//! sockperf's ping-pong over all paths in the same seconds: its clients take turns, and stand still meanwhile.
//!
//! A virtual machine wakes its cores faster in one second than in the next (15 to 28 us from host to host), so runs that follow
//! each other differ by more than paths do. Turns of 20 ms meet the same machine.

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use remuda_lab::netns;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use super::{ON_FIRST_CORE, Path, SOCKPERF_PORT};

/// Of all paths together.
const SECONDS: &str = "8";
const TURN: Duration = Duration::from_millis(20);
/// sockperf calibrates its clock first, then sleeps for two seconds: turns begin within these.
const CALIBRATED: Duration = Duration::from_secs(1);

/// Each path's average latency: half a round trip, microseconds.
pub fn in_turns(paths: &[&Path]) -> Result<Vec<f64>> {
    let mut clients = paths.iter().map(|path| Client::start(path)).collect::<Result<Vec<_>>>()?;
    std::thread::sleep(CALIBRATED);
    clients.iter().try_for_each(|client| client.signal(Signal::SIGSTOP))?;
    let begin = Instant::now();
    loop {
        let mut are_over = true;
        for client in &mut clients {
            are_over &= client.take_turn()?;
        }
        if are_over {
            break;
        }
    }
    let all = begin.elapsed();
    let average = |(client, path): (Client, &&Path)| {
        client.average_us(all).with_context(|| format!("sockperf over {}", path.name))
    };
    clients.into_iter().zip(paths).map(average).collect()
}

/// Ends when dropped.
struct Client {
    child: Child,
    /// All its turns together.
    had: Duration,
}

impl Client {
    fn start(path: &Path) -> Result<Client> {
        let [taskset, core @ ..] = ON_FIRST_CORE;
        let mut command = netns::command(&path.client, taskset)?;
        command.args(core).args(["sockperf", "ping-pong", "--tcp", "-m", "64", "-t", SECONDS]);
        command.args(["-i", &path.address, "-p", SOCKPERF_PORT]).stdout(Stdio::piped());
        Ok(Client { child: command.spawn().context("starting sockperf")?, had: Duration::ZERO })
    }

    /// Whether it had ended; its turn passes all the same, so that shares stay what they were.
    fn take_turn(&mut self) -> Result<bool> {
        let (begin, has_ended) = (Instant::now(), self.child.try_wait()?.is_some());
        let signal = |signal| if has_ended { Ok(()) } else { self.signal(signal) };
        signal(Signal::SIGCONT)?;
        std::thread::sleep(TURN);
        signal(Signal::SIGSTOP)?;
        self.had += begin.elapsed();
        Ok(has_ended)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        kill(Pid::from_raw(self.child.id() as i32), signal).with_context(|| format!("{signal} to sockperf"))
    }

    /// What it prints has the turns of the others in it, of `all` the time.
    fn average_us(mut self, all: Duration) -> Result<f64> {
        let text = std::io::read_to_string(self.child.stdout.take().context("it has an output")?)?;
        let number = text.split_once("avg-lat").and_then(|(_, rest)| rest.split_once('=')?.1.split_whitespace().next());
        let printed: f64 =
            number.and_then(|number| number.parse().ok()).with_context(|| format!("no average in {text}"))?;
        Ok(printed * self.had.div_duration_f64(all))
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill(); // it has ended, unless another one failed
        let _ = self.child.wait();
    }
}

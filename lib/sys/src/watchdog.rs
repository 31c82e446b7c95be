//! Readiness and watchdog notifications for a service manager such as systemd (sd_notify(3)).
//!
//! The agent and the server each feed a [`Watchdog`] from their main loop, so a loop that hangs is restarted.
//!
//! The `sd-notify` crate supplies the messages. They are sent over a socket of our own, because `sd_notify::notify`
//! cannot reach an abstract address and blocks if the service manager stops reading.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use sd_notify::NotifyState;

/// The shortest time between two keep-alive messages. Watchdog timeouts are many times longer.
const GAP_MIN: Duration = Duration::from_secs(1);

/// Sends notifications to the service manager, or does nothing if there is none.
#[derive(Debug, Default)]
pub struct Watchdog {
    supervisor: Option<(UnixDatagram, SocketAddr)>,
    said: Option<Instant>,
}

impl Watchdog {
    /// Uses the socket in `NOTIFY_SOCKET`. If that socket is unusable, logs a warning and sends nothing.
    pub fn of_environment() -> Self {
        let Some(name) = std::env::var("NOTIFY_SOCKET").ok().filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        Self::at(&name).unwrap_or_else(|error| {
            tracing::warn!("cannot use NOTIFY_SOCKET={name}: {error}; the service manager will not be notified");
            Self::default()
        })
    }

    /// `name` is a path, or an abstract name after `@`.
    fn at(name: &str) -> std::io::Result<Self> {
        let address = match name.strip_prefix('@') {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(name)?,
        };
        let socket = UnixDatagram::unbound()?;
        // A supervisor that does not read must not hold us up.
        socket.set_nonblocking(true)?;
        Ok(Self { supervisor: Some((socket, address)), said: None })
    }

    /// Reports that start-up is complete.
    pub fn ready(&self) {
        self.send(&[NotifyState::Ready]);
    }

    /// Sends a keep-alive message, at most once per second.
    pub fn alive(&mut self, now: Instant) {
        if self.said.is_none_or(|said| now.saturating_duration_since(said) >= GAP_MIN) {
            self.said = Some(now);
            self.send(&[NotifyState::Watchdog]);
        }
    }

    /// Like [`Watchdog::alive`], but the first message also reports that start-up is complete.
    pub fn ready_and_alive(&mut self, now: Instant) {
        if self.said.is_some() {
            return self.alive(now);
        }
        self.said = Some(now);
        self.send(&[NotifyState::Ready, NotifyState::Watchdog]);
    }

    /// Asks for this much more time, from now, to finish starting or stopping.
    pub fn extend_timeout(&self, by: Duration) {
        self.send(&[NotifyState::ExtendTimeoutUsec(by.as_micros().try_into().unwrap_or(u32::MAX))]);
    }

    fn send(&self, states: &[NotifyState]) {
        let Some((socket, address)) = &self.supervisor else { return };
        let lines: Vec<_> = states.iter().map(ToString::to_string).collect();
        if let Err(error) = socket.send_to_addr(lines.join("\n").as_bytes(), address) {
            tracing::debug!("cannot notify the service manager: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_supervisor_hears_that_we_are_ready_once_and_that_we_live_again_and_again() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notify");
        let supervisor = UnixDatagram::bind(&path).expect("bound");
        supervisor.set_nonblocking(true).expect("set");
        let heard = || {
            let mut bytes = [0; 64];
            supervisor.recv(&mut bytes).ok().map(|len| String::from_utf8_lossy(&bytes[..len]).into_owned())
        };
        let mut watchdog = Watchdog::at(&path.display().to_string()).expect("a path");
        let begin = Instant::now();
        watchdog.ready_and_alive(begin);
        assert_eq!(heard().as_deref(), Some("READY=1\nWATCHDOG=1"));
        watchdog.ready_and_alive(begin + GAP_MIN / 2);
        assert_eq!(heard(), None, "nothing new so soon");
        watchdog.ready_and_alive(begin + GAP_MIN);
        assert_eq!(heard().as_deref(), Some("WATCHDOG=1"));
        drop(supervisor);
        watchdog.ready_and_alive(begin + GAP_MIN * 2);
    }

    #[test]
    fn without_a_supervisor_nothing_is_said() {
        Watchdog::default().alive(Instant::now());
        assert!(Watchdog::at("@remuda-abstract").is_ok());
    }

    #[test]
    fn a_supervisor_hears_that_the_port_answers_and_once_a_second_that_the_loop_turns() {
        let name = format!("remuda-watchdog-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).expect("a name");
        let supervisor = UnixDatagram::bind_addr(&address).expect("bound");
        supervisor.set_nonblocking(true).expect("set");
        let heard = || {
            let mut bytes = [0; 64];
            supervisor.recv(&mut bytes).ok().map(|len| String::from_utf8_lossy(&bytes[..len]).into_owned())
        };
        let mut watchdog = Watchdog::at(&format!("@{name}")).expect("a name");
        watchdog.ready();
        assert_eq!(heard().as_deref(), Some("READY=1"));
        let begin = Instant::now();
        for tenths in 0..=10 {
            watchdog.alive(begin + Duration::from_millis(100) * tenths);
        }
        assert_eq!([heard(), heard(), heard()], [Some("WATCHDOG=1".into()), Some("WATCHDOG=1".into()), None]);
    }
}

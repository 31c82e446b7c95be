//! The name server's sockets outlive the agent: a process of its own, the keeper, holds them as well, and hands them to the
//! next agent, of whatever version. Questions that come meanwhile wait in them, as they do while a server is busy.
//!
//! On the keeper's socket an agent asks for what there is, or says what to keep from now on; a byte each way, with the
//! descriptors beside it.

use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::MsgFlags;
use remuda_dns::Sockets;
use remuda_dns::server::StartError;
use remuda_sys::descriptor::{receive, send};

/// In the agent's data directory.
pub(crate) const SOCKET: &str = "names.sock";
/// What agents say; the answer is the same byte.
const WHAT_IS_THERE: u8 = b'?';
const KEEP_THESE: u8 = b'!';
/// A keeper does nothing else: one that does not answer by then is stopped or swapped out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// For how long the next agent may be away. Supervisors start it within a second or two; and clients that wait for an
/// answer ask again after five.
const PATIENCE_MS: u16 = 10_000;

/// The agent's side.
pub struct Keeper {
    dir: PathBuf,
    /// Open for as long as this agent lives; `None` until the first sockets.
    stream: Option<UnixStream>,
}

impl Keeper {
    /// `dir`: the agent's data directory.
    pub fn new(dir: &Path) -> Keeper {
        Keeper { dir: dir.to_path_buf(), stream: None }
    }

    /// The sockets of `address`: an earlier agent's, with what waits in them, or new ones. Without a keeper they are new,
    /// and end with this agent.
    pub fn open(&mut self, address: SocketAddr) -> Result<Sockets, StartError> {
        let adopted = self.left().and_then(|left| Sockets::adopt(address, left));
        if let Some(sockets) = adopted {
            tracing::info!("the DNS server is reusing the previous agent's sockets");
            return Ok(sockets.kept());
        }
        // They would be in the way of new ones.
        self.forget();
        let sockets = Sockets::open(address)?;
        let descriptors: Vec<RawFd> = sockets.descriptors().iter().map(AsRawFd::as_raw_fd).collect();
        let kept = self.connect().and_then(|()| self.ask(KEEP_THESE, &descriptors));
        match kept {
            Ok(_) => Ok(sockets.kept()),
            Err(error) => {
                tracing::warn!(%error, "cannot start the socket keeper: DNS queries will not be \
                    answered while the agent restarts");
                Ok(sockets)
            }
        }
    }

    /// Nothing is kept any more.
    pub fn forget(&mut self) {
        if self.stream.is_some() && self.ask(KEEP_THESE, &[]).is_err() {
            self.stream = None;
        }
    }

    /// What an earlier agent left, if its keeper is there.
    fn left(&mut self) -> Option<Vec<OwnedFd>> {
        self.stream = self.stream.take().or_else(|| UnixStream::connect(self.dir.join(SOCKET)).ok());
        let left = self.ask(WHAT_IS_THERE, &[]).ok();
        if left.is_none() {
            // It was about to go.
            self.stream = None;
        }
        left
    }

    /// To the keeper that is there, or to a new one.
    fn connect(&mut self) -> io::Result<()> {
        if self.stream.is_none() {
            let (path, beside) = (self.dir.join(SOCKET), self.dir.join("names.sock.new"));
            let _ = std::fs::remove_file(&beside);
            let listener = UnixListener::bind(&beside)?;
            std::fs::set_permissions(&beside, Permissions::from_mode(0o600))?;
            std::fs::rename(&beside, &path)?;
            let mut keeper = tokio::process::Command::new("/proc/self/exe");
            keeper.arg0("remuda").args(["hold", "--sockets"]).stdin(Stdio::from(OwnedFd::from(listener)));
            keeper.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
            self.stream = Some(UnixStream::connect(&path)?);
        }
        Ok(())
    }

    fn ask(&self, what: u8, descriptors: &[RawFd]) -> io::Result<Vec<OwnedFd>> {
        let stream = self.stream.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        send(stream, &[what], descriptors)?;
        match receive(stream, MsgFlags::empty())? {
            (answer, descriptors) if answer == [what] => Ok(descriptors),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// The keeper itself; standard input is where agents ask. Ends when it has nothing to keep, or nobody has come for it.
pub fn keep() -> ExitCode {
    match keep_sockets() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("preserve the DNS server's sockets: {error}");
            ExitCode::FAILURE
        }
    }
}

fn keep_sockets() -> io::Result<()> {
    // Whoever ends the agent from a terminal does not mean this; and `ss -lnp` says whose it is.
    nix::unistd::setsid()?;
    std::env::set_current_dir("/")?;
    std::fs::write("/proc/self/comm", "remuda")?;
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    serve(&listener, PATIENCE_MS)
}

/// One agent after the other: no two run at a time.
fn serve(listener: &UnixListener, patience_ms: u16) -> io::Result<()> {
    let mut kept: Vec<OwnedFd> = Vec::new();
    while poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], PollTimeout::from(patience_ms))? > 0 {
        let (agent, _) = listener.accept()?;
        while let Ok((asked, came)) = receive(&agent, MsgFlags::empty()) {
            let given: Vec<RawFd> = match asked.first() {
                Some(&WHAT_IS_THERE) => kept.iter().map(AsRawFd::as_raw_fd).collect(),
                Some(&KEEP_THESE) => {
                    kept = came;
                    Vec::new()
                }
                _ => break,
            };
            if send(&agent, &asked, &given).is_err() {
                break;
            }
        }
        if kept.is_empty() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::thread;

    use super::*;

    const SHORT_MS: u16 = 200;

    /// An agent whose keeper is a thread.
    fn agent(dir: &Path) -> Keeper {
        let stream = UnixStream::connect(dir.join(SOCKET)).ok();
        Keeper { dir: dir.to_path_buf(), stream }
    }

    /// A port that is free over UDP may be some other test's over TCP.
    fn on_loopback(agent: &mut Keeper) -> Sockets {
        let mut open = || agent.open(([127, 0, 0, 1], 0).into()).ok();
        (0..10).find_map(|_| open()).expect("loopback is free")
    }

    #[test]
    fn the_next_agent_gets_the_sockets_with_the_questions_that_came_meanwhile() {
        let dir = tempfile::tempdir().expect("a folder");
        let listener = UnixListener::bind(dir.path().join(SOCKET)).expect("free");
        let keeper = thread::spawn(move || serve(&listener, SHORT_MS));
        let mut first = agent(dir.path());
        let sockets = on_loopback(&mut first);
        let count = sockets.descriptors().len();
        let udp = UdpSocket::from(sockets.descriptors()[0].try_clone_to_owned().expect("a copy"));
        let address = udp.local_addr().expect("bound");
        drop((first, sockets, udp));

        let client = UdpSocket::bind("127.0.0.1:0").expect("free");
        client.send_to(b"while nobody was there", address).expect("the socket is open");
        let mut second = agent(dir.path());
        let sockets = second.open(address).expect("they are there");
        assert_eq!(sockets.descriptors().len(), count);
        let waiting = sockets.descriptors().iter().any(|socket| {
            let socket = UdpSocket::from(socket.try_clone_to_owned().expect("a copy"));
            socket.set_nonblocking(true).expect("it is one");
            let mut question = [0; 64];
            socket.recv(&mut question).is_ok_and(|bytes| &question[..bytes] == b"while nobody was there")
        });
        assert!(waiting, "the question is lost");

        second.forget();
        drop((second, sockets));
        keeper.join().expect("no panic").expect("it ends, as there is nothing to keep");
        UdpSocket::bind(address).expect("nobody has it any more");
    }

    #[test]
    fn a_keeper_to_whom_nobody_comes_ends() {
        let dir = tempfile::tempdir().expect("a folder");
        let listener = UnixListener::bind(dir.path().join(SOCKET)).expect("free");
        let keeper = thread::spawn(move || serve(&listener, SHORT_MS));
        let mut last = agent(dir.path());
        let sockets = on_loopback(&mut last);
        drop((last, sockets));
        keeper.join().expect("no panic").expect("it gave up");
    }
}

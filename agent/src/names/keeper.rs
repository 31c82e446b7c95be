//! The keeper: a process that holds the DNS server's sockets too, and answers from the last [`Snapshot`] once its agent has
//! exited. It hands the sockets to the next agent, of whatever version, which then starts its own keeper.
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
use remuda_dns::server::StartError;
use remuda_dns::view::Removed;
use remuda_dns::{Server, Sockets, Upstreams};
use remuda_sys::descriptor::{receive, send};

use super::PORT;
use super::snapshot::{self, Snapshot, Source, Writer};

/// In the agent's data directory.
pub(crate) const SOCKET: &str = "names.sock";
/// What agents say; the answer is the same byte.
const WHAT_IS_THERE: u8 = b'?';
const KEEP_THESE: u8 = b'!';
/// A keeper does nothing else: one that does not answer by then is stopped or swapped out.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a keeper with nothing to answer waits for the next agent. Supervisors start it within a second or two.
const PATIENCE_MS: u16 = 10_000;

/// The agent's side.
pub struct Keeper {
    dir: PathBuf,
    /// Open for as long as this agent lives; `None` until the first sockets.
    stream: Option<UnixStream>,
    writer: Option<Writer>,
}

impl Keeper {
    /// `dir`: the agent's data directory.
    pub fn new(dir: &Path) -> Keeper {
        Keeper { dir: dir.to_path_buf(), stream: None, writer: None }
    }

    /// The sockets of `address`: an earlier agent's, with what waits in them, or new ones. Without a keeper they are new,
    /// and end with this agent.
    pub fn open(&mut self, address: SocketAddr) -> Result<Sockets, StartError> {
        let adopted = self.left().and_then(|left| Sockets::adopt(address, left));
        // An earlier agent's keeper may not understand this agent's snapshots.
        self.dismiss();
        if adopted.is_some() {
            tracing::info!("the DNS server is reusing the previous agent's sockets");
        }
        let sockets = adopted.map_or_else(|| Sockets::open(address), Ok)?;
        let kept = self.connect().and_then(|()| self.hand_over(&sockets));
        let kept = kept.and_then(|()| Writer::start(self.dir.clone())).map(|writer| self.writer = Some(writer));
        match kept {
            Ok(()) => Ok(sockets.kept()),
            Err(error) => {
                tracing::warn!(%error, "cannot start the socket keeper: DNS queries will not be \
                    answered while the agent restarts");
                Ok(sockets)
            }
        }
    }

    fn hand_over(&self, sockets: &Sockets) -> io::Result<()> {
        let descriptors: Vec<RawFd> = sockets.descriptors().iter().map(AsRawFd::as_raw_fd).collect();
        self.ask(KEEP_THESE, &descriptors).map(drop)
    }

    /// Records what the keeper answers from.
    pub(super) fn save(&self, source: Source) {
        if let Some(writer) = &self.writer {
            writer.save(source);
        }
    }

    /// The names that the previous agent had reserved.
    pub(super) fn removed(&self) -> Removed {
        Snapshot::read(&self.dir).map(|snapshot| snapshot.removed).unwrap_or_default()
    }

    /// Nothing is kept any more.
    pub fn forget(&mut self) {
        self.dismiss();
        self.writer = None;
        let _ = std::fs::remove_file(self.dir.join(snapshot::FILE));
    }

    /// Makes the keeper close the sockets and exit, unless it is already exiting.
    fn dismiss(&mut self) {
        let _ = self.ask(KEEP_THESE, &[]);
        self.stream = None;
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

/// The keeper itself; standard input is where agents ask. Ends when the next agent has the sockets, or none needs them.
pub fn keep() -> ExitCode {
    keep_beside(|| Ok(()))
}

/// The same as [`keep`], and runs `clean_up` in a thread once the agent has exited.
pub(crate) fn keep_beside(clean_up: fn() -> io::Result<()>) -> ExitCode {
    match keep_sockets(clean_up) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("preserve the DNS server's sockets: {error}");
            ExitCode::FAILURE
        }
    }
}

fn keep_sockets(clean_up: fn() -> io::Result<()>) -> io::Result<()> {
    // Whoever ends the agent from a terminal does not mean this; and `ss -lnp` says whose it is.
    nix::unistd::setsid()?;
    std::fs::write("/proc/self/comm", "remuda")?;
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let path = std::path::absolute(listener.local_addr()?.as_pathname().ok_or(io::ErrorKind::NotFound)?)?;
    std::env::set_current_dir("/")?;
    serve(&listener, path.parent().ok_or(io::ErrorKind::NotFound)?, PATIENCE_MS, clean_up)
}

/// `clean_up` runs beside it once the agent has exited, and the keeper stays for as long as that takes.
fn serve(listener: &UnixListener, dir: &Path, patience_ms: u16, clean_up: fn() -> io::Result<()>) -> io::Result<()> {
    let is_called = || poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], PollTimeout::from(patience_ms));
    let mut kept: Vec<OwnedFd> = Vec::new();
    if is_called()? > 0 {
        let (own_agent, _) = listener.accept()?;
        while respond(&own_agent, &mut kept).is_some() {}
    }
    let cleanup = std::thread::spawn(clean_up);
    // During a restart, queries wait for the next agent if it has to see their responses.
    let is_needed = |snapshot: &Snapshot| !snapshot.has_name_rules || is_called().is_ok_and(|count| count == 0);
    let snapshot = Snapshot::read(dir).filter(|snapshot| !kept.is_empty() && is_needed(snapshot));
    let standby = snapshot.and_then(|snapshot| answer_queries(snapshot, &kept));
    while !kept.is_empty() {
        if is_called()? > 0 {
            let (next_agent, _) = listener.accept()?;
            if respond(&next_agent, &mut kept).is_some() {
                // The server's threads read from the sockets until the process exits, which also closes the stream.
                std::mem::forget((standby, next_agent));
                break;
            }
        } else if (standby.is_none() && cleanup.is_finished()) || !dir.join(snapshot::FILE).exists() {
            break;
        }
    }
    Ok(())
}

/// Handles one request. `None` if the agent is gone.
fn respond(agent: &UnixStream, kept: &mut Vec<OwnedFd>) -> Option<()> {
    let (request, descriptors) = receive(agent, MsgFlags::empty()).ok()?;
    let given: Vec<RawFd> = match *request.first()? {
        WHAT_IS_THERE => kept.iter().map(AsRawFd::as_raw_fd).collect(),
        KEEP_THESE => {
            *kept = descriptors;
            Vec::new()
        }
        _ => return None,
    };
    send(agent, &request, &given).ok().map(drop)
}

/// Starts a DNS server on the sockets. `None` if there is no container: queries then wait in the sockets.
fn answer_queries(snapshot: Snapshot, kept: &[OwnedFd]) -> Option<(Server, tokio::runtime::Runtime)> {
    snapshot.assignment.containers.first()?;
    let address = SocketAddr::new(snapshot.assignment.fleet.as_ref()?.dns_ip.parse().ok()?, PORT);
    let sockets = Sockets::adopt(address, kept.iter().map(|fd| fd.try_clone().ok()).collect::<Option<_>>()?)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().ok()?;
    let server =
        runtime.block_on(async { Server::serve(vec![sockets.kept()], snapshot.into_view(), Upstreams::host()) });
    Some((server.ok()?, runtime))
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
        Keeper { dir: dir.to_path_buf(), stream, writer: None }
    }

    /// A port that is free over UDP may be some other test's over TCP.
    fn on_loopback(agent: &Keeper) -> Sockets {
        let sockets = (0..10).find_map(|_| Sockets::open(([127, 0, 0, 1], 0).into()).ok()).expect("loopback is free");
        agent.hand_over(&sockets).expect("the keeper takes them");
        sockets
    }

    #[test]
    fn the_next_agent_gets_the_sockets_with_the_questions_that_came_meanwhile() {
        let dir = tempfile::tempdir().expect("a folder");
        let listener = UnixListener::bind(dir.path().join(SOCKET)).expect("free");
        let path = dir.path().to_owned();
        let keeper = thread::spawn(move || serve(&listener, &path, SHORT_MS, || Ok(())));
        let first = agent(dir.path());
        let sockets = on_loopback(&first);
        let count = sockets.descriptors().len();
        let udp = UdpSocket::from(sockets.descriptors()[0].try_clone_to_owned().expect("a copy"));
        let address = udp.local_addr().expect("bound");
        drop((first, sockets, udp));

        let client = UdpSocket::bind("127.0.0.1:0").expect("free");
        client.send_to(b"while nobody was there", address).expect("the socket is open");
        let mut second = agent(dir.path());
        let sockets = second.left().and_then(|left| Sockets::adopt(address, left)).expect("they are there");
        assert_eq!(sockets.descriptors().len(), count);
        let waiting = sockets.descriptors().iter().any(|socket| {
            let socket = UdpSocket::from(socket.try_clone_to_owned().expect("a copy"));
            socket.set_nonblocking(true).expect("it is one");
            let mut question = [0; 64];
            socket.recv(&mut question).is_ok_and(|bytes| &question[..bytes] == b"while nobody was there")
        });
        assert!(waiting, "the question is lost");

        drop((second, sockets));
        keeper.join().expect("no panic").expect("it ends after the handover");
        UdpSocket::bind(address).expect("nobody has it any more");
    }

    #[test]
    fn a_keeper_to_whom_nobody_comes_ends() {
        let dir = tempfile::tempdir().expect("a folder");
        let listener = UnixListener::bind(dir.path().join(SOCKET)).expect("free");
        let path = dir.path().to_owned();
        let keeper = thread::spawn(move || serve(&listener, &path, SHORT_MS, || Ok(())));
        let last = agent(dir.path());
        let sockets = on_loopback(&last);
        drop((last, sockets));
        keeper.join().expect("no panic").expect("it gave up");
    }
}

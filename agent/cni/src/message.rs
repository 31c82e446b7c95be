//! The messages between the plugin and the agent: one line of JSON in each direction.
//!
//! During an upgrade the two have different versions, so unknown fields are ignored and new fields need defaults.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error};

/// The agent's socket, in its data directory.
pub const SOCKET: &str = "cni.sock";
/// Enough for a GC request with thousands of attachments.
pub const MESSAGE_MAX_BYTES: u64 = 1 << 20;

/// Long enough for an agent to restart.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Runtimes poll STATUS, so it must not block them for long.
const STATUS_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_RETRY: Duration = Duration::from_millis(50);
/// Below the two minutes that the kubelet allows for a sandbox.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// What identifies an attachment within a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    #[serde(rename = "containerID")]
    pub container_id: String,
    pub ifname: String,
}

/// A container that is to be connected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    pub network: String,
    pub key: Key,
    pub netns: PathBuf,
    #[serde(default)]
    pub pod: Option<Pod>,
    /// The stack and service whose network policy applies to it.
    #[serde(default)]
    pub service: Option<(String, String)>,
    #[serde(default)]
    pub ports: Vec<PortMapping>,
}

/// The names that the runtime passes in `CNI_ARGS`. Podman passes the container's name for both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    /// Empty if the runtime does not pass it.
    pub uid: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    /// IP protocol number.
    pub protocol: u8,
    pub host_port: u16,
    pub container_port: u16,
    /// `None` means every address of the host.
    pub host_ip: Option<Ipv4Addr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "verb")]
pub enum Request {
    Add(Container),
    Check(Container),
    Del {
        network: String,
        key: Key,
    },
    /// Removes every attachment of the network that is not `valid`.
    Gc {
        network: String,
        valid: Vec<Key>,
    },
    Status,
}

/// A connected container's network settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    pub host_interface: String,
    pub host_mac: [u8; 6],
    pub mac: [u8; 6],
    pub mtu_bytes: u16,
    pub ip: Ipv4Addr,
    pub gateway: Ipv4Addr,
    /// The address and the gateway.
    pub ipv6: Option<(Ipv6Addr, Ipv6Addr)>,
    pub nameserver: Ipv4Addr,
}

/// ADD and CHECK return a connection.
pub type Response = Result<Option<Connection>, Error>;

/// Sends `request` to the agent with this data directory. Waits for an agent that is restarting.
pub fn send(data_dir: &Path, request: &Request) -> Response {
    let socket = data_dir.join(SOCKET);
    let (timeout, code) = match request {
        Request::Status => (STATUS_CONNECT_TIMEOUT, Code::Unavailable),
        _ => (CONNECT_TIMEOUT, Code::TryAgainLater),
    };
    let deadline = Instant::now() + timeout;
    loop {
        // Every request is idempotent, so it is also repeated if the agent exits while it handles one.
        let error = match exchange(&socket, request) {
            Ok(response) => return response,
            Err(error) => error,
        };
        let is_final = matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData);
        if is_final || Instant::now() >= deadline {
            return Err(code.error(format!(
                "cannot reach the Remuda agent at {}: {error}; it must run with --cni or --kubernetes, and the plugin as root",
                socket.display()
            )));
        }
        std::thread::sleep(CONNECT_RETRY);
    }
}

fn exchange(socket: &Path, request: &Request) -> io::Result<Response> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    let mut line = serde_json::to_string(request)?;
    line.push('\n');
    stream.write_all(line.as_bytes())?;
    line.clear();
    BufReader::new(stream.take(MESSAGE_MAX_BYTES)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

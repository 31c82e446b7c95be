//! Starts `wireguard-go` and configures it through its control socket (<https://www.wireguard.com/xplatform/>).

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::config::{Change, Config, Key, Peer};
use crate::error::{Attempt, KernelError};

pub(super) const PROGRAM: &str = "wireguard-go";
/// A process that takes longer to start or to respond is hung.
const TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(10);

fn socket(name: &str) -> PathBuf {
    format!("/var/run/wireguard/{name}.sock").into()
}

/// A process that was killed leaves its socket behind.
pub(super) fn remove_socket(name: &str) {
    let _ = std::fs::remove_file(socket(name));
}

/// Starts the process and waits for its socket. It outlives the agent, and exits when its device is deleted.
pub(super) async fn start(name: &str) -> Result<(), KernelError> {
    let mut command = tokio::process::Command::new(PROGRAM);
    // It has no output, because nothing would read or rotate it while the agent is down.
    command.args(["--foreground", name]).env("LOG_LEVEL", "silent").current_dir("/").process_group(0);
    let mut child = match command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(KernelError::Unusable(format!(
                "the kernel has no WireGuard and {PROGRAM} is not installed: load the module `wireguard` or install \
                 the package `{PROGRAM}`"
            )));
        }
        spawned => spawned.attempt(|| format!("start {PROGRAM}"))?,
    };
    let ready = async {
        while UnixStream::connect(socket(name)).await.is_err() {
            sleep(START_POLL).await;
        }
    };
    let outcome = tokio::select! {
        ready = timeout(TIMEOUT, ready) => match ready {
            Ok(()) => {
                tracing::warn!(
                    "the kernel has no WireGuard, so {PROGRAM} runs {name}; in rare cases, new keys can then stop \
                     the traffic to a host for 15 seconds, so prefer a kernel with the module `wireguard`"
                );
                return Ok(());
            }
            Err(_) => "did not open its control socket".to_owned(),
        },
        status = child.wait() => format!("ended with {}", status.attempt(|| format!("wait for {PROGRAM}"))?),
    };
    let _ = child.start_kill();
    Err(KernelError::Unusable(format!(
        "the kernel has no WireGuard and {PROGRAM} {outcome}: check that /dev/net/tun exists, or run `{PROGRAM} \
         --foreground {name}` to see the cause"
    )))
}

pub(super) async fn read(name: &str) -> io::Result<Config> {
    Ok(parse(&request(name, "get=1\n\n").await?))
}

pub(super) async fn write(name: &str, change: &Change) -> io::Result<()> {
    request(name, &format(change)).await.map(drop)
}

/// Returns the lines of the response. Kills a process that does not respond, because it holds the UDP port.
async fn request(name: &str, text: &str) -> io::Result<Vec<String>> {
    let mut stream = UnixStream::connect(socket(name)).await?;
    let pid = stream.peer_cred()?.pid().filter(|pid| *pid > 1);
    let exchange = async {
        stream.write_all(text.as_bytes()).await?;
        let (mut lines, mut response) = (BufReader::new(&mut stream).lines(), Vec::new());
        while let Some(line) = lines.next_line().await? {
            match line.strip_prefix("errno=").map(|code| code.parse().map_or(libc::EPROTO, i32::abs)) {
                Some(0) => return Ok(response),
                Some(code) => return Err(io::Error::from_raw_os_error(code)),
                None => response.push(line),
            }
        }
        Err(io::Error::other(format!("{PROGRAM} closed its control socket")))
    };
    timeout(TIMEOUT, exchange).await.unwrap_or_else(|_| {
        if let Some(pid) = pid {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        Err(io::Error::other(format!("{PROGRAM} did not respond and was killed")))
    })
}

fn parse(lines: &[String]) -> Config {
    let key = |text: &str| hex::decode(text).ok().and_then(|bytes| Key::try_from(bytes).ok());
    let mut config = Config::default();
    for (field, value) in lines.iter().filter_map(|line| line.split_once('=')) {
        match (field, config.peers.last_mut()) {
            ("private_key", _) => config.private_key = key(value),
            ("listen_port", _) => config.port = value.parse().unwrap_or(0),
            ("public_key", _) => {
                config.peers.push(Peer { public_key: key(value).unwrap_or_default(), ..Peer::default() });
            }
            ("endpoint", Some(peer)) => peer.endpoint = value.parse().ok(),
            ("allowed_ip", Some(peer)) => peer.address = value.strip_suffix("/32").and_then(|ip| ip.parse().ok()),
            ("persistent_keepalive_interval", Some(peer)) => peer.is_passive = value == "0",
            ("last_handshake_time_sec", Some(peer)) => {
                peer.last_handshake_ms = value.parse().map_or(0, |seconds: u64| seconds.saturating_mul(1_000));
            }
            _ => {}
        }
    }
    config
}

fn format(change: &Change) -> String {
    let mut lines = vec!["set=1".to_owned()];
    lines.extend(change.private_key.map(|key| format!("private_key={}", hex::encode(key))));
    lines.extend(change.port.map(|port| format!("listen_port={port}")));
    lines.extend(change.remove.iter().map(|key| format!("public_key={}\nremove=true", hex::encode(key))));
    for peer in &change.put {
        lines.push(format!("public_key={}", hex::encode(peer.public_key)));
        lines.extend(peer.address.map(|ip| format!("replace_allowed_ips=true\nallowed_ip={ip}/32")));
        lines.extend(peer.endpoint.map(|endpoint| format!("endpoint={endpoint}")));
        lines.push(format!("persistent_keepalive_interval={}", peer.keepalive_s()));
    }
    lines.join("\n") + "\n\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_endpoint_is_written_in_brackets_and_read_back() {
        let peer = Peer { public_key: [2; 32], endpoint: "[2001:db8::2]:51871".parse().ok(), ..Peer::default() };
        let text = format(&Change { put: vec![peer.clone()], ..Change::default() });
        assert!(text.contains("\nendpoint=[2001:db8::2]:51871\n"), "{text}");
        assert_eq!(parse(&text.lines().map(str::to_owned).collect::<Vec<_>>()).peers, [peer]);
    }
}

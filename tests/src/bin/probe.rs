//! The client of the Kubernetes tests, which run it in the network namespace of a pod or a node.
//!
//! | Command | Output |
//! |---|---|
//! | `ask COUNT tcp/ADDRESS udp/ADDRESS ...` | A line for each target, with its answers, or `refused` or `timeout` |
//! | `traffic flows/ADDRESS connects/ADDRESS ...` | `ready`, and the totals once the input ends; fails if a connection did |
//! | `watch ADDRESS` | A line whenever another backend answers |
//! | `connect ADDRESS` | The mean time to open and reset a connection, in nanoseconds |
//! | `resolve SERVER NAME ...` | The mean time to query all names in turn, in nanoseconds; only the last one must exist |
//! | `sidecar ADDRESS` | The `SO_ORIGINAL_DST` of a connection to the address, which netfilter must redirect to port 15001 |
//! | `serve NAME ADDRESS ...` | None: it answers each connection or datagram with `NAME:PORT CLIENT` |
//! | `sink ADDRESS` | None: it accepts connections and closes them |

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use remuda_dns::message::{A, write_query};
use remuda_tests::probe::{Connects, Flows, Tally};

/// A dropped packet is retransmitted after a second, so this is long enough to tell it from a slow machine.
const ANSWER_LIMIT: Duration = Duration::from_millis(700);
const MEASURING_TIME: Duration = Duration::from_secs(1);
const OWN_NAMESPACE: &str = "/proc/self/ns/net";

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["ask", count, targets @ ..] => ask_all(count.parse()?, targets),
        ["traffic", targets @ ..] => traffic(targets),
        ["watch", to] => watch(to.parse()?),
        ["connect", to] => connect(to.parse()?),
        ["resolve", server, names @ ..] => resolve(server, names),
        ["sidecar", to] => sidecar(to.parse()?),
        ["serve", name, addresses @ ..] => serve(name, addresses),
        ["sink", at] => {
            TcpListener::bind(at)?.incoming().for_each(drop);
            Ok(())
        }
        _ => bail!("unknown command"),
    }
}

fn parse(target: &str) -> Result<(&str, SocketAddr)> {
    let (kind, address) = target.split_once('/').with_context(|| format!("`{target}` is not KIND/ADDRESS"))?;
    Ok((kind, address.parse()?))
}

fn ask_all(count: usize, targets: &[&str]) -> Result<()> {
    let targets = targets.iter().map(|target| parse(target)).collect::<Result<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let start = |&(kind, to): &(&str, SocketAddr)| {
            let is_udp = kind == "udp";
            scope.spawn(move || answers(is_udp, to, count))
        };
        let threads: Vec<_> = targets.iter().map(start).collect();
        threads.into_iter().for_each(|thread| println!("{}", thread.join().unwrap_or_default().join("\t")));
    });
    Ok(())
}

/// It stops at the first failure.
fn answers(is_udp: bool, to: SocketAddr, count: usize) -> Vec<String> {
    let mut answers = Vec::new();
    for _ in 0..count {
        match if is_udp { ask_udp(to) } else { ask_tcp(to) } {
            Ok(answer) => answers.push(answer.trim_end().to_owned()),
            Err(error) => {
                let is_timeout = matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock);
                answers.push(if is_timeout { "timeout".to_owned() } else { format!("refused ({error})") });
                break;
            }
        }
    }
    answers
}

fn ask_tcp(to: SocketAddr) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&to, ANSWER_LIMIT)?;
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    stream.write_all(b"\n")?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    Ok(answer)
}

fn ask_udp(to: SocketAddr) -> std::io::Result<String> {
    let socket = UdpSocket::bind(if to.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.set_read_timeout(Some(ANSWER_LIMIT))?;
    socket.connect(to)?;
    socket.send(b"\n")?;
    let mut answer = [0; 256];
    let len_bytes = socket.recv(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer[..len_bytes]).into_owned())
}

fn serve(name: &str, addresses: &[&str]) -> Result<()> {
    std::thread::scope(|scope| {
        for at in addresses {
            let at: SocketAddr = at.parse()?;
            let (listener, socket) = (TcpListener::bind(at)?, UdpSocket::bind(at)?);
            let answer = move |client: SocketAddr| format!("{name}:{} {client}\n", at.port());
            scope.spawn(move || {
                while let Ok((_, client)) = socket.recv_from(&mut [0]) {
                    let _ = socket.send_to(answer(client).as_bytes(), client);
                }
            });
            scope.spawn(move || {
                while let Ok((mut stream, client)) = listener.accept() {
                    // The client closes first. A socket in TIME_WAIT here would delay another client that has the same
                    // address and port after translation.
                    if stream.write_all(answer(client).as_bytes()).is_ok() {
                        std::thread::spawn(move || std::io::copy(&mut stream, &mut std::io::sink()));
                    }
                }
            });
        }
        Ok(())
    })
}

fn traffic(targets: &[&str]) -> Result<()> {
    const FLOWS: usize = 8;
    const CONNECTS_PER_SECOND: u32 = 40;
    let (mut flows, mut connects) = (Vec::new(), Vec::new());
    for target in targets {
        match parse(target)? {
            ("flows", to) => flows.push(Flows::open(target, OWN_NAMESPACE, to, FLOWS)?),
            (_, to) => connects.push(Connects::start(target, OWN_NAMESPACE, &to.to_string(), CONNECTS_PER_SECOND)?),
        }
    }
    println!("ready");
    std::io::stdin().read_to_end(&mut Vec::new())?;
    let tallies: Vec<Tally> =
        flows.into_iter().map(Flows::stop).chain(connects.into_iter().map(Connects::stop)).collect();
    tallies.iter().for_each(|tally| println!("{tally}"));
    ensure!(tallies.iter().all(|tally| tally.tries > 0 && tally.failures.is_empty()), "connections failed");
    Ok(())
}

/// Exits if nothing changes for a minute, so that its reader does not wait forever.
fn watch(to: SocketAddr) -> Result<()> {
    let (mut last, mut changed) = (String::new(), Instant::now());
    while changed.elapsed() < Duration::from_mins(1) {
        let answer = ask_tcp(to).unwrap_or_default();
        if let Some((backend, _)) = answer.split_once(' ').filter(|(backend, _)| *backend != last) {
            writeln!(std::io::stdout(), "{backend}")?;
            (last, changed) = (backend.to_owned(), Instant::now());
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    bail!("{to} stayed at backend `{last}`")
}

fn sidecar(to: SocketAddr) -> Result<()> {
    let proxy = TcpListener::bind("127.0.0.1:15001")?;
    let _client = TcpStream::connect_timeout(&to, ANSWER_LIMIT)?;
    proxy.set_nonblocking(true)?;
    let accept = || Ok(proxy.accept().ok());
    let (accepted, _) = remuda_lab::wait_for("the redirected connection", ANSWER_LIMIT, accept)?;
    let original = getsockopt(&accepted, sockopt::OriginalDst)?;
    println!("{}", nix::sys::socket::SockaddrIn::from(original));
    Ok(())
}

fn print_mean(once: &mut dyn FnMut() -> Result<()>) -> Result<()> {
    let (started, mut count) = (Instant::now(), 0);
    while started.elapsed() < MEASURING_TIME {
        once()?;
        count += 1;
    }
    println!("{}", (started.elapsed() / count).as_nanos());
    Ok(())
}

/// Waiting for the server to close keeps its accept queue short. The reset leaves no socket in TIME_WAIT.
fn connect(to: SocketAddr) -> Result<()> {
    print_mean(&mut || {
        let mut stream = TcpStream::connect(to)?;
        setsockopt(&stream, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 })?;
        ensure!(stream.read(&mut [0])? == 0, "the server is not a sink");
        Ok(())
    })
}

/// Like a stub resolver, it opens a socket for each query.
fn resolve(server: &str, names: &[&str]) -> Result<()> {
    const NXDOMAIN: u8 = 3;
    let server: SocketAddr = server.parse()?;
    let queries = names.iter().map(|name| write_query(name, A)).collect::<Option<Vec<_>>>().context("invalid name")?;
    print_mean(&mut || {
        for (index, query) in queries.iter().enumerate() {
            let (socket, mut response) = (UdpSocket::bind("0.0.0.0:0")?, [0; 512]);
            socket.set_read_timeout(Some(Duration::from_secs(5)))?;
            socket.connect(server)?;
            socket.send(query)?;
            socket.recv(&mut response)?;
            let expected = if index + 1 == queries.len() { (0, 1) } else { (NXDOMAIN, 0) };
            ensure!((response[3] & 15, response[7]) == expected, "wrong response for {}", names[index]);
        }
        Ok(())
    })
}

//! HTTP clients that count failed requests and never retry one.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use remuda_lab::netns;

use crate::stack::Fleet;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Leaves the CPU to the fleet.
const PAUSE: Duration = Duration::from_millis(10);

pub struct Load {
    is_over: Arc<AtomicBool>,
    clients: Vec<JoinHandle<(usize, Vec<String>)>>,
}

impl Load {
    /// Two clients per host: one keeps its connection, and one opens a new one for each request.
    pub fn start(fleet: &Fleet, name: &'static str) -> Load {
        let (is_over, mut clients) = (Arc::new(AtomicBool::new(false)), Vec::new());
        for (host, keeps_alive) in fleet.lab.state.hosts.iter().flat_map(|host| [(host, true), (host, false)]) {
            let (namespace, is_over) = (fleet.lab.netns("client").unwrap(), is_over.clone());
            let address = SocketAddr::new(host.underlay_ip.parse().unwrap(), 80);
            let work = move || netns::inside(&namespace, || client(address, name, keeps_alive, &is_over)).unwrap();
            clients.push(thread::spawn(work));
        }
        Load { is_over, clients }
    }

    /// Returns the number of requests, and the errors.
    pub fn stop(mut self) -> (usize, Vec<String>) {
        self.is_over.store(true, Ordering::Relaxed);
        let results: Vec<_> = self.clients.drain(..).map(|client| client.join().unwrap()).collect();
        (results.iter().map(|(count, _)| count).sum(), results.into_iter().flat_map(|(_, errors)| errors).collect())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

fn client(address: SocketAddr, name: &str, keeps_alive: bool, is_over: &AtomicBool) -> (usize, Vec<String>) {
    let (mut count, mut errors, mut open) = (0, Vec::new(), None);
    while !is_over.load(Ordering::Relaxed) {
        let connection =
            open.take().map_or_else(|| TcpStream::connect_timeout(&address, TIMEOUT).map(BufReader::new), Ok);
        match connection.and_then(|connection| request(connection, name)) {
            Ok(connection) => open = connection.filter(|_| keeps_alive),
            Err(error) => {
                let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                errors.push(format!("request {count} to {address} at {at:.3?}, keep-alive {keeps_alive}: {error}"));
            }
        }
        count += 1;
        thread::sleep(PAUSE);
    }
    (count, errors)
}

/// Returns the connection unless the server closes it.
fn request(mut connection: BufReader<TcpStream>, name: &str) -> io::Result<Option<BufReader<TcpStream>>> {
    connection.get_ref().set_read_timeout(Some(TIMEOUT))?;
    connection
        .get_mut()
        .write_all(format!("POST / HTTP/1.1\r\nHost: {name}\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let length = length.filter(|_| head.starts_with("http/1.1 200")).ok_or_else(|| io::Error::other(head.clone()))?;
    connection.read_exact(&mut vec![0; length])?;
    Ok((!head.contains("connection: close")).then_some(connection))
}

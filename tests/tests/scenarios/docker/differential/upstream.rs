//! The two upstream DNS servers on the outside machine: one for the hosts, and one for services with `dns:`.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{A, TXT};
use hickory_proto::rr::{RData, Record, RecordType};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use remuda_lab::{Lab, netns};
use socket2::SockRef;

use super::dns;

/// Each server answers with its own address, which shows where a query went.
pub const OF_HOSTS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 53);
pub const CUSTOM: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 54);
/// The hosts' search domain.
const SEARCH: &str = "corp.test";
/// The records of a name that starts with `large`. They exceed any UDP limit.
const LARGE_RECORDS: u8 = 120;
/// The delay of a name that starts with `slow`, so that the queries of a burst overlap.
const DELAY: Duration = Duration::from_millis(100);

/// Gives this thread and the processes that it starts a `/etc/resolv.conf` that names [`OF_HOSTS`].
pub fn replace_resolv_conf() -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    // The mounts stop propagating outward, and are then shared with the engines' namespaces again.
    for propagation in [MsFlags::MS_SLAVE, MsFlags::MS_SHARED] {
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | propagation, None::<&str>)?;
    }
    let file = format!("{}/resolv.conf", env!("CARGO_TARGET_TMPDIR"));
    let content = format!("nameserver {OF_HOSTS}\nsearch {SEARCH}\n");
    // Tests that run at the same time share the file, so it must never be truncated.
    let open = std::fs::File::options().write(true).create(true).truncate(false).open(&file)?;
    io::Write::write_all(&mut &open, content.as_bytes())?;
    open.set_len(content.len() as u64)?;
    mount(Some(&*file), "/etc/resolv.conf", None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .context("mounting resolv.conf")
}

/// The servers run until the process ends.
#[derive(Clone, Default)]
pub struct Upstreams {
    queried: Arc<Mutex<Vec<String>>>,
}

impl Upstreams {
    pub fn start(lab: &Lab) -> Result<Upstreams> {
        let (upstreams, outside) = (Upstreams::default(), &lab.state.client.netns);
        for address in [OF_HOSTS, CUSTOM] {
            netns::ip(&["-n", outside, "address", "add", &format!("{address}/32"), "dev", "lo"])?;
            let udp = netns::inside(outside, || UdpSocket::bind((address, 53)))??;
            let tcp = netns::inside(outside, || TcpListener::bind((address, 53)))??;
            SockRef::from(&udp).set_recv_buffer_size(1 << 20)?;
            let (for_udp, for_tcp) = (upstreams.clone(), upstreams.clone());
            std::thread::spawn(move || for_udp.serve_udp(address, &udp));
            std::thread::spawn(move || for_tcp.serve_tcp(address, &tcp));
        }
        Ok(upstreams)
    }

    /// Whether either server has received a query for the fully qualified name.
    pub fn has_seen(&self, name: &str) -> bool {
        self.queried.lock().unwrap().iter().any(|seen| seen == name)
    }

    fn serve_udp(&self, address: Ipv4Addr, socket: &UdpSocket) {
        let mut buffer = [0; 1500];
        std::thread::scope(|scope| {
            while let Ok((len_bytes, from)) = socket.recv_from(&mut buffer) {
                let Ok(query) = Message::from_vec(&buffer[..len_bytes]) else { continue };
                scope.spawn(move || {
                    let response = self.respond(address, &query);
                    let mut bytes = response.to_vec().unwrap();
                    if bytes.len() > query.max_payload().into() {
                        bytes = response.truncate().to_vec().unwrap();
                    }
                    socket.send_to(&bytes, from)
                });
            }
        });
    }

    fn serve_tcp(&self, address: Ipv4Addr, listener: &TcpListener) {
        std::thread::scope(|scope| {
            for stream in listener.incoming().flatten() {
                scope.spawn(move || {
                    while let Ok(query) = dns::read_framed(&stream) {
                        let _ = dns::write_framed(&stream, &self.respond(address, &query));
                    }
                });
            }
        });
    }

    /// Only `public.dev`, `intranet` in the search domain and the names below `example.test` exist.
    fn respond(&self, address: Ipv4Addr, query: &Message) -> Message {
        let mut response = Message::response(query.metadata.id, OpCode::Query);
        response.metadata.recursion_desired = query.metadata.recursion_desired;
        response.metadata.recursion_available = true;
        let question = &query.queries[0];
        response.add_query(question.clone());
        let name = question.name.to_ascii().to_lowercase();
        self.queried.lock().unwrap().push(name.clone());
        if name.starts_with("slow") {
            std::thread::sleep(DELAY);
        }
        if !(name.ends_with(".example.test.") || name == "public.dev." || name == format!("intranet.{SEARCH}.")) {
            response.metadata.response_code = ResponseCode::NXDomain;
            return response;
        }
        let data = match question.query_type {
            RecordType::A if name.starts_with("large") => {
                (0..LARGE_RECORDS).map(|last| RData::A(A::new(192, 0, 2, last))).collect()
            }
            RecordType::A => vec![RData::A(A(address))],
            RecordType::TXT => vec![RData::TXT(TXT::try_new(std::iter::once(&b"text"[..])).unwrap())],
            _ => Vec::new(),
        };
        response.add_answers(data.into_iter().map(|data| Record::from_rdata(question.name.clone(), 300, data)));
        response
    }
}

//! The DNS server of one host: listens, swaps views, answers `remuda dns`.

pub(crate) mod batch;
pub(crate) mod chase;
pub(crate) mod errand;
pub(crate) mod gather;
pub(crate) mod shared;
pub mod sockets;
pub(crate) mod tcp;
pub mod trace;
pub(crate) mod udp;

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use hickory_proto::op::Message;
use hickory_proto::rr::RecordType;
use remuda_api::resource::DnsAnswer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use crate::answer::reply::{Reply, Transport};
use crate::forward::upstreams::Upstreams;
use crate::forward::{Forwarder, in_flight_limit, refresh};
use crate::limit::Limit;
use crate::server::sockets::{Sockets, failed};
use crate::stats::{Counters, Stats};
use crate::view::View;
use crate::wire::cookie::Secret;
use crate::wire::message::write_query;

use self::shared::Shared;
pub use self::sockets::StartError;

/// Answers from start to drop; sockets, threads and tasks end with it. Where [others keep](Sockets::kept) the sockets, UDP is
/// served until this process ends.
pub struct Server {
    pub(crate) shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    threads: udp::Threads,
    handles: Vec<AbortHandle>,
    _tasks: JoinSet<()>,
}

/// Why a name cannot be looked up at all.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("`{0}` is not a valid DNS name: each label must have 1 to 63 characters, and the name at most 253")]
    Name(String),
    #[error("`{0}` is not a DNS record type; use a name such as A, AAAA, PTR or TXT, or a number such as TYPE65")]
    Kind(String),
    #[error("{0} is not an address of this host or of one of its containers, so the DNS server would not respond")]
    UnknownAsker(IpAddr),
    #[error("cannot parse the upstream resolver's response for `{name}`: {cause}")]
    Upstream { name: String, cause: String },
}

impl Server {
    /// Listens on every address of `listen`, UDP and TCP, by new sockets ([`Sockets::open`]). Must be called inside a
    /// tokio runtime.
    pub fn start(listen: Vec<SocketAddr>, view: View, upstreams: Upstreams) -> Result<Server, StartError> {
        let sockets = listen.into_iter().map(Sockets::open).collect::<Result<_, _>>()?;
        Server::serve(sockets, view, upstreams)
    }

    /// The same by these.
    pub fn serve(sockets: Vec<Sockets>, view: View, upstreams: Upstreams) -> Result<Server, StartError> {
        Server::serve_within(sockets, view, upstreams, in_flight_limit())
    }

    pub(crate) fn serve_within(
        sockets: Vec<Sockets>,
        view: View,
        upstreams: Upstreams,
        in_flight: Limit,
    ) -> Result<Server, StartError> {
        let addresses: Vec<SocketAddr> = sockets.iter().map(|sockets| sockets.address).collect();
        let (forwarder, due) = Forwarder::new(upstreams, addresses.clone());
        let shared = Arc::new(Shared {
            view: RwLock::new(view),
            edition: AtomicU64::new(0),
            forwarder: Arc::new(forwarder),
            own_forwarders: RwLock::default(),
            in_flight,
            counters: Counters::default(),
            secret: Secret(rand::random()),
        });
        shared.update_forwarders(&shared.view());
        let are_kept = sockets.iter().any(|sockets| sockets.are_kept);
        let (mut threads, mut tasks) = (udp::Threads::new(are_kept), JoinSet::new());
        let (forwards, waiting) = mpsc::unbounded_channel();
        let refreshing = shared.clone();
        let mut handles = vec![
            tasks.spawn(async move { refresh(&refreshing.forwarder, &refreshing.counters, due).await }),
            tasks.spawn(udp::forward(waiting, shared.clone())),
        ];
        for Sockets { address, udp, tcp, .. } in sockets {
            for socket in udp {
                let started = threads.add(socket, shared.clone(), forwards.clone());
                started.map_err(failed(address, "udp"))?;
            }
            let tcp = TcpListener::from_std(tcp).map_err(failed(address, "tcp"))?;
            handles.push(tasks.spawn(tcp::serve(tcp, shared.clone())));
        }
        Ok(Server { shared, addresses, threads, handles, _tasks: tasks })
    }

    /// Whether one of its threads or tasks has ended. Before [`Server::end`], only a panic causes that.
    pub fn has_stopped(&self) -> bool {
        self.threads.has_stopped() || self.handles.iter().any(AbortHandle::is_finished)
    }

    /// No UDP query is taken any more, whoever keeps the sockets.
    pub fn end(&self) {
        self.threads.end();
    }

    /// From here on, queries are answered from `view`.
    pub fn publish(&self, mut view: View) {
        view.succeed(&self.shared.view());
        // The old one goes when nobody waits any more.
        self.change(|current| std::mem::swap(current, &mut view));
    }

    /// From here on, queries are answered from the view as `change` leaves it. Meanwhile most names that were asked for
    /// lately are answered as before, and the others wait: be quick.
    pub fn change(&self, change: impl FnOnce(&mut View)) {
        let mut view = self.shared.view.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut view);
        self.shared.update_forwarders(&view);
        self.shared.edition.fetch_add(1, Ordering::Release);
    }

    /// A look at the view that is answered from. Nothing new is published meanwhile.
    pub fn look<T>(&self, look: impl FnOnce(&View) -> T) -> T {
        look(&self.shared.view())
    }

    /// What `asker` would get for `name` and record type `kind` over TCP: the same code, forwarding included.
    pub async fn resolve(&self, asker: IpAddr, name: &str, kind: &str) -> Result<DnsAnswer, ResolveError> {
        let packet = question(name, kind)?;
        let reply = self.shared.reply(asker, &packet, Transport::Tcp);
        let bytes = match reply {
            Reply::Send { bytes, .. } => bytes,
            Reply::Forward { query, alias } => self.shared.forward(asker, &query, alias, Transport::Tcp).await,
            Reply::Drop(_) => return Err(ResolveError::UnknownAsker(asker)),
        };
        present(&bytes, name, kind, &self.shared.view())
    }

    /// Counters since the start.
    pub fn stats(&self) -> Stats {
        self.shared.counters.snapshot(self.shared.forwarder.resolvers(), self.threads.not_taken())
    }

    /// Where it listens, port 0 resolved.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }
}

/// The query of somebody who sends nothing but a question.
pub(crate) fn question(name: &str, kind: &str) -> Result<Vec<u8>, ResolveError> {
    let number = kind_number(kind).ok_or_else(|| ResolveError::Kind(kind.to_owned()))?;
    write_query(name, number).ok_or_else(|| ResolveError::Name(name.to_owned()))
}

/// `A`, `aaaa`, `TYPE65`.
fn kind_number(kind: &str) -> Option<u16> {
    let kind = kind.to_ascii_uppercase();
    let by_number = kind.strip_prefix("TYPE").and_then(|number| number.parse().ok());
    by_number.or_else(|| RecordType::from_str(&kind).ok().map(u16::from))
}

fn present(bytes: &[u8], name: &str, kind: &str, view: &View) -> Result<DnsAnswer, ResolveError> {
    let unreadable = |cause: hickory_proto::serialize::binary::DecodeError| ResolveError::Upstream {
        name: name.to_owned(),
        cause: cause.to_string(),
    };
    let message = Message::from_vec(bytes).map_err(unreadable)?;
    let lines = |records: &[hickory_proto::rr::Record]| records.iter().map(ToString::to_string).collect();
    Ok(DnsAnswer {
        name: name.to_owned(),
        kind: kind.to_ascii_uppercase(),
        rcode: rcode_name(u16::from(message.metadata.response_code)),
        answers: lines(&message.answers),
        authority: lines(&message.authorities),
        host: view.host.clone(),
        generation: view.generation(),
        trace: None,
    })
}

fn rcode_name(rcode: u16) -> String {
    const NAMES: [&str; 6] = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"];
    NAMES.get(usize::from(rcode)).map_or_else(|| format!("RCODE{rcode}"), ToString::to_string)
}

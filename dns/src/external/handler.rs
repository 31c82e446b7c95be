//! The hickory request handler: checks the client's address and answers from the current view.

use std::iter;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock, Weak};

use hickory_proto::op::{Edns, Header, HeaderCounts, Message, Metadata, ResponseCode};
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_server::net::runtime::Time;
use hickory_server::net::xfer::Protocol;
use hickory_server::server::{Request, RequestHandler, ResponseHandler, ResponseInfo};
use hickory_server::zone_handler::MessageResponseBuilder;
use ipnetwork::IpNetwork;

use crate::answer::external::respond;
use crate::answer::reply::{Transport, limit_bytes};
use crate::server::Server;
use crate::server::shared::Shared;
use crate::wire::message::{Rcode, UDP_BYTES_MAX, udp_limit_bytes};
use crate::wire::question::{Unread, read};

/// The data that a listener serves: a handle to the view of the host's [`Server`], which starts later than the listener.
/// Without a server, queries get SERVFAIL.
#[derive(Clone, Default)]
pub struct Zone(Arc<RwLock<Weak<Shared>>>);

impl Zone {
    /// Answers from the view of `server` from now on, including every later change to it.
    pub fn follow(&self, server: &Server) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&server.shared);
    }

    fn shared(&self) -> Option<Arc<Shared>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).upgrade()
    }
}

/// The EDNS option for extended errors (RFC 8914). Each error below is its two-byte code and a text.
const EXTENDED_ERROR: u16 = 15;
const PROHIBITED: &[u8] = b"\0\x12the client address is not in a range allowed by --dns-allow";
const NOT_READY: &[u8] = b"\0\x0ethis host has not received its assignment yet";

#[derive(Clone)]
pub(super) struct Handler {
    zone: Zone,
    allowed: Arc<[IpNetwork]>,
    /// The address that this handler's sockets are bound to.
    server_ip: IpAddr,
}

impl Handler {
    pub(super) fn new(zone: Zone, allowed: Vec<IpNetwork>, server_ip: IpAddr) -> Handler {
        Handler { zone, allowed: allowed.into(), server_ip }
    }

    pub(super) fn allows(&self, client: IpAddr) -> bool {
        self.allowed.iter().any(|range| range.contains(client.to_canonical()))
    }

    fn response(&self, request: &Request) -> Message {
        let client = request.src().ip();
        if !self.allows(client) {
            return error(request, ResponseCode::Refused, PROHIBITED);
        }
        let query = match read(request.as_slice()) {
            Ok(query) => query,
            Err(Unread::Refuse(Rcode::NotImp)) => return error(request, ResponseCode::NotImp, &[]),
            Err(_) => return error(request, ResponseCode::FormErr, &[]),
        };
        let Some(shared) = self.zone.shared() else { return error(request, ResponseCode::ServFail, NOT_READY) };
        let transport = if request.protocol() == Protocol::Udp { Transport::Udp } else { Transport::Tcp };
        let told = respond(&shared.view(), &query, self.server_ip, limit_bytes(&query, transport), rand::random());
        let Ok(mut message) = Message::from_vec(&shared.finish(&shared.forwarder, told, client, &query, transport))
        else {
            return error(request, ResponseCode::ServFail, &[]);
        };
        message.metadata.recursion_available = false;
        // hickory limits a UDP response to the payload size in its OPT record.
        if let Some(edns) = &mut message.edns {
            edns.set_max_payload(udp_limit_bytes(&query) as u16);
        }
        message
    }
}

/// A response without records. `why` is an extended error, or empty.
fn error(request: &Request, code: ResponseCode, why: &[u8]) -> Message {
    let mut message = Message::response(request.metadata.id, request.metadata.op_code);
    message.metadata = Metadata::response_from_request(&request.metadata);
    message.metadata.response_code = code;
    if request.edns.is_some() {
        let edns = message.edns.insert(Edns::new());
        edns.set_max_payload(UDP_BYTES_MAX as u16);
        if !why.is_empty() {
            edns.options_mut().insert(EdnsOption::Unknown(EXTENDED_ERROR, why.to_vec()));
        }
    }
    message
}

#[async_trait::async_trait]
impl RequestHandler for Handler {
    async fn handle_request<R: ResponseHandler, T: Time>(&self, request: &Request, mut sender: R) -> ResponseInfo {
        let message = self.response(request);
        let response = MessageResponseBuilder::new(&request.queries, message.edns.as_ref()).build(
            message.metadata,
            &message.answers,
            &message.authorities,
            iter::empty(),
            &message.additionals,
        );
        sender.send_response(response).await.unwrap_or_else(|error| {
            tracing::debug!("cannot send a DNS response to {}: {error}", request.src());
            Header { metadata: message.metadata, counts: HeaderCounts::default() }.into()
        })
    }
}

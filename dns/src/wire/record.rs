//! An answer and its records, before encoding.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crate::view::manner::Manner;
use crate::wire::binding::Binding;
use crate::wire::message::Rcode;

/// An answer before it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub rcode: Rcode,
    /// In the order to send; every owner is the question. What [`Record::Srv`] leads to is said behind them.
    pub records: Vec<Record>,
    /// SOA in the authority section, owned by the question's last so many labels.
    pub soa_labels: Option<usize>,
    pub is_authoritative: bool,
    /// How `records` are sent.
    pub manner: Manner,
    /// With order `nearest`: so many of `records`, from the first, lead to containers of this host. Else 0.
    pub near_count: usize,
}

impl Answer {
    /// Nothing but a code, about what is not ours.
    pub(crate) fn bare(rcode: Rcode) -> Answer {
        let (records, manner) = (Vec::new(), Manner::default());
        Answer { rcode, records, soa_labels: None, is_authoritative: false, manner, near_count: 0 }
    }
}

/// Data of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    A(Ipv4Addr),
    Aaaa(Ipv6Addr),
    /// Full name, no final dot.
    Ptr(String),
    /// Full name, no final dot.
    Cname(String),
    /// A service's port at one name, whose addresses go along in the additional section.
    Srv {
        priority: u16,
        port: u16,
        /// Full name, no final dot.
        target: Arc<str>,
        ips: Vec<IpAddr>,
    },
    Https(Binding),
    Svcb(Binding),
    Ns,
    Soa,
    /// TXT: generation and version of the name server.
    About,
    /// TXT, of at most 255 bytes.
    Text(&'static str),
    /// HINFO "RFC8482": all that type ANY gets.
    Minimal,
}

pub(crate) fn address(ip: IpAddr) -> Record {
    match ip {
        IpAddr::V4(ip) => Record::A(ip),
        IpAddr::V6(ip) => Record::Aaaa(ip),
    }
}

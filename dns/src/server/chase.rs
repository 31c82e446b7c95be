//! Behind a name of ours that leads to another one: a client asks once and hears both, our CNAME and what it is for.
//!
//! Stub resolvers do not go on by themselves, so an answer with a CNAME alone would be no address to them.

use std::borrow::Cow;
use std::net::IpAddr;
use std::str::FromStr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{Name, RData, Record};

use crate::answer::reply::{Reply, Transport, limit_bytes};
use crate::forward::Forwarder;
use crate::server::shared::Shared;
use crate::wire::cut::cut;
use crate::wire::heard::rcode;
use crate::wire::message::{HEADER_BYTES, Rcode, TCP_BYTES_MAX, TTL_SECONDS, UDP_BYTES_MAX, write_empty, write_query};
use crate::wire::options::Told;
use crate::wire::question::Query;

impl Shared {
    /// The answer to `query`, which means the first of `names` that exists.
    pub(crate) async fn ask_first(
        &self,
        forwarder: &Forwarder,
        asker: IpAddr,
        query: &Query<'_>,
        names: &[String],
        transport: Transport,
    ) -> Told {
        for name in names {
            let told = self.ask_alias(forwarder, asker, query, name, transport).await;
            // After a failure nobody knows whether the next one is meant.
            if rcode(&told.bytes) != Rcode::NxDomain as u8 {
                return told;
            }
        }
        write_empty(query, Rcode::NxDomain, false).into()
    }

    /// The answer to `query`, whose name leads to `alias`.
    pub(crate) async fn ask_alias(
        &self,
        forwarder: &Forwarder,
        asker: IpAddr,
        query: &Query<'_>,
        alias: &str,
        transport: Transport,
    ) -> Told {
        let (mut chain, mut why) = (Chain::default(), Cow::default());
        let mut next = chain.lead(None, alias);
        while let Some(name) = next {
            next = match self.behind(forwarder, asker, &name, query.kind).await {
                Behind::Name(target) => chain.lead(Some(&name), &target),
                Behind::Told(told) => {
                    why = told.why;
                    chain.hear(&told.bytes, query.kind)
                }
            };
        }
        let bytes = chain.write(query, limit_bytes(query, transport));
        Told { bytes: bytes.unwrap_or_else(|| write_empty(query, Rcode::ServFail, false)), why }
    }

    /// What is said of `name` here or by the upstreams.
    async fn behind(&self, forwarder: &Forwarder, asker: IpAddr, name: &str, kind: u16) -> Behind {
        let Some(packet) = write_query(name, kind) else { return Behind::Told(Vec::new().into()) };
        match self.reply(asker, &packet, Transport::Tcp) {
            Reply::Send { bytes, .. } => Behind::Told(bytes.into()),
            Reply::Forward { alias: Some(target), .. } => Behind::Name(target),
            Reply::Forward { query, alias: None } => {
                Behind::Told(forwarder.ask(&query, Transport::Tcp, &self.counters).await)
            }
            Reply::Drop(_) => Behind::Told(Vec::new().into()),
        }
    }
}

enum Behind {
    /// Another name of ours that leads on to this one.
    Name(String),
    Told(Told),
}

/// Most names one after the other; what leads further leads nowhere.
const NAMES_MAX: usize = 10;

/// What was found from name to name.
#[derive(Default)]
struct Chain {
    /// Asked for so far, in lower case.
    names: Vec<String>,
    /// The first is owned by the question, whatever it says.
    answers: Vec<Record>,
    /// What stands at the end; `None` = nobody said.
    end: Option<Message>,
}

impl Chain {
    /// One of our names leads from `owner`, or from the question, to `target`, which is to be asked for next; `None` = it
    /// was, or is one too many.
    fn lead(&mut self, owner: Option<&str>, target: &str) -> Option<String> {
        let next = self.go_on(target)?;
        let name = |text: &str| Name::from_str(&format!("{text}.")).ok();
        let owner = owner.map_or_else(|| Some(Name::root()), name)?;
        self.answers.push(Record::from_rdata(owner, TTL_SECONDS, RData::CNAME(CNAME(name(target)?))));
        Some(next)
    }

    fn go_on(&mut self, target: &str) -> Option<String> {
        let target = target.to_ascii_lowercase();
        if self.names.len() >= NAMES_MAX || self.names.contains(&target) {
            return None;
        }
        self.names.push(target.clone());
        Some(target)
    }

    /// `told` is what is said of the last name. Resolvers follow names themselves; where one did not, it returns the next.
    fn hear(&mut self, told: &[u8], kind: u16) -> Option<String> {
        let mut told = Message::from_vec(told).ok()?;
        let answers = std::mem::take(&mut told.answers);
        let is_end = |record: &Record| u16::from(record.record_type()) == kind;
        let is_whole = answers.iter().any(is_end) || !told.authorities.is_empty();
        let last = answers.last().and_then(|record| match &record.data {
            RData::CNAME(CNAME(target)) if !is_whole => Some(target.to_ascii().trim_end_matches('.').to_owned()),
            _ => None,
        });
        self.answers.extend(answers);
        let is_cut_off = last.is_some() && told.metadata.response_code == ResponseCode::NoError;
        match last.filter(|_| is_cut_off) {
            Some(target) => self.go_on(&target),
            None => {
                self.end = Some(told);
                None
            }
        }
    }

    /// One answer to `query` of at most `limit_bytes`. `None` = it cannot be written.
    fn write(mut self, query: &Query, limit_bytes: usize) -> Option<Vec<u8>> {
        let asked = Message::from_vec(query.packet).ok()?;
        self.answers.first_mut()?.name = asked.queries.first()?.name().clone();
        let mut answer = Message::new(query.id, MessageType::Response, OpCode::Query);
        answer.metadata.authoritative = true;
        answer.metadata.recursion_desired = query.recursion_desired;
        answer.metadata.recursion_available = true;
        answer.metadata.checking_disabled = query.checking_disabled;
        answer.metadata.response_code =
            self.end.as_ref().map_or(ResponseCode::ServFail, |end| end.metadata.response_code);
        answer.add_queries(asked.queries);
        answer.add_answers(self.answers).add_authorities(self.end.into_iter().flat_map(|end| end.authorities));
        if let Some(edns) = query.edns {
            let mut ours = Edns::new();
            ours.set_max_payload(UDP_BYTES_MAX as u16).set_dnssec_ok(edns.dnssec_ok);
            answer.set_edns(ours);
        }
        let mut bytes = answer.to_vec().ok()?;
        // As the client spelt it (0x20).
        bytes.get_mut(HEADER_BYTES..HEADER_BYTES + query.question.len())?.copy_from_slice(query.question);
        Some(cut(bytes, query, limit_bytes.min(TCP_BYTES_MAX)))
    }
}

//! What happened so far, as plain counters: no log line per query, no lock.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use remuda_api::dns::DnsWay;

use crate::answer::reply::Silence;
use crate::histogram::{Histogram, Times};
use crate::waiting::Shed;
use crate::wire::heard::rcode;
use crate::wire::message::{A, AAAA, ANY, CNAME, HTTPS, MX, NS, PTR, Rcode, SOA, SRV, TXT};

/// A snapshot of all counters since the server started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    counts: [u64; COUNTERS.len()],
    /// How long answers took, by how they came to be.
    pub times: Vec<(DnsWay, Times)>,
    /// The host's resolvers, each with whether it answered when it was asked last; one that never was counts as well.
    pub resolvers: Vec<(SocketAddr, bool)>,
}

/// Upper ends in microseconds: a copy takes ten, a resolver far away is given up after 4.5 s.
const TIMES_US: &[u64] = &[
    10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000,
];

impl Stats {
    pub fn get(&self, counter: Counter) -> u64 {
        self.counts[counter as usize]
    }

    /// Metric name, label and value of its one label, count: ready for an exporter.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, (&'static str, &'static str), u64)> + '_ {
        COUNTERS.iter().zip(self.counts).map(|((_, metric, label, value), count)| (*metric, (*label, *value), count))
    }
}

macro_rules! counters {
    ($($counter:ident: $metric:literal $label:ident = $value:literal;)*) => {
        /// One thing that is counted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Counter { $($counter,)* }
        const COUNTERS: &[(Counter, &str, &str, &str)] =
            &[$((Counter::$counter, $metric, stringify!($label), $value),)*];
    };
}
counters! {
    QueriesUdp: "dns_queries_total" transport = "udp";
    QueriesTcp: "dns_queries_total" transport = "tcp";
    NoError: "dns_answers_total" rcode = "NOERROR";
    FormErr: "dns_answers_total" rcode = "FORMERR";
    ServFail: "dns_answers_total" rcode = "SERVFAIL";
    NxDomain: "dns_answers_total" rcode = "NXDOMAIN";
    NotImp: "dns_answers_total" rcode = "NOTIMP";
    Refused: "dns_answers_total" rcode = "REFUSED";
    BadVers: "dns_answers_total" rcode = "BADVERS";
    OtherCode: "dns_answers_total" rcode = "other";
    KindA: "dns_answered_types_total" type = "A";
    KindAaaa: "dns_answered_types_total" type = "AAAA";
    KindPtr: "dns_answered_types_total" type = "PTR";
    KindSrv: "dns_answered_types_total" type = "SRV";
    KindTxt: "dns_answered_types_total" type = "TXT";
    KindHttps: "dns_answered_types_total" type = "HTTPS";
    KindMx: "dns_answered_types_total" type = "MX";
    KindCname: "dns_answered_types_total" type = "CNAME";
    KindNs: "dns_answered_types_total" type = "NS";
    KindSoa: "dns_answered_types_total" type = "SOA";
    KindAny: "dns_answered_types_total" type = "ANY";
    KindOther: "dns_answered_types_total" type = "other";
    Forwarded: "dns_forwards_total" result = "answered";
    ForwardKnown: "dns_forwards_total" result = "known";
    ForwardStale: "dns_forwards_total" result = "stale";
    ForwardNever: "dns_forwards_total" result = "never_leaves_the_host";
    ForwardTruncated: "dns_forwards_total" result = "truncated";
    ForwardFailed: "dns_forwards_total" result = "no_upstream_answered";
    ForwardWithoutUpstream: "dns_forwards_total" result = "no_upstream_configured";
    ForwardOverLimit: "dns_forwards_total" result = "over_limit";
    ForwardGaveWay: "dns_forwards_total" result = "gave_way";
    UpstreamQueries: "dns_upstream_total" event = "queries";
    UpstreamErrors: "dns_upstream_total" event = "timeouts_and_errors";
    UpstreamCut: "dns_upstream_total" event = "truncated";
    UpstreamMisspelt: "dns_upstream_total" event = "spelt_otherwise";
    UpstreamRefreshes: "dns_upstream_total" event = "refreshes";
    UpstreamForgeries: "dns_upstream_total" event = "answers_to_nothing_asked";
    DropUnknownAsker: "dns_drops_total" reason = "unknown_asker";
    DropDenied: "dns_drops_total" reason = "policy_egress";
    DropNotAQuery: "dns_drops_total" reason = "not_a_query";
    DropAskerOverBudget: "dns_drops_total" reason = "asker_over_budget";
    DropOverload: "dns_drops_total" reason = "overload";
    DropNotTaken: "dns_drops_total" reason = "receive_buffer_full";
    DropSocketFull: "dns_drops_total" reason = "send_buffer_full";
    DropTcpLimit: "dns_drops_total" reason = "tcp_connection_limit";
    DropTcpGaveWay: "dns_drops_total" reason = "tcp_connection_gave_way";
    DropTcpBadLength: "dns_drops_total" reason = "tcp_bad_length";
}

/// The counters themselves.
pub(crate) struct Counters {
    counts: [AtomicU64; COUNTERS.len()],
    /// By [`DnsWay`]; the kernel's has none.
    times: [Histogram; DnsWay::ALL.len()],
}

impl Default for Counters {
    /// All zero; by hand, as arrays of more than 32 have no default.
    fn default() -> Counters {
        let times = DnsWay::ALL.map(|_| Histogram::new(TIMES_US));
        Counters { counts: std::array::from_fn(|_| AtomicU64::new(0)), times }
    }
}

impl Counters {
    pub(crate) fn add(&self, counter: Counter) {
        self.counts[counter as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// So many answers took so long each.
    pub(crate) fn took(&self, way: DnsWay, took: Duration, count: u32) {
        self.times[way as usize].add(took, count);
    }

    /// `not_taken`: what the kernel counted of [`Counter::DropNotTaken`].
    pub(crate) fn snapshot(&self, resolvers: Vec<(SocketAddr, bool)>, not_taken: u64) -> Stats {
        let timed = DnsWay::ALL.into_iter().filter(|way| *way != DnsWay::Kernel);
        let times = timed.map(|way| (way, self.times[way as usize].times())).collect();
        let mut counts = std::array::from_fn(|at| self.counts[at].load(Ordering::Relaxed));
        counts[Counter::DropNotTaken as usize] = not_taken;
        Stats { counts, times, resolvers }
    }

    /// An answer of our own.
    pub(crate) fn add_answer(&self, rcode: Rcode, kind: Option<u16>) {
        self.add(match rcode {
            Rcode::NoError => Counter::NoError,
            Rcode::FormErr => Counter::FormErr,
            Rcode::ServFail => Counter::ServFail,
            Rcode::NxDomain => Counter::NxDomain,
            Rcode::NotImp => Counter::NotImp,
            Rcode::Refused => Counter::Refused,
            Rcode::BadVers => Counter::BadVers,
        });
        self.add_kind(kind);
    }

    /// An answer to a question that was one for others, whoever it came from: they may say any code.
    pub(crate) fn add_handed_on(&self, answer: &[u8], kind: u16) {
        const OURS: [Rcode; 6] =
            [Rcode::NoError, Rcode::FormErr, Rcode::ServFail, Rcode::NxDomain, Rcode::NotImp, Rcode::Refused];
        match OURS.into_iter().find(|ours| *ours as u8 == rcode(answer)) {
            Some(ours) => self.add_answer(ours, Some(kind)),
            None => {
                self.add(Counter::OtherCode);
                self.add_kind(Some(kind));
            }
        }
    }

    fn add_kind(&self, kind: Option<u16>) {
        self.add(match kind {
            Some(A) => Counter::KindA,
            Some(AAAA) => Counter::KindAaaa,
            Some(PTR) => Counter::KindPtr,
            Some(SRV) => Counter::KindSrv,
            Some(TXT) => Counter::KindTxt,
            Some(HTTPS) => Counter::KindHttps,
            Some(MX) => Counter::KindMx,
            Some(CNAME) => Counter::KindCname,
            Some(NS) => Counter::KindNs,
            Some(SOA) => Counter::KindSoa,
            Some(ANY) => Counter::KindAny,
            _ => Counter::KindOther,
        });
    }

    pub(crate) fn add_silence(&self, silence: Silence) {
        self.add(match silence {
            Silence::UnknownAsker => Counter::DropUnknownAsker,
            Silence::Denied => Counter::DropDenied,
            Silence::NotAQuery => Counter::DropNotAQuery,
        });
    }

    /// A question that came over UDP.
    pub(crate) fn add_shed(&self, why: Shed) {
        self.add(Counter::QueriesUdp);
        self.add(match why {
            Shed::AskerOverBudget => Counter::DropAskerOverBudget,
            Shed::Overload => Counter::DropOverload,
        });
    }
}

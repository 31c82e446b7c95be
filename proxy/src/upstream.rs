//! Chooses among the backends of a route: by weight, by load, by sticky cookie, and around those that failed.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use http::{HeaderMap, HeaderValue, header};
use remuda_load::kernel::{CANDIDATES_MAX, Choice, candidate};
use remuda_routes::{AdaptiveBackend, BackendProtocol, BackendTls, Cookie, SameSite};
use remuda_sys::clock::boot_ns;

use crate::backend::{Connector, Trust};
use crate::meter::{Meter, Meters};

/// How long a backend that accepted no connection is avoided. Health checks remove it for longer.
const AVOID_NS: u64 = 3_000_000_000;
/// 2^32 divided by the golden ratio. Its multiples spread evenly, so heavy backends get no long runs of requests.
const GOLDEN_STEP: u32 = 0x9e37_79b9;

#[derive(Debug)]
pub(crate) struct Upstream {
    pub protocol: BackendProtocol,
    pub backends: Box<[Backend]>,
    total_weight: u64,
    has_equal_weights: bool,
    turn: AtomicU32,
}

#[derive(Debug)]
pub(crate) struct Backend {
    pub address: SocketAddr,
    pub weight: u32,
    pub protocol: BackendProtocol,
    pub tls: Option<Box<Connector>>,
    /// The DNS name that led to the address.
    name: Option<Box<str>>,
    /// It stands for a service that the connection starts.
    pub is_sleeping: bool,
    /// The sum of the weights up to and including this backend.
    weight_end: u64,
    /// The value of the sticky cookie. Every proxy derives the same one.
    id: u64,
    /// 0 if the backend has not failed.
    avoid_until_ns: AtomicU64,
    /// Its responses since the agent last read them: the others, then those with a 5xx status.
    responses: Arc<[AtomicU64; 2]>,
    adaptive: Option<(AdaptiveBackend, Arc<Meter>)>,
}

/// Backends with the same key share their connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PoolKey {
    pub address: SocketAddr,
    tls_id: Option<u128>,
}

impl Upstream {
    /// `resolved` are the backends that the upstream's DNS names lead to, each with its name.
    pub(crate) fn new(
        name: &str,
        upstream: &remuda_routes::Upstream,
        resolved: &[(remuda_routes::Backend, &str)],
    ) -> Result<Upstream, String> {
        let other_protocols: HashMap<_, _> = upstream.other_protocols.iter().copied().collect();
        // While an update turns TLS off, the settings that verified the old containers are gone.
        let unverified = BackendTls { insecure_skip_verify: true, ..BackendTls::default() };
        let tls = match upstream.protocol {
            BackendProtocol::Https => Some(&upstream.tls),
            _ => other_protocols.values().any(|other| *other == BackendProtocol::Https).then_some(&unverified),
        };
        let trust = tls.map(Trust::new).transpose()?;
        let fixed = upstream.backends.iter().map(|backend| (*backend, None));
        let all = fixed.chain(resolved.iter().map(|(backend, dns_name)| (*backend, Some(*dns_name))));
        let (mut backends, mut total_weight) = (Vec::with_capacity(upstream.backends.len() + resolved.len()), 0);
        for (remuda_routes::Backend { address, weight }, dns_name) in all {
            total_weight += u64::from(weight);
            let protocol = other_protocols.get(&address).copied().unwrap_or(upstream.protocol);
            let trust = trust.as_ref().filter(|_| protocol == BackendProtocol::Https);
            backends.push(Backend {
                protocol,
                is_sleeping: upstream.sleeping.contains(&address.ip()),
                address,
                weight,
                tls: trust.map(|trust| trust.connector(dns_name, address.ip()).map(Box::new)).transpose()?,
                name: dns_name.map(Box::from),
                weight_end: total_weight,
                id: (crate::digest::short(format!("{name} {address}").as_bytes()) >> 64) as u64,
                responses: Default::default(),
                adaptive: None,
                avoid_until_ns: AtomicU64::new(0),
            });
        }
        let has_equal_weights = backends.windows(2).all(|pair| pair[0].weight == pair[1].weight);
        let (protocol, backends) = (upstream.protocol, backends.into());
        Ok(Upstream { protocol, backends, total_weight, has_equal_weights, turn: AtomicU32::new(0) })
    }

    /// Shares the counters of the backends that `before` has too, because requests in progress still count there.
    pub(crate) fn with_counts_of(mut self, before: Option<&Upstream>) -> Upstream {
        let known: HashMap<_, _> =
            before.iter().flat_map(|before| &before.backends).map(|one| (one.address, &one.responses)).collect();
        for backend in &mut self.backends {
            if let Some(responses) = known.get(&backend.address) {
                backend.responses.clone_from(responses);
            }
        }
        self
    }

    pub(crate) fn with_meters(mut self, adaptive: &[AdaptiveBackend], meters: &mut Meters) -> Upstream {
        let adaptive: HashMap<_, _> = adaptive.iter().map(|one| (one.ip, one)).collect();
        for backend in &mut self.backends {
            backend.adaptive = adaptive.get(&backend.address.ip()).map(|one| (**one, meters.get(one.id)));
        }
        self
    }

    /// The next backend. It is one that failed recently, or the one in `failed`, only if there is no other.
    pub(crate) fn choose(&self, failed: Option<SocketAddr>) -> Option<&Backend> {
        if self.total_weight == 0 {
            return None;
        }
        let turn = self.turn.fetch_add(1, Relaxed);
        let first = if self.has_equal_weights {
            turn as usize % self.backends.len()
        } else {
            let point = (u128::from(turn.wrapping_mul(GOLDEN_STEP)) * u128::from(self.total_weight)) >> 32;
            self.backends.partition_point(|backend| u128::from(backend.weight_end) <= point)
        };
        let (before, after) = self.backends.split_at(self.by_load(first, turn, failed).unwrap_or(first));
        let others = || after.iter().chain(before).filter(|b| b.weight > 0 && Some(b.address) != failed);
        others().find(|backend| !backend.is_avoided()).or_else(|| others().next()).or(after.first())
    }

    /// The position of the backend that takes the place of the one at `first`. `None` unless that one is adaptive.
    fn by_load(&self, first: usize, turn: u32, failed: Option<SocketAddr>) -> Option<usize> {
        let Backend { adaptive: Some((own, _)), weight, .. } = self.backends.get(first)? else { return None };
        let (count, start, now_ns) = (self.backends.len() as u32, first as u32, boot_ns());
        let mut choice = Choice::new(start, (now_ns as u32).wrapping_add(turn).wrapping_mul(GOLDEN_STEP));
        for position in (0..count.min(CANDIDATES_MAX)).filter_map(|index| candidate(start, index, count)) {
            let backend = &self.backends[position as usize];
            if let Some((other, meter)) = &backend.adaptive
                && (other.group, backend.weight) == (own.group, *weight)
                && Some(backend.address) != failed
                && !backend.is_avoided()
                && !choice.consider(position, meter.weight(now_ns).unwrap_or(other.resting), meter.open(now_ns))
            {
                break;
            }
        }
        Some(choice.result() as usize)
    }

    /// The backend that a request's cookie names, if it can still be used.
    pub(crate) fn sticky(&self, cookie: &Cookie, headers: &HeaderMap) -> Option<&Backend> {
        let lines = headers.get_all(header::COOKIE).into_iter();
        let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let values =
            pairs.filter_map(|pair| pair.trim_ascii().strip_prefix(cookie.name.as_bytes())?.strip_prefix(b"="));
        let mut ids = values.filter_map(|value| u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok());
        ids.find_map(|id| self.backends.iter().find(|backend| backend.id == id && !backend.is_avoided()))
    }
}

impl Backend {
    pub(crate) fn key(&self) -> PoolKey {
        PoolKey { address: self.address, tls_id: self.tls.as_ref().map(|tls| tls.id) }
    }

    /// The `Host` header for a route that does not pass on the client's.
    pub(crate) fn host(&self) -> Option<HeaderValue> {
        let (port, default_port) = (self.address.port(), if self.tls.is_some() { 443 } else { 80 });
        let host = match &self.name {
            Some(name) if port == default_port => name.to_string(),
            Some(name) => format!("{name}:{port}"),
            None => self.address.to_string(),
        };
        host.try_into().ok()
    }

    /// `None` unless the backend is adaptive.
    pub(crate) fn meter(&self) -> Option<&Arc<Meter>> {
        self.adaptive.as_ref().map(|(_, meter)| meter)
    }

    pub(crate) fn count_response(&self, is_server_error: bool) {
        self.responses[usize::from(is_server_error)].fetch_add(1, Relaxed);
    }

    /// Its address, responses and 5xx responses since the last call. `None` if it has had none.
    pub(crate) fn take_responses(&self) -> Option<(std::net::IpAddr, u64, u64)> {
        let [others, errors] = self.responses.each_ref().map(|count| count.swap(0, Relaxed));
        (others + errors > 0).then_some((self.address.ip(), others + errors, errors))
    }

    pub(crate) fn avoid(&self) {
        self.avoid_until_ns.store(boot_ns() + AVOID_NS, Relaxed);
    }

    pub(crate) fn is_avoided(&self) -> bool {
        let until_ns = self.avoid_until_ns.load(Relaxed);
        until_ns != 0 && boot_ns() < until_ns
    }

    /// The `Set-Cookie` value that brings a client back to this backend.
    pub(crate) fn set_cookie(&self, cookie: &Cookie) -> Option<HeaderValue> {
        let same_site = cookie.same_site.map(|same_site| match same_site {
            SameSite::None => "SameSite=None",
            SameSite::Lax => "SameSite=Lax",
            SameSite::Strict => "SameSite=Strict",
        });
        let parts = [
            Some(format!("{}={:016x}; Path=/", cookie.name, self.id)),
            cookie.domain.as_ref().map(|domain| format!("Domain={domain}")),
            cookie.max_age_seconds.map(|seconds| format!("Max-Age={seconds}")),
            cookie.secure.then(|| "Secure".to_owned()),
            cookie.http_only.then(|| "HttpOnly".to_owned()),
            same_site.map(str::to_owned),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ").into_bytes().try_into().ok()
    }
}

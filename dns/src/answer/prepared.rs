//! Names of services with their answers, for the kernel's programs, which answer on the interface of who asks.
//!
//! What is prepared is what [`crate::answer::reply`] would send: the same view is asked by the same code. What does not fit (many
//! members, long names, other names) is left out, and the name server answers it.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr};

use remuda_abi::addr::ip_be;
use remuda_abi::dns::{
    NAME_DEFERRED, NAME_UNSERVED, NAME_V4_ONLY, NAME_V6_INSIDE, NameAnswer, NameKey, SCOPE_BARE_ONLY, Zone,
};
use remuda_api::assignment::Service;

use crate::answer::why::is_unserved;
use crate::answer::{Answer, Decision, Record, address, cluster, in_order};
use crate::view::cluster::Cluster;
use crate::view::manner::Manner;
use crate::view::{Asker, View, ZONE, is_alias};
use crate::wire::message::{A, AAAA, HEADER_BYTES, Rcode, soa_record, write_query};
use crate::wire::question::read;

/// Names that some services are called by, and what they answer now: nothing = no more, or not for the kernel.
pub type Prepared = Vec<(NameKey, Option<NameAnswer>)>;

/// Numbers for askers that see the same bare names. A number is never given to others.
#[derive(Default)]
pub struct Scopes {
    numbers: HashMap<Asker, u32>,
    last: u32,
}

/// Who sees whose bare names now.
pub struct Asking {
    /// Scope of each asker on this host that has one.
    pub askers: HashMap<Ipv4Addr, u32>,
    /// Scopes that nobody had before.
    pub new: Vec<u32>,
    /// Scopes that nobody has any more.
    pub gone: Vec<u32>,
}

impl Scopes {
    /// None yet; numbers up to `last` have a meaning elsewhere.
    pub fn after(last: u32) -> Scopes {
        Scopes { numbers: HashMap::new(), last }
    }

    /// Numbers for the askers of `view`.
    pub fn follow(&mut self, view: &View) -> Asking {
        let (mut askers, mut new, mut present) = (HashMap::new(), Vec::new(), BTreeSet::new());
        for (ip, asker) in view.containers_asking() {
            let number = *self.numbers.entry(asker.clone()).or_insert_with(|| {
                self.last += 1;
                new.push(self.last);
                self.last
            });
            present.insert(number);
            if let IpAddr::V4(ip) = ip {
                askers.insert(ip, if asker.is_secluded { number | SCOPE_BARE_ONLY } else { number });
            }
        }
        let gone: Vec<u32> = self.numbers.values().copied().filter(|number| !present.contains(number)).collect();
        self.numbers.retain(|_, number| present.contains(number));
        Asking { askers, new, gone }
    }

    /// What the kernel looks for when `asker` asks for `name`: a bare one among his own, others among everybody's. Nothing where
    /// it passes on all that he asks.
    pub fn key(&self, view: &View, asker: IpAddr, name: &str) -> Option<NameKey> {
        let asker = view.asker(asker).filter(|_| asker.is_ipv4())?;
        let (own, shared) = (self.numbers.get(asker)?, if asker.is_secluded { SCOPE_BARE_ONLY } else { 0 });
        let scope = if name.trim_end_matches('.').contains('.') { shared } else { *own };
        key(scope, &write_query(&name.to_ascii_lowercase(), A)?)
    }

    /// All names of these services as everybody and each scope knows them; `among` these scopes alone, if it says so.
    pub fn prepare<'s>(
        &self,
        view: &View,
        services: impl IntoIterator<Item = &'s Service>,
        among: Option<&[u32]>,
    ) -> Prepared {
        if let Some(cluster) = &view.cluster {
            // No name of a cluster belongs to a scope.
            return if among.is_some() {
                Prepared::new()
            } else {
                of_cluster(view, cluster, &mut services.into_iter())
            };
        }
        let scopes: Vec<(&Asker, u32)> = self
            .numbers
            .iter()
            .map(|(asker, number)| (asker, *number))
            .filter(|(_, number)| among.is_none_or(|among| among.contains(number)))
            .collect();
        let (everybody, environment) = (Asker::default(), String::from_utf8_lossy(&view.environment).into_owned());
        let mut prepared = Prepared::new();
        for service in services {
            let name = format!("{}.{}", service.name, service.stack).to_ascii_lowercase();
            if among.is_none() {
                let full = format!("{name}.{environment}.{ZONE}");
                let is_left_out = is_alias(service) || !view.is_public(service.id);
                prepared.extend([name, full].iter().filter_map(|name| entry(view, &everybody, 0, name, is_left_out)));
            }
            let aliases = service.networks.iter().flat_map(|attachment| &attachment.aliases);
            let bare = aliases.chain([&service.name]).filter(|name| !name.contains('.'));
            let bare: BTreeSet<String> = bare.map(|name| name.to_ascii_lowercase()).collect();
            for (asker, number) in &scopes {
                let leads_on = |name: &str| view.leads_on(asker, name.as_bytes());
                prepared.extend(bare.iter().filter_map(|name| entry(view, asker, *number, name, leads_on(name))));
            }
        }
        prepared
    }
}

/// What goes with "no such data" in answers of this view.
pub fn zone(view: &View) -> Option<Zone> {
    let zone = Zone::new(&soa_record(view.generation()))?;
    let apex = view.cluster.as_ref().and_then(|cluster| key(0, &write_query(&cluster.domain, A)?));
    Some(apex.map_or(zone, |apex| zone.with_complete_suffix(apex.bytes as u8)))
}

/// The kernel denies the names in a cluster domain that have no entry, so each name that exists gets one.
fn of_cluster(view: &View, cluster: &Cluster, services: &mut dyn Iterator<Item = &Service>) -> Prepared {
    let any_client = Asker::default();
    let deferred = |name: &str| {
        let packet = write_query(name, A)?;
        let decision = in_order(view, &any_client, &read(&packet).ok()?);
        let is_missing = matches!(decision, Decision::Answer(Answer { rcode: Rcode::NxDomain, .. }));
        (!is_missing).then(|| NameAnswer { flags: NAME_DEFERRED, ..NameAnswer::default() })
    };
    let prepare = |name: &String| {
        let (key, mut answer) = entry(view, &any_client, 0, name, false)?;
        if let Some(apex) = answer.as_mut().filter(|_| *name == cluster.domain) {
            apex.ips_be[0] = u32::from_ne_bytes(cluster::POD_LABEL);
        }
        Some((key, answer.or_else(|| deferred(name))))
    };
    cluster::names(cluster, services).iter().filter_map(prepare).collect()
}

/// For `name` in lower case; `None`: one the kernel could not be asked for. A name that leads on to other services is the
/// name server's: nobody prepares it anew when only these change.
fn entry(view: &View, asker: &Asker, scope: u32, name: &str, leads_on: bool) -> Option<(NameKey, Option<NameAnswer>)> {
    let (packet, wide) = (write_query(name, A)?, write_query(name, AAAA)?);
    let answer = if leads_on { None } else { answered(view, asker, &packet, &wide) };
    Some((key(scope, &packet)?, answer))
}

/// For the name that `packet`, in lower case, asks for.
fn key(scope: u32, packet: &[u8]) -> Option<NameKey> {
    let question = packet.get(HEADER_BYTES..)?;
    NameKey::new(scope, &question[..question.len() - 4])
}

/// `None`: for the name server, or nobody's.
fn answered(view: &View, asker: &Asker, v4: &[u8], v6: &[u8]) -> Option<NameAnswer> {
    let (v4, v6) = (read(v4).ok()?, read(v6).ok()?);
    let ours = |decision| match decision {
        Decision::Answer(answer @ Answer { rcode: Rcode::NoError, is_authoritative: true, .. }) => Some(answer),
        _ => None,
    };
    let found = ours(in_order(view, asker, &v4))?;
    let wide = ours(in_order(view, asker, &v6))?;
    // The kernel shuffles all addresses, and gives them the default TTL.
    if found.manner != Manner::default() {
        return None;
    }
    // One of the two may have an SOA record; it is owned by the same name.
    let zone_at = found.soa_labels.or(wide.soa_labels).map_or(0, |labels| HEADER_BYTES + v4.name.suffix_at(labels));
    let answer = NameAnswer {
        zone_at: zone_at as u16,
        flags: flags(view, &found.records, &wide.records)
            | if is_unserved(view, asker, &v4) { NAME_UNSERVED } else { 0 },
        ..NameAnswer::default()
    };
    let ips_be = found.records.iter().map(|record| match record {
        Record::A(ip) => Some(ip_be(ip.octets())),
        _ => None,
    });
    answer.with_addresses(&ips_be.collect::<Option<Vec<u32>>>()?)
}

/// What may be said about AAAA to those who hear `found` about A.
fn flags(view: &View, found: &[Record], wide: &[Record]) -> u16 {
    let inside = found.iter().map(|record| match record {
        Record::A(ip) => view.in_prefix6(IpAddr::V4(*ip)).map(address),
        _ => None,
    });
    match wide {
        [] => NAME_V4_ONLY,
        _ if inside.eq(wide.iter().cloned().map(Some)) => NAME_V6_INSIDE,
        _ => 0,
    }
}

//! Encodes the proxy's configuration for the agents that run it.
//!
//! It travels as blobs of the assignment, because agents keep those in memory only. A blob's ID contains the digest of
//! its content, so only parts that changed are sent. There is one part for each service's routes, one for each
//! certificate, and one for the settings and challenges.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use prost::Message;
use remuda_api::assignment::buckets::{Bucketed, Digests};
use remuda_api::assignment::{Assignment, Blob, Delta};
use remuda_api::ingress::{BLOB_PREFIX, FEATURE};
use remuda_api::link::{Update, UpdateKind};
use remuda_decide::publish::digest;
use remuda_decide::state::{Certificate, State};
use remuda_routes::Settings;
use remuda_routes::part::Part;
use sha2::{Digest, Sha256};

use crate::certificates::{self, Cipher, Coverage, SELF_SIGNED};
use crate::compiler::Cache;
use crate::table::{ServiceRoutes, Table};
use crate::{index, outdated, service};

/// The encoded parts, in a stable order. Successive bundles share those that did not change.
#[derive(Default)]
pub struct Bundle(Vec<Arc<Blob>>, OnceLock<Digests>);

/// Keeps the last bundle, which all hosts share, and encodes only the parts that change.
#[derive(Default)]
pub struct Encoder(Mutex<Encoded>);

#[derive(Default)]
struct Encoded {
    /// With the revision of their state: one for current agents, and one for those without [`remuda_routes::FEATURE`].
    bundles: Option<(u64, [Arc<Bundle>; 2])>,
    services: BTreeMap<u32, Arc<ServiceRoutes>>,
    /// For the same two kinds of agents.
    routes: BTreeMap<u32, [Arc<Blob>; 2]>,
    certificates: BTreeMap<String, Arc<Certificate>>,
    default_certificate: String,
    /// By name, each with its host names and whether it is the default.
    served: BTreeMap<String, (Vec<String>, bool, Arc<Blob>)>,
    settings: Arc<Blob>,
}

/// Whether a host runs a proxy, and may therefore have the private keys.
pub fn is_recipient(state: &State, node_id: u32) -> bool {
    recipients(state).any(|id| id == node_id)
}

fn recipients(state: &State) -> impl Iterator<Item = u32> {
    let proxy = state.ingress.is_enabled.then(|| service::proxy(state)).flatten();
    let hosts = proxy.into_iter().flat_map(|proxy| state.containers_of(proxy.id)).map(|container| container.node_id);
    hosts.filter(|node_id| state.has_feature(*node_id, FEATURE))
}

/// Answers [`is_recipient`] for all hosts from one search per revision. It is separate from [`Encoder`], whose lock is held
/// too long for an async task.
#[derive(Default)]
pub struct Recipients {
    last: Mutex<(u64, BTreeSet<u32>)>,
}

impl Recipients {
    pub fn contains(&self, state: &State, node_id: u32) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.0 != state.revision {
            *last = (state.revision, recipients(state).collect());
        }
        last.1.contains(&node_id)
    }
}

impl Encoder {
    /// The bundle for current agents.
    pub fn bundle(&self, state: &State, tables: &Cache, cipher: &dyn Cipher) -> Arc<Bundle> {
        let [current, _] = self.bundles(state, tables, cipher);
        current
    }

    /// The bundle that the agent of a host can read.
    pub fn bundle_for(&self, node_id: u32, state: &State, tables: &Cache, cipher: &dyn Cipher) -> Arc<Bundle> {
        let [current, outdated] = self.bundles(state, tables, cipher);
        if state.has_feature(node_id, remuda_routes::FEATURE) { current } else { outdated }
    }

    fn bundles(&self, state: &State, tables: &Cache, cipher: &dyn Cipher) -> [Arc<Bundle>; 2] {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, bundles)) = last.bundles.as_ref().filter(|(revision, _)| *revision == state.revision) {
            return bundles.clone();
        }
        let table = tables.table(state);
        last.follow_routes(&table);
        last.follow_certificates(state, &table, cipher);
        let orders = state.certificates.values().filter_map(|certificate| certificate.acme.as_ref());
        let challenges = orders.flat_map(|order| order.challenges.clone()).collect();
        let general = encode(&Part { settings: Some(settings(state, &table)), challenges, ..Part::default() });
        if last.settings != general {
            last.settings = general;
        }
        let bundles = [0, 1].map(|kind| {
            let routes = last.routes.values().map(|blobs| &blobs[kind]);
            let blobs = routes.chain([&last.settings]).chain(last.served.values().map(|(_, _, blob)| blob));
            Arc::new(Bundle(blobs.cloned().collect(), OnceLock::new()))
        });
        last.bundles = Some((state.revision, bundles.clone()));
        bundles
    }
}

fn routes_part(service: &ServiceRoutes, has_feature: bool) -> Part {
    let mut part = Part::default();
    for entry in service.installed() {
        if has_feature || !entry.needs_feature() {
            let (route, upstreams) = entry.delivered();
            part.routes.push(route);
            part.upstreams.extend(upstreams);
        } else {
            part.routes.extend(outdated::substitute(&entry.route));
        }
    }
    part
}

impl Encoded {
    fn follow_routes(&mut self, table: &Table) {
        for (id, _) in index::follow(&mut self.services, &table.services, ServiceRoutes::eq) {
            let Some(service) = table.services.get(&id).filter(|service| service.installed().next().is_some()) else {
                self.routes.remove(&id);
                continue;
            };
            let current = encode(&routes_part(service, true));
            let differs = service.installed().any(|entry| entry.needs_feature());
            let outdated = if differs { encode(&routes_part(service, false)) } else { current.clone() };
            self.routes.insert(id, [current, outdated]);
        }
    }

    fn follow_certificates(&mut self, state: &State, table: &Table, cipher: &dyn Cipher) {
        let is_for_proxies = |name: &&str| state.certificates.get(*name).is_some_and(|record| !record.is_for_server);
        let default = table.default_certificate().filter(is_for_proxies);
        let default = default.unwrap_or(SELF_SIGNED);
        let changed = index::follow(&mut self.certificates, &state.certificates, |_, _| false);
        if changed.is_empty() && self.default_certificate == default {
            return;
        }
        default.clone_into(&mut self.default_certificate);
        let (mut previous, coverage) = (std::mem::take(&mut self.served), Coverage::of(state));
        changed.iter().for_each(|(name, _)| drop(previous.remove(name)));
        for (name, certificate) in &state.certificates {
            let is_best = |host: &&String| coverage.find(host).is_some_and(|(best, _)| best == name);
            let hosts: Vec<String> = certificate.hosts.iter().filter(is_best).cloned().collect();
            let is_default = name == default;
            if hosts.is_empty() && !is_default {
                continue;
            }
            let kept =
                previous.remove(name).filter(|(old, was_default, _)| *old == hosts && *was_default == is_default);
            let served = kept.or_else(|| {
                let key_pem = certificates::key_pem(name, certificate, cipher)?;
                let chain_pem = certificate.chain_pem.clone();
                let served = remuda_routes::Certificate { hosts: hosts.clone(), chain_pem, key_pem, is_default };
                let part = Part { certificates: BTreeMap::from([(name.clone(), served)]), ..Part::default() };
                Some((hosts, is_default, encode(&part)))
            });
            self.served.extend(served.map(|served| (name.clone(), served)));
        }
    }
}

fn encode(part: &Part) -> Arc<Blob> {
    let content = serde_json::to_vec(part).unwrap_or_default();
    Arc::new(Blob { id: format!("{BLOB_PREFIX}{}", hex::encode(&Sha256::digest(&content)[..16])), content })
}

impl Bundle {
    /// Each blob is a [`Part`] as JSON.
    pub fn blobs(&self) -> &[Arc<Blob>] {
        &self.0
    }

    /// Adds the digests of the blobs to their buckets.
    pub fn add_digests(&self, digests: &mut Digests) {
        let own = self.1.get_or_init(|| {
            let mut own = Digests::default();
            // Equal parts are one blob of the assignment.
            let ids: BTreeSet<&String> = self.0.iter().map(|blob| &blob.id).collect();
            ids.into_iter().for_each(|id| own.add(Blob::bucket_of(id), digest(id.as_bytes())));
            own
        });
        Blob::BUCKETS.for_each(|bucket| digests.add(bucket, own.get(bucket)));
    }
}

fn settings(state: &State, table: &Table) -> Settings {
    let settings = &state.ingress.settings;
    let any: IpAddr =
        if state.fleet.prefix6.is_some() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let has_names = table.services.values().any(|service| service.has_restricted_names);
    Settings {
        listeners: table.ports(settings).into_iter().map(|port| (port, SocketAddr::new(any, port))).collect(),
        forbidden_ranges: if has_names { crate::settings::forbidden_ranges(state) } else { Vec::new() },
        ..crate::settings::for_proxy(settings)
    }
}

/// An encoded [`Update`] to append to a host's message. `is_full` is the kind of that message, and `sent` is the bundle
/// that the host has received on this stream. Empty if there is nothing to send.
pub fn update(is_full: bool, sent: Option<&Bundle>, next: Option<&Bundle>) -> Vec<u8> {
    let mut old = sent.filter(|_| !is_full).map_or(&[][..], Bundle::blobs);
    let mut new = next.map_or(&[][..], Bundle::blobs);
    let is_shared = |(a, b): &(&Arc<Blob>, &Arc<Blob>)| Arc::ptr_eq(a, b);
    let head = old.iter().zip(new).take_while(is_shared).count();
    (old, new) = (&old[head..], &new[head..]);
    let tail = old.iter().rev().zip(new.iter().rev()).take_while(is_shared).count();
    (old, new) = (&old[..old.len() - tail], &new[..new.len() - tail]);
    let mut removed: BTreeSet<&String> = old.iter().map(|blob| &blob.id).collect();
    let blobs: Vec<Blob> = new.iter().filter(|blob| !removed.remove(&blob.id)).map(|blob| Blob::clone(blob)).collect();
    if blobs.is_empty() && removed.is_empty() {
        return Vec::new();
    }
    let kind = if is_full {
        UpdateKind::Full(Assignment { blobs, ..Assignment::default() })
    } else {
        UpdateKind::Delta(Delta { blobs, removed_blobs: removed.into_iter().cloned().collect(), ..Delta::default() })
    };
    Update { kind: Some(kind) }.encode_to_vec()
}

//! The host's name server: started in-process on the fleet's DNS address, given a new view with every change.

pub mod keeper;
mod members;
mod snapshot;
mod spoken;

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use remuda_abi::dns::NAMES_MAX;
use remuda_abi::names::map;
use remuda_api::assignment::{Assignment, Service};
use remuda_api::dns::{DnsTrace, DnsWay};
use remuda_api::link::{ContainerStatus, DnsOrder};
use remuda_api::resource::DnsAnswer;
use remuda_dns::external::Zone;
use remuda_dns::view::{Denied, Hidden, Namespaces};
use remuda_dns::{Local, Server, Sockets, Stats, Trace, Upstreams, View};

use self::keeper::Keeper;
use self::members::{Source, members};
use self::spoken::Spoken;
use crate::kernel::refusals::Refusals;
use crate::kernel::{KernelError, PolicyMaps};
use crate::told::Told;

/// DNS (RFC 1035, 4.2).
const PORT: u16 = 53;

/// The name server and what it was told last.
pub struct Names {
    server: Option<(Ipv4Addr, Arc<Server>)>,
    host_ips: HashSet<IpAddr>,
    /// Containers that the CNI plugin attached. They have no record in the assignment, and see the host's names.
    attached_ips: BTreeSet<IpAddr>,
    published: Option<Published>,
    /// Endpoints that were taken out since the loop began its last look: what it publishes does not bring them back.
    withdrawn: BTreeSet<u32>,
    node_id: u16,
    kernel: InKernel,
    refusals: Refusals,
    /// Of the server's sockets; `None`: they end with this process.
    keeper: Option<Keeper>,
    /// Gives the external DNS listener the view of `server`.
    zone: Zone,
    /// What network policy hides in the next assignment that is published.
    hidden: Hidden,
    /// The clients whose egress rules do not allow DNS.
    denied: Denied,
    /// Gets the addresses of external names.
    policy: Option<Arc<PolicyMaps>>,
    /// Finds the containers from which their own resolvers are queried.
    namespaces: Namespaces,
}

/// The kernel's part.
#[derive(Default)]
enum InKernel {
    /// Before the first names, and after they were too many.
    #[default]
    Unknown,
    Answers(Box<Spoken>),
    /// Since there were so many services and endpoints it answers nothing.
    Hushed {
        records: usize,
        failed: Option<Instant>,
    },
}

/// After the kernel would not take the names.
const RETRY: Duration = Duration::from_secs(60);

/// Everybody knows a service by two names, its own stack by one or two more.
const SERVICES_MAX: usize = NAMES_MAX / 4;

struct Published {
    told: Told,
    unlisted: BTreeSet<u32>,
    hidden: Hidden,
}

impl Names {
    /// `host_ips`: every address from which this host itself may ask; `node_id`: whose maps the kernel answers from.
    pub fn new(host_ips: Vec<IpAddr>, node_id: u16) -> Names {
        Names {
            server: None,
            host_ips: host_ips.into_iter().collect(),
            attached_ips: BTreeSet::new(),
            published: None,
            withdrawn: BTreeSet::new(),
            node_id,
            kernel: InKernel::Unknown,
            refusals: Refusals::default(),
            keeper: None,
            zone: Zone::default(),
            hidden: Hidden::new(),
            denied: Denied::default(),
            policy: None,
            namespaces: Arc::new(|_: &str| None),
        }
    }

    /// The same for an agent with this data directory, which another one will follow.
    pub fn kept(self, data_dir: &Path) -> Names {
        Names { keeper: Some(Keeper::new(data_dir)), ..self }
    }

    /// Also publishes the names to the listener that serves `zone`.
    pub(crate) fn with_zone(self, zone: Zone) -> Names {
        Names { zone, ..self }
    }

    /// Also adds the addresses of external names to the rules that name them.
    pub(crate) fn with_policy(self, maps: Arc<PolicyMaps>) -> Names {
        Names { policy: Some(maps), ..self }
    }

    /// Also serves containers that have their own resolvers.
    pub(crate) fn with_namespaces(self, namespaces: Namespaces) -> Names {
        Names { namespaces, ..self }
    }

    /// Serves these containers of the CNI plugin, from the next [`Names::publish`] on. A change rebuilds the zone.
    pub fn allow_attached(&mut self, ips: BTreeSet<IpAddr>) {
        if ips != self.attached_ips {
            (self.attached_ips, self.published) = (ips, None);
        }
    }

    /// Takes effect with the next [`Names::publish`].
    pub(crate) fn hide(&mut self, hidden: Hidden) {
        self.hidden = hidden;
    }

    /// Takes effect at once, because a container's policy must be in place before it is connected.
    pub(crate) fn deny(&mut self, denied: Denied) {
        if denied == self.denied {
            return;
        }
        self.denied = denied;
        let Some((_, server)) = &self.server else { return };
        server.change(|view| view.deny(&self.denied));
        if let Some(told) = self.told().cloned() {
            self.tell_kernel(&told, Some(Changed { services: Vec::new(), is_same_rest: false }));
        }
        self.save();
    }

    /// Passes what is published to the keeper.
    fn save(&self) {
        let (Some(keeper), Some((_, server)), Some(last)) = (&self.keeper, &self.server, &self.published) else {
            return;
        };
        // In Kubernetes, the keeper ends with the agent's container.
        if last.told.rest().fleet.as_ref().is_some_and(|fleet| !fleet.cluster_domain.is_empty()) {
            return;
        }
        keeper.save(snapshot::Source {
            told: last.told.clone(),
            local: self.local(&last.unlisted),
            hidden: last.hidden.clone(),
            denied: self.denied.clone(),
            removed: server.look(|view| view.removed().clone()),
            namespaces: self.namespaces.clone(),
        });
    }

    fn view(&self, told: &Told, local: &Local) -> View {
        let mut view = View::build(&told.assignment(), local);
        view.deny(&self.denied);
        view.hide(&self.hidden);
        view.find_namespaces(self.namespaces.clone());
        if let Some(maps) = self.policy.clone() {
            view.observe(Arc::new(move |names: &[String], ips: &[IpAddr], ttl_s| maps.resolved(names, ips, ttl_s)));
        }
        view
    }

    /// Nothing is answered here any more, by no later agent either.
    pub fn end(&mut self) {
        if let Some((_, server)) = self.server.take() {
            server.end();
        }
        self.keeper.iter_mut().for_each(Keeper::forget);
    }

    /// The generation that is answered now; 0 = none, or the `unlisted` endpoints changed since.
    pub fn generation(&self, unlisted: &BTreeSet<u32>) -> u64 {
        self.published.as_ref().filter(|last| last.unlisted == *unlisted).map_or(0, |last| last.told.generation)
    }

    /// Answers from this assignment from now on, leaving out `unlisted` endpoints. The first call starts the
    /// server; an error says what is in its way, and the next call tries again.
    pub fn publish(&mut self, told: &Told, dns_ip: Ipv4Addr, unlisted: &BTreeSet<u32>) -> Result<(), String> {
        let unlisted = &self.left_out(told, unlisted);
        let local = self.local(unlisted);
        let mut changed = None;
        match (&self.server, &self.published) {
            (Some((ip, server)), Some(last)) if *ip == dns_ip && is_same_fleet(told, &last.told) => {
                changed = change(server, last, (told, &self.hidden), unlisted, &local);
            }
            (Some((ip, server)), _) if *ip == dns_ip => server.publish(self.view(told, &local)),
            _ => {
                if self.server.is_some() {
                    self.end();
                }
                let mut view = self.view(told, &local);
                view.set_removed(self.keeper.as_ref().map(Keeper::removed).unwrap_or_default());
                let address = SocketAddr::from((dns_ip, PORT));
                let sockets =
                    self.keeper.as_mut().map_or_else(|| Sockets::open(address), |keeper| keeper.open(address));
                let server = sockets.and_then(|sockets| Server::serve(vec![sockets], view, Upstreams::host()));
                let server = server.map_err(|error| error.to_string())?;
                self.zone.follow(&server);
                self.server = Some((dns_ip, Arc::new(server)));
            }
        }
        self.tell_kernel(told, changed);
        self.published =
            Some(Published { told: told.clone(), unlisted: unlisted.clone(), hidden: self.hidden.clone() });
        self.save();
        Ok(())
    }

    pub(crate) fn has_server_stopped(&self) -> bool {
        self.server.as_ref().is_some_and(|(_, server)| server.has_stopped())
    }

    /// What is answered from.
    pub fn told(&self) -> Option<&Told> {
        self.published.as_ref().map(|last| &last.told)
    }

    /// Leaves these endpoints out from now on, and changes nothing else.
    pub fn withdraw(&mut self, endpoints: impl Iterator<Item = u32>) {
        self.withdrawn.extend(endpoints);
        let (Some((_, server)), Some(last)) = (&self.server, &self.published) else { return };
        let (told, unlisted) = (last.told.clone(), self.left_out(&last.told, &last.unlisted));
        if unlisted != last.unlisted {
            let hidden = last.hidden.clone();
            let changed = change(server, last, (&told, &hidden), &unlisted, &self.local(&unlisted));
            self.tell_kernel(&told, changed);
            self.published = Some(Published { told, unlisted, hidden });
            self.save();
        }
    }

    /// The loop is about to see for itself who was withdrawn.
    pub fn look_anew(&mut self) {
        self.withdrawn.clear();
    }

    fn left_out(&self, told: &Told, unlisted: &BTreeSet<u32>) -> BTreeSet<u32> {
        self.withdrawn.iter().filter(|id| told.is_serving(**id)).chain(unlisted).copied().collect()
    }

    fn local(&self, unlisted: &BTreeSet<u32>) -> Local {
        let host_ips = self.host_ips.iter().chain(&self.attached_ips).copied().collect();
        Local { host_ips, gone: unlisted.iter().copied().collect() }
    }

    /// `changed`: services as they were and are, if that is all. Where the kernel cannot be told, the name server is asked.
    fn tell_kernel(&mut self, told: &Told, changed: Option<Changed>) {
        let Some(server) = self.server.as_ref().map(|(_, server)| server.clone()) else { return };
        // In a cluster domain, most services have one name and some have none. If the map overflows, `speak` fails.
        let is_cluster = told.rest().fleet.as_ref().is_some_and(|fleet| !fleet.cluster_domain.is_empty());
        let (records, fits) = (told.record_count(), is_cluster || told.service_count() <= SERVICES_MAX);
        let (spoken, changed) = match std::mem::take(&mut self.kernel) {
            hushed @ InKernel::Hushed { records: then, .. } if !fits || records >= then => return self.kernel = hushed,
            InKernel::Answers(spoken) => (Ok(*spoken), changed),
            InKernel::Hushed { .. } | InKernel::Unknown => (Spoken::open(self.node_id), None),
        };
        let spoken = spoken.and_then(|mut spoken| match fits {
            true => server.look(|view| self.speak(&mut spoken, view, told, changed)).map(|()| Some(spoken)),
            false => spoken.hush().map(|()| None),
        });
        self.kernel = match spoken {
            Ok(Some(spoken)) => InKernel::Answers(Box::new(spoken)),
            Ok(None) => InKernel::Hushed { records, failed: None },
            Err(error) => {
                tracing::warn!(%error, "cannot update the in-kernel DNS records, so the DNS server \
                    handles those queries; retrying in {RETRY:?}");
                InKernel::Hushed { records, failed: Some(Instant::now()) }
            }
        };
    }

    /// If that fails, once more from nothing: old names may be in the way. After an error there are none, rather than old ones.
    fn speak(
        &mut self,
        spoken: &mut Spoken,
        view: &View,
        told: &Told,
        changed: Option<Changed>,
    ) -> Result<(), KernelError> {
        let Err(error) = (match changed {
            Some(Changed { services, is_same_rest }) => {
                spoken.change(view, services.iter(), (!is_same_rest).then(|| told.services()))
            }
            None => spoken.renew(view, told.services()),
        }) else {
            return Ok(());
        };
        self.refusals.count(map::DNS_NAMES, &error);
        spoken.hush()?;
        spoken.renew(view, told.services()).or_else(|error| spoken.hush().and(Err(error)))
    }

    /// Tells the kernel again, if that has failed a while ago.
    pub fn mend(&mut self) {
        let is_due = matches!(self.kernel, InKernel::Hushed { failed: Some(at), .. } if at.elapsed() >= RETRY);
        if let Some(told) = self.told().filter(|_| is_due).cloned() {
            self.kernel = InKernel::Unknown;
            self.tell_kernel(&told, None);
        }
    }

    /// What the kernel's maps of names would not take: map, reason, how often.
    pub fn refusals(&self) -> Vec<(&'static str, &'static str, u64)> {
        self.refusals.counts()
    }

    /// Begins to look up what a container would be answered.
    pub fn look_up(&self, assignment: &Assignment, order: &DnsOrder) -> Result<LookUp, String> {
        let (_, server) = self.server.as_ref().ok_or("this host's DNS server is not running yet")?;
        let asker = asker(assignment, &order.container)?;
        // Asked first: what resolvers say is remembered from then on.
        let trace = order.trace.then(|| server.trace(asker, &order.name, &order.kind));
        let trace = trace.transpose().map_err(|error| error.to_string())?;
        Ok(LookUp { server: server.clone(), asker, trace })
    }

    /// Adds to the answer of a look-up who gave it, and why, if that was asked for. `containers`: this host's.
    pub fn explain(&self, asked: LookUp, answer: &mut DnsAnswer, containers: &[ContainerStatus]) {
        let LookUp { server, asker, trace } = asked;
        if let (Some(trace), Some(Published { told, unlisted, .. })) = (trace, &self.published) {
            let members = members(&Source { told, unlisted, containers }, &trace, answer);
            let is_spoken = self.is_spoken(&server, asker, answer);
            let way = if is_spoken { DnsWay::Kernel } else { trace.way };
            answer.trace = Some(DnsTrace { way, members });
        }
    }

    /// Does the kernel answer the question of `answer` before the name server hears of it?
    fn is_spoken(&self, server: &Server, asker: IpAddr, answer: &DnsAnswer) -> bool {
        match &self.kernel {
            InKernel::Answers(spoken) => server.look(|view| spoken.answers(view, asker, &answer.name, &answer.kind)),
            InKernel::Unknown | InKernel::Hushed { .. } => false,
        }
    }

    pub fn stats(&self) -> Option<Stats> {
        self.server.as_ref().map(|(_, server)| server.stats())
    }
}

/// A question on its way: it may take as long as resolvers do, and nobody waits for [`Names`] meanwhile.
pub struct LookUp {
    server: Arc<Server>,
    asker: IpAddr,
    trace: Option<Trace>,
}

impl LookUp {
    pub async fn answer(&self, order: &DnsOrder) -> Result<DnsAnswer, String> {
        self.server.resolve(self.asker, &order.name, &order.kind).await.map_err(|error| error.to_string())
    }
}

/// What is other than before.
struct Changed {
    /// As they were, then as they are.
    services: Vec<Service>,
    is_same_rest: bool,
}

/// Services that changed since are told anew, and those of endpoints that are listed or not since.
/// `None` if the kernel needs all names again.
fn change(
    server: &Server,
    last: &Published,
    (told, hidden): (&Told, &Hidden),
    unlisted: &BTreeSet<u32>,
    local: &Local,
) -> Option<Changed> {
    let touched = told.touched(&last.told, unlisted.symmetric_difference(&last.unlisted));
    let (was, is) = (last.told.alone(&touched), told.alone(&touched));
    let is_same_rest = Arc::ptr_eq(told.rest(), last.told.rest()) && *hidden == last.hidden;
    let mut is_all = false;
    server.change(|view| {
        view.change(&was, &is, local);
        if !is_same_rest {
            view.take_askers(told.rest(), local);
            is_all = view.hide(hidden);
        }
    });
    (!is_all).then(|| Changed { services: was.services.into_iter().chain(is.services).collect(), is_same_rest })
}

/// What every name rests on: rarely another.
fn is_same_fleet(one: &Told, other: &Told) -> bool {
    let key = |told: &Told| (told.rest().node_id, told.rest().fleet.clone(), told.rest().environment.clone());
    let is_same = Arc::ptr_eq(one.rest(), other.rest());
    is_same || (key(one) == key(other) && one.rest().nodes == other.rest().nodes)
}

/// The address the question comes from: the container's own, or the host's for one without.
fn asker(assignment: &Assignment, container: &str) -> Result<IpAddr, String> {
    let found = assignment.containers.iter().find(|record| record.name == container);
    let record = found.ok_or_else(|| format!("container {container} is not on this host"))?;
    Ok(record.ip.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)))
}

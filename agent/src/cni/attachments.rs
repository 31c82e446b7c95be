//! The agent's side of the CNI verbs, and the repair of attachments.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use ipnetwork::Ipv4Network;
use remuda_abi::addr::{GATEWAY_MAC, GATEWAY_OCTETS, GATEWAY6_OCTETS, PROTO_UDP, endpoint_mac, ip_be};
use remuda_agent_model::attachment::{Attached, HostPort, IdentitySource, endpoint_id};
use remuda_agent_model::observed::ObservedKernel;
use remuda_agent_model::shown::Shown;
use remuda_cni::error::{Code, Error};
use remuda_cni::message::{Connection, Container, Key, Request, Response};
use remuda_cni::store::{Attachment, Store};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::timeout;

use crate::action::{Action, Plug};
use crate::dataplane::Depth;
use crate::handles::Agent;
use crate::kernel::{device_name, namespace_facts, netns_cookie};
use crate::reconcile;
use crate::source::{Assignments, Held};

/// How long ADD waits for the assignment to catch up with the runtime, and for the dataplane.
const WAIT_MAX: Duration = Duration::from_secs(20);
const PROBLEM: &str = "attached containers";

pub(super) struct Attachments {
    pub(super) agent: Agent,
    /// Held while an attachment changes, so the store and the dataplane change together.
    pub(super) store: Mutex<Store>,
    pub(super) published: watch::Sender<Vec<Attached>>,
    /// As the source delivers them.
    pub(super) source: Assignments,
    /// With the attached containers.
    pub(super) combined: Assignments,
}

impl Attachments {
    pub(super) async fn handle(&self, request: Request) -> Response {
        match request {
            Request::Add(container) => self.add(container).await.map(Some),
            Request::Check(container) => self.check(&container).await.map(Some),
            Request::Del { network, key } => self.remove_where(&network, |other| *other == key).await.map(|()| None),
            Request::Gc { network, valid } => {
                self.remove_where(&network, |key| !valid.contains(key)).await.map(|()| None)
            }
            Request::Status => self.status().await.map(|()| None),
        }
    }

    async fn add(&self, container: Container) -> Result<Connection, Error> {
        self.wait_for_identity(&self.model(&container, Ipv4Addr::UNSPECIFIED)).await?;
        let mut store = self.store.lock().await;
        let netns = container.netns.display();
        let facts = namespace_facts(&container.netns).map_err(|error| {
            Code::InvalidVariable.error(format!("the agent cannot enter CNI_NETNS {netns}: {error}"))
        })?;
        if netns_cookie().is_ok_and(|own| own == facts.cookie) {
            return Err(Code::InvalidVariable.error(format!("CNI_NETNS {netns} is the host's network namespace")));
        }
        match store.find(&container.network, &container.key).cloned() {
            // The response to an earlier request was lost.
            Some(earlier) if earlier.netns_cookie == facts.cookie && earlier.container == container => {
                return self.connect(&store, &earlier).await;
            }
            _ if facts.has_interface => return Err(Code::Conflict.error(format!("{netns} already has an eth0"))),
            Some(earlier) => self.remove(&mut store, &earlier).await?,
            None => {}
        }
        self.check_ports(&container, &store)?;
        let attachment = Attachment { ip: self.next_address(&store)?, netns_cookie: facts.cookie, container };
        store
            .insert(attachment.clone())
            .map_err(|error| Code::Io.error(format!("cannot store the address: {error}")))?;
        self.publish(&store);
        let connected = self.connect(&store, &attachment).await;
        if connected.is_err() {
            // If this fails too, the runtime's DEL or the next repair releases the address.
            let _ = self.remove(&mut store, &attachment).await;
        }
        connected
    }

    /// The runtime can learn of a container before the agent does. Its policy is unknown until then.
    async fn wait_for_identity(&self, attached: &Attached) -> Result<(), Error> {
        let is_known = |held: &Held| attached.template(&held.told, &held.desired).is_some();
        let (mut source, mut shown) = (self.source.clone(), self.agent.shown.clone());
        match &attached.identity {
            IdentitySource::Service { stack, name } if !is_known(&*current(&source)?) => {
                return Err(
                    Code::InvalidConfig.error(format!("`service` is {stack}/{name}, but there is no such service"))
                );
            }
            _ => {}
        }
        let known = async { source.wait_for(|held| held.as_deref().is_some_and(is_known)).await.is_ok() };
        self.wait(known, || format!("the agent has not received pod {} from the API server", attached.name)).await?;
        let ready = async { shown.wait_for(|shown| shown.observed.kernel.host.is_some()).await.is_ok() };
        self.wait(ready, || "the dataplane is not set up".to_owned()).await
    }

    async fn wait(&self, is_met: impl Future<Output = bool>, otherwise: impl Fn() -> String) -> Result<(), Error> {
        if timeout(WAIT_MAX, is_met).await == Ok(true) {
            return Ok(());
        }
        let reasons = [vec![otherwise()], self.agent.parts.problems.lines()].concat();
        Err(Code::TryAgainLater.error(reasons.join("; ")))
    }

    fn check_ports(&self, container: &Container, store: &Store) -> Result<(), Error> {
        let held = current(&self.source)?;
        let others = store.attachments().iter().flat_map(|other| &other.container.ports);
        let mut taken: Vec<HostPort> = others.map(crate::attached::host_port).collect();
        taken.push(HostPort {
            protocol: PROTO_UDP,
            port: held.desired.host.tunnel_port,
            target_port: 0,
            host_ip: None,
        });
        for port in self.model(container, Ipv4Addr::UNSPECIFIED).ports {
            if port.is_taken(&held.desired) || taken.iter().any(|other| port.overlaps(other)) {
                return Err(Code::Conflict.error(format!("{} is in use at that address", port.key())));
            }
            taken.push(port);
        }
        Ok(())
    }

    fn next_address(&self, store: &Store) -> Result<Ipv4Addr, Error> {
        let (held, shown) = (current(&self.source)?, self.agent.shown.borrow().clone());
        let block = block(&held)?;
        // Another plugin, or this one before its data directory was lost, may have given out addresses of the block.
        let is_used = |ip| held.desired.endpoint_at(ip).is_some() || shown.observed.kernel.endpoints.contains_key(&ip);
        store
            .next_address(block, is_used)
            .ok_or_else(|| Code::NoAddressLeft.error(format!("{block} has no free address")))
    }

    /// Sets up the interface once the policy is in place, and waits for the host ports.
    async fn connect(&self, store: &Store, attachment: &Attachment) -> Result<Connection, Error> {
        let attached = self.model(&attachment.container, attachment.ip);
        let (mut combined, mut shown) = (self.combined.clone(), self.agent.shown.clone());
        let is_listed =
            |held: &Held| held.told.endpoint(endpoint_id(attached.ip)).is_some_and(|e| e.name == attached.name);
        let listed = async { combined.wait_for(|held| held.as_deref().is_some_and(is_listed)).await.is_ok() };
        self.wait(listed, || format!("{} is no longer in the assignment", attached.name)).await?;
        self.allow_queries(store).await;
        let plug = self.plug(attachment).await?;
        let is_open =
            |shown: &Arc<Shown>| attached.ports.iter().all(|p| shown.observed.kernel.frontends.contains_key(&p.key()));
        let open = async { shown.wait_for(is_open).await.is_ok() };
        self.wait(open, || "the host ports could not be published".to_owned()).await?;
        self.connection(&plug)
    }

    /// The reconcile loop does it, because only that knows whether the current policy is applied.
    async fn plug(&self, attachment: &Attachment) -> Result<Plug, Error> {
        let plug = self.model(&attachment.container, attachment.ip).plug(&current(&self.combined)?.desired);
        let (reply, outcome) = oneshot::channel();
        let request =
            reconcile::Request::Connect { plug: plug.clone(), netns: attachment.container.netns.clone(), reply };
        self.agent.requests.send(request).await.map_err(|_| stopping())?;
        outcome.await.map_err(|_| stopping())?.map_err(|error| Code::Dataplane.error(error))?;
        Ok(plug)
    }

    fn connection(&self, plug: &Plug) -> Result<Connection, Error> {
        Ok(Connection {
            host_interface: device_name(plug.endpoint_id),
            host_mac: GATEWAY_MAC.bytes(),
            mac: endpoint_mac(ip_be(plug.ip.octets())).bytes(),
            mtu_bytes: plug.mtu,
            ip: plug.ip,
            gateway: GATEWAY_OCTETS.into(),
            ipv6: plug.ip6.map(|ip| (ip, GATEWAY6_OCTETS.into())),
            nameserver: current(&self.combined)?.desired.host.dns_ip,
        })
    }

    async fn check(&self, container: &Container) -> Result<Connection, Error> {
        let store = self.store.lock().await;
        let attachment = store.find(&container.network, &container.key).ok_or_else(|| {
            Code::UnknownContainer.error(format!("container {} is not attached", container.key.container_id))
        })?;
        let (attached, held) = (self.model(&attachment.container, attachment.ip), current(&self.combined)?);
        let kernel = self.observe().await?;
        let has_address = namespace_facts(&container.netns)
            .is_ok_and(|facts| facts.cookie == attachment.netns_cookie && facts.addresses.contains(&attachment.ip));
        let defect = if !has_address {
            format!("eth0 in {} is down or lacks {}", container.netns.display(), attachment.ip)
        } else if !attached.is_connected(&held.desired, &kernel) {
            "its interface on the host is incomplete".to_owned()
        } else if held.told.endpoint(endpoint_id(attached.ip)).is_none() {
            "its pod or service no longer exists".to_owned()
        } else if let Some(port) = attached.ports.iter().find(|port| !kernel.frontends.contains_key(&port.key())) {
            format!("{} is not published", port.key())
        } else {
            return self.connection(&attached.plug(&held.desired));
        };
        Err(Code::Dataplane.error(format!("{}: {defect}", attached.name)))
    }

    async fn status(&self) -> Result<(), Error> {
        if self.agent.shown.borrow().observed.kernel.host.is_none() {
            return Err(Code::Unavailable.error("the dataplane is not set up"));
        }
        // A host without a free address stays available, because its runtime would otherwise report it as not ready.
        current(&self.source)
            .and_then(|held| block(&held))
            .map(drop)
            .map_err(|error| Code::Unavailable.error(error.msg))
    }

    /// Continues after a failure, and returns the first one.
    async fn remove_where(&self, network: &str, is_meant: impl Fn(&Key) -> bool) -> Result<(), Error> {
        let mut store = self.store.lock().await;
        let mut meant = store.attachments().to_vec();
        meant.retain(|one| one.container.network == network && is_meant(&one.container.key));
        let mut outcome = Ok(());
        for attachment in &meant {
            outcome = outcome.and(self.remove(&mut store, attachment).await);
        }
        outcome
    }

    /// The interface goes first, so that an address is never free while it is in use.
    async fn remove(&self, store: &mut Store, attachment: &Attachment) -> Result<(), Error> {
        let name = self.model(&attachment.container, attachment.ip).name;
        let action = Action::UnplugEndpoint { name, ip: attachment.ip };
        let unplugged = self.agent.parts.dataplane().apply(&action, None).await.ok_or_else(stopping)?;
        unplugged.map_err(|error| Code::Dataplane.error(error.to_string()))?;
        store.remove(attachment.ip).map_err(|error| Code::Io.error(format!("cannot release the address: {error}")))?;
        self.allow_queries(store).await;
        self.publish(store);
        tracing::info!("{action}");
        Ok(())
    }

    /// Releases the attachments whose namespace has ended without a DEL, and reconnects those whose interface differs
    /// from what it should be, as after a change of the MTU.
    pub(super) async fn repair(&self) -> Result<(), Error> {
        let mut store = self.store.lock().await;
        let (held, shown) = (current(&self.combined)?, self.agent.shown.borrow().clone());
        let is_whole = |one: &Attachment, kernel: &ObservedKernel| {
            self.model(&one.container, one.ip).is_connected(&held.desired, kernel)
        };
        let mut problems = Vec::new();
        if shown.observed.kernel.host.is_some()
            && !store.attachments().iter().all(|one| is_whole(one, &shown.observed.kernel))
        {
            let kernel = self.observe().await?;
            let mut broken = store.attachments().to_vec();
            broken.retain(|one| kernel.host.is_some() && !is_whole(one, &kernel));
            for one in &broken {
                let outcome = match namespace_facts(&one.container.netns) {
                    Ok(facts) if facts.cookie == one.netns_cookie => self.plug(one).await.map(drop),
                    _ if !kernel.endpoints.contains_key(&one.ip) => self.remove(&mut store, one).await,
                    _ => Err(Code::Dataplane.error(format!("cannot enter {}", one.container.netns.display()))),
                };
                problems.extend(outcome.err().map(|error| format!("{}: {}", one.ip, error.msg)));
            }
        }
        let is_misplaced = |one: &&Attachment| block(&held).is_ok_and(|block| !block.contains(one.ip));
        let misplaced = store.attachments().iter().filter(is_misplaced);
        problems.extend(
            misplaced.map(|one| format!("{} is no longer in this host's block: restart its container", one.ip)),
        );
        match problems.first() {
            Some(first) => self.agent.parts.problems.set(PROBLEM, first.clone()),
            None => self.agent.parts.problems.clear(PROBLEM),
        }
        Ok(())
    }

    async fn observe(&self) -> Result<ObservedKernel, Error> {
        let observed = self.agent.parts.dataplane().observe(Depth::All).await.ok_or_else(stopping)?;
        observed.map_err(|error| Code::Dataplane.error(error.to_string()))
    }

    /// Lets the attached containers use the fleet's DNS server. In a cluster, it serves the node's whole block anyway.
    pub(super) async fn allow_queries(&self, store: &Store) {
        if !self.agent.options.is_kubernetes() {
            let ips = store.attachments().iter().map(|one| one.ip.into()).collect();
            self.agent.parts.names.lock().await.allow_attached(ips);
        }
    }

    fn publish(&self, store: &Store) {
        self.published.send_replace(store.attachments().iter().map(|one| self.model(&one.container, one.ip)).collect());
    }

    fn model(&self, container: &Container, ip: Ipv4Addr) -> Attached {
        crate::attached::model(container, ip, self.agent.options.is_kubernetes())
    }
}

fn current(assignments: &Assignments) -> Result<Arc<Held>, Error> {
    assignments.borrow().clone().ok_or_else(|| Code::TryAgainLater.error("the agent has no assignment yet"))
}

/// Without a server, only the agent allocates from the host's own block.
fn block(held: &Held) -> Result<Ipv4Network, Error> {
    let node = held.told.rest().own_node();
    let text =
        node.and_then(|node| if held.desired.host.is_serverless { node.blocks.first() } else { Some(&node.cni_block) });
    text.and_then(|text| text.parse().ok()).ok_or_else(|| {
        Code::TryAgainLater.error(
            "the server has not given this host an address block for attached containers: check that the agent is \
             connected, that the server is not older than the agent, and that the overlay pools have a free block",
        )
    })
}

fn stopping() -> Error {
    Code::TryAgainLater.error("the agent is shutting down")
}

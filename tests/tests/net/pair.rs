//! Two hosts and an outside client on one wire, with the agent's kernel part and nothing else: no agent, no runtime.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use remuda_agent::action::{
    Action, Backend, Family, Frontend, FrontendKey, FrontendSettings, HostConfig, Node, Plug, Route, in_prefix,
    placeholder_address,
};
use remuda_agent::kernel::{Kernel, KernelOptions};
use remuda_agent::observed::ObservedKernel;
use remuda_agent::{FlowRates, Xdp};
use remuda_lab::{be_a_wire, netns};

/// Containers of each host.
pub const CONTAINERS: u8 = 2;
pub const VIP: &str = "10.43.0.10";
const MTU: u16 = 1450;

/// The pair; everything is gone when it is dropped, also after a failure.
pub struct Pair {
    prefix: String,
    /// Pins of both hosts: far from what a lab uses, different in every test of this process.
    first_node_id: u16,
    dir: PathBuf,
    /// The fleet's, if it has one.
    pub prefix6: Option<Ipv6Addr>,
    /// The mode of the agents that start from now on.
    pub xdp: Xdp,
    /// The family of the tunnel, if the hosts have IPv6 tunnel addresses.
    pub family: Option<Family>,
    has_ipv4: bool,
    wire: Wire,
}

/// What the uplink `up0` is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wire {
    Plain,
    /// VLAN 5 on the wire.
    Vlan,
    /// A bond with the wire as its one member.
    Bond,
    /// On host 1, the test guest's `eth0`, whose other end is its `eth1`. Host 2 has a plain wire.
    Virtio,
}

impl Pair {
    /// Makes namespaces and wires; `slot` tells the tests of this program apart.
    pub fn new(slot: u16) -> Result<Pair> {
        Self::with_xdp(slot, Xdp::default())
    }

    /// The same with XDP in this mode.
    pub fn with_xdp(slot: u16, xdp: Xdp) -> Result<Pair> {
        Self::over(slot, xdp, Wire::Plain)
    }

    /// The same with another kind of uplink.
    pub fn over(slot: u16, xdp: Xdp, wire: Wire) -> Result<Pair> {
        let prefix = format!("pair{}-{slot}-", std::process::id());
        let dir = std::env::temp_dir().join(prefix.trim_end_matches('-'));
        let pair = Pair {
            prefix,
            first_node_id: 30_000 + 2 * slot,
            dir,
            prefix6: None,
            xdp,
            family: None,
            has_ipv4: true,
            wire,
        };
        std::fs::create_dir_all(&pair.dir)?;
        pair.lay()?;
        Ok(pair)
    }

    /// The same in a fleet that carries IPv6.
    pub fn with_ipv6(slot: u16) -> Result<Pair> {
        let mut pair = Pair::new(slot)?;
        pair.prefix6 = Some(PREFIX6);
        let places = [(pair.client(), "br0", 100), (pair.host(1), "up0", 1), (pair.host(2), "up0", 2)];
        for (namespace, device, last) in places {
            let address = format!("{}/64", underlay6(last));
            netns::ip(&["-n", &namespace, "addr", "add", &address, "dev", device, "nodad"])?;
        }
        Ok(pair)
    }

    /// The same with hosts that have no IPv4 address.
    pub fn ipv6_only(slot: u16) -> Result<Pair> {
        let mut pair = Pair::with_ipv6(slot)?;
        (pair.family, pair.has_ipv4) = (Some(Family::Ipv6), false);
        for host in [1, 2] {
            netns::ip(&["-n", &pair.host(host), "-4", "addr", "flush", "dev", "up0"])?;
        }
        Ok(pair)
    }

    /// Makes the uplinks segment what they send and merge what they receive, as a network card does.
    pub fn use_mtu_sized_frames(&self) -> Result<()> {
        let off = ["tso", "off", "tx-udp_tnl-segmentation", "off", "tx-udp_tnl-csum-segmentation", "off"];
        for host in [1, 2] {
            netns::output(&self.host(host), &[&["ethtool", "-K", "up0", "gro", "on"], &off[..]].concat())?;
            netns::output(&self.client(), &[&["ethtool", "-K", &format!("port{host}")], &off[..]].concat())?;
        }
        Ok(())
    }

    /// A host as its peer knows it.
    pub fn node(&self, host: u8) -> Node {
        let id = self.node_id(host);
        Node {
            id,
            underlay_ip: if self.has_ipv4 { underlay(host) } else { placeholder_address(id) },
            underlay_ip6: self.family.map(|_| underlay6(host)),
            family: self.family.or(Some(Family::Ipv4)),
        }
    }

    /// The fleet's MTU leaves room for the longer outer header.
    fn mtu(&self) -> u16 {
        if self.family.is_some() { MTU - 20 } else { MTU }
    }

    fn lay(&self) -> Result<()> {
        let client = self.client();
        netns::add(&client)?;
        netns::ip(&["-n", &client, "link", "set", "lo", "up"])?;
        netns::ip(&["-n", &client, "link", "add", "br0", "type", "bridge"])?;
        netns::ip(&["-n", &client, "link", "set", "br0", "up"])?;
        netns::ip(&["-n", &client, "addr", "add", "192.0.2.100/24", "dev", "br0"])?;
        for host in [1, 2] {
            self.lay_host(host)?;
        }
        Ok(())
    }

    fn lay_host(&self, host: u8) -> Result<()> {
        let (name, client, port) = (self.host(host), self.client(), format!("port{host}"));
        netns::add(&name)?;
        for n in 1..=CONTAINERS {
            netns::add(&self.container(host, n))?;
        }
        let card = if matches!(self.wire, Wire::Plain | Wire::Virtio) { "up0" } else { "card" };
        let (inside, outside) = (["name", card, "netns", &name], ["name", &port, "netns", &client]);
        if self.wire == Wire::Virtio && host == 1 {
            netns::ip(&[&["link", "set", "dev", "eth0"], &inside[..]].concat())?;
            netns::ip(&[&["link", "set", "dev", "eth1"], &outside[..]].concat())?;
        } else {
            netns::ip(&[&["link", "add"], &inside[..], &["type", "veth", "peer"], &outside[..]].concat())?;
            netns::inside(&client, || be_a_wire(&port))??;
        }
        netns::ip(&["-n", &client, "link", "set", &port, "up"])?;
        let in_bridge = match self.wire {
            Wire::Vlan => self.lay_vlan(&name, &port)?,
            Wire::Bond => {
                netns::ip(&["-n", &name, "link", "add", "up0", "type", "bond", "mode", "active-backup"])?;
                netns::ip(&["-n", &name, "link", "set", card, "master", "up0"])?;
                port
            }
            Wire::Plain | Wire::Virtio => port,
        };
        netns::ip(&["-n", &client, "link", "set", &in_bridge, "master", "br0", "up"])?;
        netns::ip(&["-n", &name, "link", "set", "lo", "up"])?;
        netns::ip(&["-n", &name, "link", "set", "up0", "up"])?;
        netns::ip(&["-n", &name, "addr", "add", &format!("{}/24", underlay(host)), "dev", "up0"])
    }

    /// Both ends; returns the bridge's.
    fn lay_vlan(&self, host: &str, port: &str) -> Result<String> {
        let tagged = format!("{port}v");
        for (namespace, card, name) in [(host, "card", "up0"), (self.client().as_str(), port, tagged.as_str())] {
            netns::ip(&["-n", namespace, "link", "set", card, "up"])?;
            netns::ip(&["-n", namespace, "link", "add", "link", card, "name", name, "type", "vlan", "id", "5"])?;
        }
        Ok(tagged)
    }

    pub fn client(&self) -> String {
        format!("{}out", self.prefix)
    }
    pub fn host(&self, host: u8) -> String {
        format!("{}h{host}", self.prefix)
    }
    pub fn container(&self, host: u8, n: u8) -> String {
        format!("{}h{host}c{n}", self.prefix)
    }
    pub fn node_id(&self, host: u8) -> u16 {
        self.first_node_id + u16::from(host) - 1
    }
    pub fn pins(&self, host: u8) -> PathBuf {
        PathBuf::from(format!("/sys/fs/bpf/remuda/{}", self.node_id(host)))
    }

    /// Opens the kernel part as a freshly started agent does, works with it, and drops it as a dying agent does.
    pub fn agent<T: Send>(&self, host: u8, work: impl AsyncFnOnce(Kernel) -> T + Send) -> Result<T> {
        let options = KernelOptions {
            node_id: self.node_id(host),
            uplinks: vec!["up0".into()],
            ring_arena_bytes: Some(1 << 20),
            data_dir: self.dir.join(format!("h{host}")),
            xdp: self.xdp,
            xdp_local_only: false,
            flows: Some(4096),
            flow_rates: FlowRates::default(),
        };
        netns::inside(&self.host(host), move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async move {
                let kernel = Kernel::open(options).await.context("open the kernel part")?;
                Ok(work(kernel).await)
            })
        })?
    }

    /// Does actions with one agent; those that plug find the namespace by the container's name.
    pub fn apply(&self, host: u8, actions: &[Action]) -> Result<ObservedKernel> {
        self.agent(host, async |mut kernel| {
            for action in actions {
                let netns = match action {
                    Action::PlugEndpoint(plug) => Some(netns::path(&format!("{}{}", self.prefix, plug.name))),
                    _ => None,
                };
                kernel.apply(action, netns.as_deref()).await.with_context(|| action.to_string())?;
            }
            Ok::<_, anyhow::Error>(kernel.observe().await?)
        })?
    }

    /// Both hosts with their containers, the VIP and nothing published.
    pub fn up(&self) -> Result<()> {
        for host in [1, 2] {
            let observed = self.apply(host, &self.everything(host))?;
            ensure!(observed.host == Some(self.config(host)), "host {host} is not whole after it was set");
        }
        Ok(())
    }

    /// What an assignment of this pair makes, in publishing order.
    pub fn everything(&self, host: u8) -> Vec<Action> {
        let mut actions = vec![Action::SetHost(self.config(host))];
        let other = 3 - host;
        actions.push(Action::PutNode(self.node(other)));
        let network = |text: &str| text.parse().expect("a network");
        for of in [1, 2] {
            let block = Route::Block { node_id: self.node_id(of), underlay_ip: self.node(of).underlay_ip };
            actions.push(Action::PutRoute(network(&format!("10.42.{of}.0/26")), block));
            let address = Route::HostAddress { node_id: self.node_id(of) };
            actions.push(Action::PutRoute(network(&format!("{}/32", underlay(of))), address));
        }
        actions.push(Action::PutRoute(network("10.42.0.0/16"), Route::Pool));
        actions.push(Action::PutRoute(network("10.43.0.0/16"), Route::Vip));
        actions.push(Action::PutRoute(network("169.254.169.250/32"), Route::Dns));
        actions.extend((1..=CONTAINERS).map(|n| self.plug(host, n)));
        for of in [1, 2] {
            actions.extend((1..=CONTAINERS).map(|n| Action::PutBackend(self.backend(of, n))));
        }
        actions.push(frontend(FrontendKey::Vip(VIP.parse().expect("an address")), 7, 0, &all_backends()));
        actions
    }

    pub fn plug(&self, host: u8, n: u8) -> Action {
        Action::PlugEndpoint(Plug {
            name: format!("h{host}c{n}"),
            endpoint_id: backend_id(host, n),
            ip: address(host, n),
            ip6: self.prefix6.map(|_| address6(host, n)),
            mtu: self.mtu(),
            no_egress: false,
            link_local: false,
            reaches_api: false,
            has_full_mtu: false,
            is_per_packet: false,
        })
    }

    pub fn backend(&self, host: u8, n: u8) -> Backend {
        Backend {
            id: backend_id(host, n),
            endpoint_id: backend_id(host, n),
            ip: address(host, n),
            port: 0,
            node_id: self.node_id(host),
            node_underlay_ip: self.node(host).underlay_ip,
            host_network: false,
            draining: false,
        }
    }

    pub fn config(&self, host: u8) -> HostConfig {
        HostConfig {
            node_id: self.node_id(host),
            vni: 5,
            underlay_ip: self.node(host).underlay_ip,
            underlay_ip6: self.node(host).underlay_ip6,
            overlay_ip: [10, 42, host, 1].into(),
            endpoint_id: 100 * u32::from(host),
            blocks: vec![format!("10.42.{host}.0/26").parse().expect("a network")],
            dns_ip: [169, 254, 169, 250].into(),
            tunnel_port: 4789,
            endpoint_mtu: self.mtu(),
            hash_seed: 0x1234_5678_9abc,
            overlay_pools: vec!["10.42.0.0/16".parse().expect("a network")],
            vip_pools: vec!["10.43.0.0/16".parse().expect("a network")],
            frontend_ips: Vec::from_iter(self.has_ipv4.then(|| underlay(host))),
            uplinks: vec!["up0".into()],
            no_egress: false,
            routed_clients: Vec::new(),
            published: vec![(6, 8080)],
            firewalled: Vec::new(),
            firewalled_at: Vec::new(),
            relayed: Vec::new(),
            udp_host_ports: Vec::new(),
            prefix6: self.prefix6,
            hosts6: match self.prefix6 {
                Some(_) => [1, 2].map(|of| (underlay6(of), self.node_id(of))).to_vec(),
                None => Vec::new(),
            },
            external6: Vec::new(),
            floating6: Vec::new(),
            dedicated6: Vec::new(),
            is_serverless: false,
            routes_natively: false,
            protection: Default::default(),
        }
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        for host in [1, 2] {
            let _ = std::fs::remove_dir_all(self.pins(host));
        }
        for name in netns::names().into_iter().filter(|name| name.starts_with(&self.prefix)) {
            let _ = netns::delete(&name);
        }
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

pub fn underlay(host: u8) -> Ipv4Addr {
    [192, 0, 2, host].into()
}

/// `fd52:454d:5544::/96`.
pub const PREFIX6: Ipv6Addr = Ipv6Addr::new(0xfd52, 0x454d, 0x5544, 0, 0, 0, 0, 0);

pub fn underlay6(host: u8) -> Ipv6Addr {
    Ipv6Addr::new(0x2001, 0xdb8, 9, 0, 0, 0, 0, host.into())
}

pub fn address6(host: u8, n: u8) -> Ipv6Addr {
    in_prefix(PREFIX6, address(host, n))
}

/// The overlay address of a container.
pub fn address(host: u8, n: u8) -> Ipv4Addr {
    [10, 42, host, 1 + n].into()
}

pub fn backend_id(host: u8, n: u8) -> u32 {
    100 * u32::from(host) + u32::from(n)
}

pub fn all_backends() -> Vec<u32> {
    [1, 2].into_iter().flat_map(|host| (1..=CONTAINERS).map(move |n| backend_id(host, n))).collect()
}

pub fn frontend(key: FrontendKey, id: u32, target_port: u16, backends: &[u32]) -> Action {
    Action::PutFrontend(Frontend {
        key,
        by_port: false,
        id,
        target_port,
        backends: backends.to_vec(),
        draining: Vec::new(),
        silent: Vec::new(),
        ring: None,
        settings: FrontendSettings::default(),
    })
}

//! The network of this host: uplinks, routes, settings, and what else sits on the interfaces.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use remuda_api::encryption::inner_mtu;
use remuda_api::tunnel::family::IPV6_EXTRA_BYTES;

use super::{Finding, Section};

const SECTION: Section = Section("network");

/// What the tunnel adds to a packet.
const TUNNEL_BYTES: u32 = 50;
/// Smaller ones make every packet expensive, and some programs fail.
const MTU_MIN_BYTES: u32 = 1_280;
/// Source ports of translated connections begin here; the host's own should end before.
const SNAT_FIRST_PORT: u32 = 61_000;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Errors say which option helps.
    pub uplinks: Option<Result<Vec<Uplink>, String>>,
    pub underlay_ip: Option<IpAddr>,
    /// The second tunnel address of a dual-stack host.
    pub underlay_ip6: Option<Ipv6Addr>,
    /// Some pair of hosts uses IPv6, so the tunnel's overhead is larger for the whole fleet.
    pub has_ipv6_pair: bool,
    /// The environment has other hosts.
    pub has_peers: bool,
    /// The local address, if NAT translates it to `underlay_ip`.
    pub private_ip: Option<Ipv4Addr>,
    /// The interfaces that serve published ports.
    pub published_on: Vec<String>,
    /// None = the default.
    pub tunnel_port: Option<u16>,
    /// The host sends and accepts only encrypted tunnel packets.
    pub is_encrypted: bool,
    /// The fleet's MTU leaves room for WireGuard. It does so while encryption is being switched on or off, too.
    pub has_wireguard: bool,
    /// What containers and VIPs get their addresses from.
    pub pools: Vec<Ipv4Network>,
    /// Of this host, without our own and the default route.
    pub routes: Vec<Ipv4Network>,
    /// What the fleet gives endpoints, where an agent has an assignment; bytes.
    pub endpoint_mtu: Option<u32>,
    /// By name below /proc/sys.
    pub settings: BTreeMap<String, String>,
    pub has_nft: bool,
    pub has_docker_rules: bool,
    pub has_iptables: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Uplink {
    pub name: String,
    pub mtu: u32,
    /// Generic receive offload; None = not known.
    pub has_gro: Option<bool>,
    /// The id of an XDP program of somebody else on it.
    pub foreign_xdp: Option<u32>,
    /// How the agent that runs here has it meet XDP; None = no agent says.
    pub xdp: Option<Xdp>,
    /// Names of others' tc programs on it.
    pub foreign_tc: Vec<String>,
}

/// As the agent tells it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize)]
pub struct Xdp {
    pub interface: String,
    /// `native`, `generic` or `off`.
    pub mode: String,
    /// In words.
    pub why: String,
}

impl Facts {
    pub fn uplink_names(&self) -> Vec<String> {
        self.uplinks().iter().map(|uplink| uplink.name.clone()).collect()
    }

    fn uplinks(&self) -> &[Uplink] {
        match &self.uplinks {
            Some(Ok(uplinks)) => uplinks,
            _ => &[],
        }
    }

    /// The largest MTU that containers can have on an uplink with this MTU.
    fn container_mtu(&self, uplink_mtu: u32) -> u32 {
        // A first host leaves room for later ones. If all its peers lack IPv6, it has no tunnel.
        let uses_ipv6 = self.has_ipv6_pair || (!self.has_peers && self.underlay_ip.is_some_and(|ip| ip.is_ipv6()));
        let outer_mtu = uplink_mtu.saturating_sub(if uses_ipv6 { IPV6_EXTRA_BYTES } else { 0 });
        let tunnel_mtu = if self.has_wireguard { inner_mtu(outer_mtu) } else { outer_mtu };
        tunnel_mtu.saturating_sub(TUNNEL_BYTES)
    }

    /// The smallest uplink MTU that carries the packets of containers with this MTU.
    fn required_mtu(&self, container_mtu: u32) -> u32 {
        (container_mtu..u32::MAX).find(|mtu| self.container_mtu(*mtu) >= container_mtu).unwrap_or(u32::MAX)
    }

    fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }
}

pub fn judge(facts: &Facts, is_agent_here: bool) -> Vec<Finding> {
    let mut findings = vec![uplinks(facts)];
    findings.extend(facts.uplinks().iter().flat_map(|uplink| one(uplink, facts)));
    findings.push(pools(facts));
    findings.extend(forwarding(facts, is_agent_here));
    findings.extend(rp_filter(facts));
    findings.extend(own_ports(facts));
    findings.push(tools(facts));
    findings.push(trust(facts));
    findings
}

fn uplinks(facts: &Facts) -> Finding {
    match &facts.uplinks {
        Some(Ok(uplinks)) => {
            let names: Vec<&str> = uplinks.iter().map(|uplink| uplink.name.as_str()).collect();
            let ip = facts.underlay_ip.map(|ip| ip.to_string()).unwrap_or_default();
            let nat = facts.private_ip.map(|local| format!(" (through NAT from {local})")).unwrap_or_default();
            let ip6 = facts.underlay_ip6.map(|ip| format!(" and {ip}")).unwrap_or_default();
            let (names, published) = (names.join(", "), facts.published_on.join(", "));
            SECTION.ok("uplinks", format!("{names} with {ip}{nat}{ip6}; published ports answer on {published}"))
        }
        Some(Err(why)) => {
            SECTION.fail("uplinks", why, "pass --uplink INTERFACE and --advertise IP to both doctor and the agent")
        }
        None => SECTION.warn("uplinks", "the interfaces could not be listed", "sudo remuda doctor"),
    }
}

fn one(uplink: &Uplink, facts: &Facts) -> Vec<Finding> {
    let mut findings = vec![mtu(uplink, facts)];
    let name = &uplink.name;
    if uplink.has_gro == Some(false) {
        findings.push(SECTION.warn(
            "offloads",
            format!("{name}: GRO is off: tunnel throughput drops to about two thirds"),
            format!("ethtool -K {name} gro on"),
        ));
    }
    findings.extend(xdp(uplink));
    if !uplink.foreign_tc.is_empty() {
        let programs = uplink.foreign_tc.join(", ");
        findings.push(SECTION.warn(
            "tc",
            format!("{name}: other tc programs are attached: {programs}"),
            format!("identify them with `bpftool net show dev {name}`; two overlays on one interface can conflict"),
        ));
    }
    findings
}

/// Where published ports are met on this uplink, and why there.
fn xdp(uplink: &Uplink) -> Option<Finding> {
    let name = &uplink.name;
    if let Some(id) = uplink.foreign_xdp {
        return Some(SECTION.warn(
            "xdp",
            format!(
                "{name}: another XDP program (id {id}) receives every packet before Remuda; tc serves published \
                 ports"
            ),
            format!("identify it with `bpftool prog show id {id}`; remove it with `ip link set dev {name} xdp off`"),
        ));
    }
    let Xdp { mode, why, .. } = uplink.xdp.as_ref()?;
    Some(match mode.as_str() {
        "off" => SECTION.ok("xdp", format!("{name}: tc serves published ports without XDP: {why}")),
        "generic" => SECTION.warn(
            "xdp",
            format!("{name}: generic XDP serves published ports: {why}"),
            "if this host carries more container-to-container than external traffic, start the agent with --xdp off",
        ),
        mode => SECTION.ok("xdp", format!("{name}: {mode} XDP serves published ports: {why}")),
    })
}

fn mtu(uplink: &Uplink, facts: &Facts) -> Finding {
    let Uplink { name, mtu, .. } = uplink;
    let own = facts.container_mtu(*mtu);
    match facts.endpoint_mtu {
        Some(fleet) if fleet > own => SECTION.fail(
            "mtu",
            format!(
                "{name}: MTU {mtu} is too small: containers send {fleet} bytes plus {} bytes of tunnel overhead",
                facts.required_mtu(fleet) - fleet
            ),
            format!(
                "ip link set dev {name} mtu {}; or restart the agent to lower the fleet's MTU",
                facts.required_mtu(fleet)
            ),
        ),
        Some(fleet) if fleet < own => SECTION.warn(
            "mtu",
            format!(
                "{name}: MTU {mtu}, but containers get {fleet} because another host or a path between hosts has MTU {}",
                facts.required_mtu(fleet)
            ),
            format!("raise the MTU of the other hosts to {mtu} if their network supports it"),
        ),
        _ if *mtu < MTU_MIN_BYTES => SECTION.warn(
            "mtu",
            format!("{name}: MTU {mtu} leaves only {own} bytes for containers"),
            format!("ip link set dev {name} mtu 1500, if the network supports it"),
        ),
        _ => SECTION.ok("mtu", format!("{name}: MTU {mtu}, so containers get at most {own}")),
    }
}

fn pools(facts: &Facts) -> Finding {
    let clash = facts.pools.iter().find_map(|pool| {
        let route = facts.routes.iter().find(|route| overlap(pool, route))?;
        Some((pool, route))
    });
    match clash {
        Some((pool, route)) => SECTION.fail(
            "pools",
            format!("pool {pool} overlaps route {route} of this host: the server will reject this host"),
            "a new server chooses other pools by itself; to check those of a fleet, pass them with --pool; to \
             join a fleet with this pool, remove the route",
        ),
        None => {
            let pools: Vec<String> = facts.pools.iter().map(ToString::to_string).collect();
            SECTION.ok("pools", format!("no route of this host overlaps {}", pools.join(", ")))
        }
    }
}

fn overlap(one: &Ipv4Network, other: &Ipv4Network) -> bool {
    one.contains(other.network()) || other.contains(one.network())
}

fn forwarding(facts: &Facts, is_agent_here: bool) -> Option<Finding> {
    Some(match (facts.setting("net/ipv4/ip_forward")?, is_agent_here) {
        ("1", _) => SECTION.ok("ip_forward", "on"),
        (_, false) => SECTION.ok("ip_forward", "off; the agent turns it on"),
        (_, true) => SECTION.fail(
            "ip_forward",
            "turned off after the agent started: containers cannot reach external networks",
            "look for net.ipv4.ip_forward=0 in /etc/sysctl.d; the agent turns it on again when it starts",
        ),
    })
}

/// The stricter of the two settings counts (kernel, ip-sysctl). What enters by remuda0 passes a strict one; with
/// several uplinks an answer may come in where it would not go out.
fn rp_filter(facts: &Facts) -> Option<Finding> {
    let of = |name: &str| {
        facts.setting(&format!("net/ipv4/conf/{name}/rp_filter")).and_then(|value| value.parse::<u8>().ok())
    };
    let all = of("all")?;
    let names = facts.uplink_names();
    let strict: Vec<&String> = names.iter().filter(|name| of(name).map_or(all, |own| own.max(all)) == 1).collect();
    Some(match (strict.as_slice(), names.len()) {
        ([], _) => SECTION.ok("rp_filter", "not strict on the uplinks"),
        ([_], 0..=1) => SECTION.ok("rp_filter", "strict, which does not affect Remuda's traffic"),
        (strict, _) => {
            let names: Vec<&str> = strict.iter().map(|name| name.as_str()).collect();
            SECTION.warn(
                "rp_filter",
                format!(
                    "strict on {}: packets that other hosts send over the other uplink are dropped",
                    names.join(", ")
                ),
                "sysctl -w net.ipv4.conf.all.rp_filter=2 (loose mode; persist it in /etc/sysctl.d)",
            )
        }
    })
}

/// The range the host takes source ports from.
fn own_ports(facts: &Facts) -> Option<Finding> {
    let text = facts.setting("net/ipv4/ip_local_port_range")?;
    let mut words = text.split_whitespace();
    let (low, high): (u32, u32) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(match high >= SNAT_FIRST_PORT {
        true => SECTION.warn(
            "port-range",
            format!(
                "the host's ephemeral ports {low} to {high} overlap the ports for outbound container connections, \
             which start at {SNAT_FIRST_PORT}"
            ),
            format!(
                "sysctl -w net.ipv4.ip_local_port_range=\"{low} {}\" (persist it in /etc/sysctl.d)",
                SNAT_FIRST_PORT - 1
            ),
        ),
        false => SECTION.ok("port-range", format!("the host's ephemeral ports are {low} to {high}")),
    })
}

fn tools(facts: &Facts) -> Finding {
    match (facts.has_nft, facts.has_docker_rules && !facts.has_iptables) {
        (false, _) => SECTION.fail(
            "nft",
            "nft is not installed: containers cannot reach external networks",
            "apt install nftables",
        ),
        (true, true) => SECTION.fail(
            "iptables",
            "iptables is not installed, but the agent needs it to add a rule to Docker's DOCKER-USER chain",
            "apt install iptables",
        ),
        (true, false) => SECTION.ok("nft", "the required firewall tools are installed"),
    }
}

fn trust(facts: &Facts) -> Finding {
    if facts.is_encrypted {
        return SECTION.ok("trust", "WireGuard encrypts and authenticates the tunnel, and clear text is dropped");
    }
    let in_use = facts.underlay_ip6.filter(|_| facts.has_ipv6_pair).map(IpAddr::V6);
    let place = match facts.underlay_ip.into_iter().chain(in_use).find(|ip| !is_private(*ip)) {
        Some(ip) => format!("{ip} is a public address, and the tunnel"),
        None => "the tunnel".to_owned(),
    };
    let port = facts.tunnel_port.unwrap_or(remuda_abi::addr::TUNNEL_PORT);
    SECTION.warn(
        "trust",
        format!(
            "{place} trusts source addresses: anyone who can spoof a host's address on UDP {port} can inject packets \
         into the overlay"
        ),
        format!("allow only the fleet's hosts to reach UDP {port} and 8445, using a private network or a firewall, or run `remuda env set encryption=wireguard`"),
    )
}

fn is_private(ip: IpAddr) -> bool {
    let ip = match ip {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) => return ip.is_unique_local() || ip.is_loopback() || ip.segments()[..2] == [0x2001, 0xdb8],
    };
    let is_shared = ip.octets()[0] == 100 && (64..128).contains(&ip.octets()[1]);
    ip.is_private() || ip.is_link_local() || ip.is_loopback() || ip.is_documentation() || is_shared
}

#[cfg(test)]
mod tests;

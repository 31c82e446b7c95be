//! The physical network of a lab: one switch, a cable per host, an outside client, and a cable to this machine.

use crate::{Families, netns, offload};
use anyhow::{Context, Result, bail};
use std::fs;
use std::process::Command;

/// Names and addresses of a lab's machines; pure, so that cleaning up finds all of it without a file.
#[derive(Clone, Debug)]
pub struct Underlay {
    /// Begins every namespace of the lab: `remuda` or `remuda-NAME`.
    pub prefix: String,
    /// Third octet of 192.168.X.0/24.
    pub subnet: u8,
    /// The addresses of the first hosts. If any has IPv6, the link also has the prefix 2001:db8:X::/64.
    pub families: Vec<Families>,
}

/// First subnet tried; a lab whose subnet is taken on this machine moves up.
const FIRST_SUBNET: u8 = 77;
const SUBNETS: u8 = 100;
/// Last octet of host `h1` less one; leaves the low addresses to whoever needs a gateway.
const HOST_BASE: usize = 10;
const CLIENT: u8 = 250;
const MACHINE: u8 = 254;
/// An address behind the client: "the internet" for containers that leave the fleet.
pub const BEYOND: &str = "198.51.100.1";
/// An address of no host, which the client sends to all of them: any serves it.
pub const EXTERNAL: &str = "203.0.113.10";
/// The most hosts: 64 programs per cgroup and type is the kernel's limit.
pub const HOSTS_LIMIT: usize = 50;

impl Underlay {
    pub fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), subnet: FIRST_SUBNET, families: Vec::new() }
    }

    pub fn switch(&self) -> String {
        format!("{}-switch", self.prefix)
    }

    pub fn client(&self) -> String {
        format!("{}-client", self.prefix)
    }

    pub fn host(&self, index: usize) -> String {
        format!("{}-{}", self.prefix, host_name(index))
    }

    /// The host's tunnel address: IPv4, or IPv6 if it has only that.
    pub fn host_ip(&self, index: usize) -> String {
        self.addresses(HOST_BASE + 1 + index, self.families_of(index)).swap_remove(0)
    }

    /// The host's IPv6 address, if it has one.
    pub fn host_ip6(&self, index: usize) -> Option<String> {
        (self.families_of(index) != Families::Ipv4).then(|| self.ip6(HOST_BASE + 1 + index))
    }

    /// The client's IPv6 address, if any host has one.
    pub fn client_ip6(&self) -> Option<String> {
        (self.outside_families() == Families::Dual).then(|| self.ip6(CLIENT.into()))
    }

    fn families_of(&self, index: usize) -> Families {
        self.families.get(index).copied().unwrap_or_default()
    }

    /// The client and this machine reach every host.
    fn outside_families(&self) -> Families {
        if self.families.iter().all(|one| *one == Families::Ipv4) { Families::Ipv4 } else { Families::Dual }
    }

    /// The addresses of one machine, IPv4 first.
    fn addresses(&self, last: usize, families: Families) -> Vec<String> {
        match families {
            Families::Ipv4 => vec![self.ip(last)],
            Families::Ipv6 => vec![self.ip6(last)],
            Families::Dual => vec![self.ip(last), self.ip6(last)],
        }
    }

    fn ip6(&self, last: usize) -> String {
        format!("2001:db8:{}::{last}", self.subnet)
    }

    pub fn client_ip(&self) -> String {
        self.ip(CLIENT.into())
    }

    fn ip(&self, last: usize) -> String {
        format!("192.168.{}.{last}", self.subnet)
    }

    /// This machine's interface on the lab's underlay; at most 15 characters.
    pub fn machine_link(&self) -> String {
        let hash = self.prefix.bytes().fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        format!("rlab{hash:08x}")
    }

    /// Whether a namespace of this name is of this lab, and not of one whose name begins alike.
    pub fn owns(&self, namespace: &str) -> bool {
        let rest = namespace.strip_prefix(&self.prefix).and_then(|rest| rest.strip_prefix('-'));
        rest.is_some_and(|rest| rest == "switch" || rest == "client" || is_host_name(rest))
    }

    /// Makes switch, client and `hosts` machines; picks a subnet this machine does not use.
    ///
    /// `are_wires`: cables carry what XDP sends, and whole checksums; without it they are as fast as veths are.
    pub fn build(&mut self, hosts: usize, are_wires: bool) -> Result<()> {
        if hosts == 0 || hosts > HOSTS_LIMIT {
            bail!("a lab has 1 to {HOSTS_LIMIT} hosts, not {hosts}");
        }
        self.subnet = free_subnet()?;
        let switch = self.switch();
        netns::add(&switch)?;
        netns::ip(&[
            "-n",
            &switch,
            "link",
            "add",
            "br0",
            "type",
            "bridge",
            "forward_delay",
            "0",
            "mcast_snooping",
            "0",
        ])?;
        netns::ip(&["-n", &switch, "link", "set", "br0", "up"])?;
        for index in 0..hosts {
            self.plug_host(index, self.families_of(index))?;
            if are_wires {
                netns::inside(&switch, || offload::be_a_wire(&host_name(index)))??;
            }
        }
        self.plug("client", &self.client(), &self.addresses(CLIENT.into(), self.outside_families()))?;
        netns::ip(&["-n", &self.client(), "address", "add", &format!("{BEYOND}/32"), "dev", "lo"])?;
        let by_flow = || fs::write("/proc/sys/net/ipv4/fib_multipath_hash_policy", "1");
        netns::inside(&self.client(), by_flow)?.context("how the client chooses among ways")?;
        self.announce(&(0..hosts).map(|index| self.host_ip(index)).collect::<Vec<_>>())?;
        self.plug_machine()
    }

    /// Connects a host to the switch, with the client as its default gateway. Returns its addresses, IPv4 first.
    pub(crate) fn plug_host(&self, index: usize, families: Families) -> Result<Vec<String>> {
        let addresses = self.addresses(HOST_BASE + 1 + index, families);
        self.plug(&host_name(index), &self.host(index), &addresses)?;
        for gateway in self.addresses(CLIENT.into(), families) {
            netns::ip(&["-n", &self.host(index), "route", "add", "default", "via", &gateway])?;
        }
        Ok(addresses)
    }

    /// The client's way to the external address leads over exactly these hosts, each flow over one: what a router does
    /// that hears of them by BGP. None: there is no way. Hosts without IPv4 are left out.
    pub fn announce(&self, host_ips: &[String]) -> Result<()> {
        let client = self.client();
        let host_ips: Vec<&String> = host_ips.iter().filter(|ip| !is_ipv6(ip)).collect();
        if host_ips.is_empty() {
            return netns::ip(&["-n", &client, "route", "replace", "unreachable", EXTERNAL]);
        }
        let hops = host_ips.iter().flat_map(|ip| ["nexthop", "via", ip.as_str()]);
        let route: Vec<&str> = ["-n", &client, "route", "replace", EXTERNAL].into_iter().chain(hops).collect();
        netns::ip(&route)
    }

    /// The client, every host's way out, says at once that it leads nowhere: an engine that looks for a registry is told,
    /// instead of waiting for a name server that nothing leads to.
    pub fn answer_that_nothing_is_beyond(&self) -> Result<()> {
        let client = self.client();
        // Told once a second, a resolver that asks for two addresses at a time would wait for the rest.
        let settings = [("ip_forward", "1"), ("icmp_ratelimit", "0")];
        let set = |(name, value): (&str, &str)| fs::write(format!("/proc/sys/net/ipv4/{name}"), value);
        netns::inside(&client, || settings.into_iter().try_for_each(set))?.context("settings of the client")?;
        // The one refusal without a route that ends a wait for a datagram (ICMP type 3, code 13).
        netns::ip(&["-n", &client, "route", "add", "prohibit", "default"])
    }

    /// A machine in a namespace of its own with `eth0` on the switch's port `port`.
    fn plug(&self, port: &str, namespace: &str, ips: &[String]) -> Result<()> {
        let switch = self.switch();
        netns::add(namespace)?;
        netns::inside(namespace, set_debian_sysctls)??;
        netns::ip(&["-n", &switch, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", namespace])?;
        netns::ip(&["-n", &switch, "link", "set", port, "master", "br0", "up"])?;
        add_addresses(&["-n", namespace], "eth0", ips)?;
        netns::ip(&["-n", namespace, "link", "set", "eth0", "up"])
    }

    /// This machine on the switch as well, so that `remuda` and a browser here reach the lab's API.
    fn plug_machine(&self) -> Result<()> {
        let (switch, link) = (self.switch(), self.machine_link());
        netns::ip(&["link", "add", &link, "type", "veth", "peer", "name", "machine", "netns", &switch])?;
        netns::ip(&["-n", &switch, "link", "set", "machine", "master", "br0", "up"])?;
        add_addresses(&[], &link, &self.addresses(MACHINE.into(), self.outside_families()))?;
        netns::ip(&["link", "set", &link, "up"])
    }
}

pub(crate) fn is_ipv6(ip: &str) -> bool {
    ip.contains(':')
}

/// `ADDRESS:PORT`, with an IPv6 address in brackets.
pub fn with_port(ip: &str, port: u16) -> String {
    if is_ipv6(ip) { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") }
}

/// `options` precede the subcommand of `ip`. An IPv6 address is usable at once, without duplicate address detection.
fn add_addresses(options: &[&str], device: &str, ips: &[String]) -> Result<()> {
    ips.iter().try_for_each(|ip| {
        let (bits, flags) = if is_ipv6(ip) { (64, &["nodad"][..]) } else { (24, &[][..]) };
        netns::ip(&[options, &["address", "add", &format!("{ip}/{bits}"), "dev", device], flags].concat())
    })
}

/// `h1` for index 0.
pub fn host_name(index: usize) -> String {
    format!("h{}", index + 1)
}

pub fn is_host_name(name: &str) -> bool {
    name.strip_prefix('h').is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
}

/// What a fresh Debian 12 has: no forwarding, loose reverse-path filter (systemd's 50-default.conf).
/// A new namespace would take this machine's present values instead.
fn set_debian_sysctls() -> Result<()> {
    let values =
        [("ip_forward", "0"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "2"), ("conf/lo/rp_filter", "2")];
    for (name, value) in values {
        let path = format!("/proc/sys/net/ipv4/{name}");
        fs::write(&path, value).with_context(|| format!("writing {path}"))?;
    }
    Ok(())
}

/// A 192.168.X.0/24 that no address and no route of this machine touches.
fn free_subnet() -> Result<u8> {
    let out = Command::new("ip").args(["-4", "route", "show", "table", "all"]).output().context("cannot start `ip`")?;
    let routes = String::from_utf8_lossy(&out.stdout).into_owned();
    let is_free = |subnet: &u8| !routes.contains(&format!("192.168.{subnet}."));
    let found = (FIRST_SUBNET..FIRST_SUBNET + SUBNETS).find(is_free);
    found.context("every subnet from 192.168.77.0/24 to 192.168.176.0/24 is in use on this machine; end other labs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lab_owns_its_own_namespaces_and_no_other_labs() {
        let default = Underlay::new("remuda");
        assert!(default.owns("remuda-h1") && default.owns("remuda-switch") && default.owns("remuda-client"));
        assert!(!default.owns("remuda-t1-h1") && !default.owns("remuda-hx") && !default.owns("other-h1"));
    }

    #[test]
    fn interface_names_fit_the_kernels_limit_and_differ() {
        let (one, two) = (Underlay::new("remuda-t1").machine_link(), Underlay::new("remuda-t2").machine_link());
        assert!(one.len() <= 15 && one != two);
    }
}

//! Checks DNS and egress with real packets from one of this host's containers.
//!
//! No outside address is built in. The checks use the host's own gateway and resolvers, or what the user names.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use remuda_abi::addr::DNS_PORT;
use remuda_api::see::doctor::CheckVerdict::{Fail, Ok as Pass, Warn};
use remuda_api::see::doctor::{Check, CheckVerdict};

use super::live;

/// The agent's DNS server answers this name itself, so the query passes the host's firewall.
const OWN_NAME: &str = "host.remuda.internal";
const RESOLVERS_FIX: &str = "check the resolvers in the host's /etc/resolv.conf";
const EGRESS_FIX: &str = "allow forwarding from remuda0 in the host's firewall; see also this host's other findings";
const NAME_A_TARGET: &str = "name a target with --egress ADDRESS:PORT";

/// The container from which the checks are made.
pub(super) struct Client {
    pub(super) name: String,
    pub(super) netns: PathBuf,
}

fn check(name: &str, verdict: CheckVerdict, message: String) -> Check {
    Check::new("containers", name, verdict, message)
}

/// Without a container, the host queries the same DNS server.
/// `cluster_domain` is empty in a fleet.
pub(super) async fn dns(
    client: Option<&Client>,
    server: Ipv4Addr,
    cluster_domain: &str,
    outside_name: Option<&str>,
) -> Vec<Check> {
    let (own_name, whose) = match cluster_domain {
        "" => (OWN_NAME.to_owned(), "fleet"),
        domain => (format!("kubernetes.default.svc.{domain}"), "cluster"),
    };
    let (who, netns) = client.map_or(("the host", None), |client| (&client.name, Some(client.netns.as_path())));
    if let Err(error) = resolve(netns, server, &own_name).await {
        let failed = check("dns", Fail, format!("{who} cannot resolve {own_name} at {server}: {error}"));
        return vec![failed.with_fix("allow UDP and TCP port 53 from remuda0 in the host's firewall")];
    }
    let own = match client {
        Some(_) => check("dns", Pass, format!("{who} resolves the {whose}'s names")),
        None => check("dns", Pass, "the DNS server answers the host; there is no container to test from".to_owned()),
    };
    let outside = match (outside_name, resolve(netns, server, outside_name.unwrap_or(".")).await) {
        (Some(name), Ok(())) => check("resolvers", Pass, format!("{who} resolves {name}")),
        (Some(name), Err(error)) => {
            check("resolvers", Fail, format!("{who} cannot resolve {name}: {error}")).with_fix(RESOLVERS_FIX)
        }
        (None, Ok(())) => check("resolvers", Pass, format!("the host's resolvers answer {who}")),
        // A private resolver may serve only its own zones.
        (None, Err(error)) => check("resolvers", Warn, format!("external names probably do not resolve: {error}"))
            .with_fix(format!("{RESOLVERS_FIX}, or test a name with --resolve NAME")),
    };
    vec![own, outside]
}

/// Looks up the IPv4 addresses of `name`, or the SOA record of the root zone.
async fn resolve(netns: Option<&Path>, server: Ipv4Addr, name: &str) -> io::Result<()> {
    let name = Name::from_ascii(name).map_err(io::Error::other)?;
    let kind = if name.is_root() { RecordType::SOA } else { RecordType::A };
    let mut query = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let query = query.to_vec().map_err(io::Error::other)?;
    let reply = live::exchange(netns, (server, DNS_PORT).into(), 0, &query).await?;
    let reply = Message::from_vec(&reply).map_err(io::Error::other)?;
    match reply.metadata.response_code {
        ResponseCode::NoError if kind == RecordType::A && reply.answers.is_empty() && !reply.metadata.truncation => {
            Err(io::Error::other("the name has no address"))
        }
        ResponseCode::NoError => Ok(()),
        code => Err(io::Error::other(format!("the response is \"{code}\""))),
    }
}

pub(super) async fn egress(client: Option<&Client>, target: Option<SocketAddr>) -> Check {
    let unverified = |why: &str, fix: &str| check("egress", Warn, format!("not verified: {why}")).with_fix(fix);
    let Some(Client { name, netns }) = client else {
        return unverified("no container with outside access runs on this host", "run the check again when one does");
    };
    if let Some(target) = target {
        return match live::connect(Some(netns), target, 0).await {
            Ok(()) => check("egress", Pass, format!("{name} connects to {target}")),
            Err(error) => check("egress", Fail, format!("{name} cannot connect to {target}: {error}"))
                .with_fix(format!("if the host itself can connect, {EGRESS_FIX}")),
        };
    }
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let Some(gateway) = default_gateway(&routes) else {
        return unverified("the host has no default gateway that containers may reach", NAME_A_TARGET);
    };
    match tokio::join!(live::ping(Some(netns), gateway.into()), live::ping(None, gateway.into())) {
        (Ok(()), _) => check("egress", Pass, format!("{name} reaches the gateway {gateway}")),
        (Err(error), Ok(())) => {
            let message = format!("the host reaches its gateway {gateway}, but {name} does not: {error}");
            check("egress", Fail, message).with_fix(EGRESS_FIX)
        }
        (Err(_), Err(_)) => unverified(&format!("the gateway {gateway} does not answer pings"), NAME_A_TARGET),
    }
}

/// The gateway of the first default route in `/proc/net/route`. Containers cannot reach a link-local one.
fn default_gateway(routes: &str) -> Option<Ipv4Addr> {
    let gateway = routes.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, "00000000", gateway, _, _, _, _, "00000000", ..] => u32::from_str_radix(gateway, 16).ok(),
        _ => None,
    });
    Some(Ipv4Addr::from(gateway?.to_ne_bytes())).filter(|ip| !ip.is_unspecified() && !ip.is_link_local())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(gateway: [u8; 4]) -> String {
        let gateway = u32::from_ne_bytes(gateway);
        format!(
            "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
             eth0 000200C0 00000000 0001 0 0 0 00FFFFFF\n\
             eth0 00000000 {gateway:08X} 0003 0 0 0 00000000\n"
        )
    }

    #[test]
    fn only_a_gateway_that_containers_may_reach_is_tested() {
        assert_eq!(default_gateway(&routes([192, 0, 2, 1])), Some(Ipv4Addr::new(192, 0, 2, 1)));
        assert_eq!([[0; 4], [169, 254, 0, 1]].map(|gateway| default_gateway(&routes(gateway))), [None, None]);
        assert_eq!(default_gateway(""), None);
    }
}

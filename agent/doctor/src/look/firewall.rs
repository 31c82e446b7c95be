//! Reads the rules with the programs that own them; both only list.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::firewall::{Chain, Facts, KILLED, Ruleset, legacy, nft, published, sources};

/// For each family: the file that lists the legacy tables in use in this network namespace, and their program.
const LEGACY_TABLES: [(&str, &str, &str); 2] =
    [("ip", "/proc/net/ip_tables_names", "iptables-legacy"), ("ip6", "/proc/net/ip6_tables_names", "ip6tables-legacy")];

pub(super) fn look(agent_dir: &Path, is_server_here: bool, assignment: &Value, own_ip: Option<IpAddr>) -> Facts {
    let (mut ruleset, unread) = match filter_tables() {
        Ok((ruleset, unread)) => (Some(ruleset), unread),
        Err(why) => (None, why),
    };
    if let Some(ruleset) = &mut ruleset {
        reread(ruleset, "ip", "iptables-nft");
        reread(ruleset, "ip6", "ip6tables-nft");
        ruleset.chains.extend(LEGACY_TABLES.into_iter().filter_map(older).flatten());
    }
    let manager = ruleset.as_ref().map(manager).unwrap_or_default();
    let has_ipv6 = assignment["fleet"]["overlay_prefix6"].as_str().is_some_and(|prefix| !prefix.is_empty());
    let (bypassing_ports, peers) = (published::bypassing(assignment), sources::peer_addresses(assignment));
    let has_wireguard = assignment["fleet"]["encryption"].is_object();
    let has_metadata = assignment["environment"]["has_metadata"] == true;
    Facts {
        ruleset,
        unread,
        is_server_here,
        manager,
        has_ipv6,
        has_wireguard,
        has_metadata,
        etcd: etcd(agent_dir),
        bypassing_ports,
        peers,
        own_ip,
    }
}

/// The tables that filter packets, and the end of a sentence about those that cannot be read.
///
/// nft up to 1.1.1 crashes on a set or map that a later version has created. Listing only the chains reads no set, and
/// listing one table reads only the sets of that table.
fn filter_tables() -> Result<(Ruleset, String), String> {
    let list = |arguments: &[&str]| run("nft", arguments).and_then(|text| nft::parse(&text));
    let bases = list(&["-j", "list", "chains"])?.chains.into_iter().filter(|chain| chain.base.is_some());
    let (mut chains, mut unread) = (Vec::new(), Vec::new());
    for (family, name) in bases.map(|chain| (chain.family, chain.table)).collect::<BTreeSet<_>>() {
        // A table's name can be a keyword of the ordinary syntax.
        let command = json!({"nftables": [{"list": {"table": {"family": family, "name": name}}}]});
        match list(&["-j", &command.to_string()]) {
            Ok(table) => chains.extend(table.chains),
            Err(why) => unread.push(format!("in table {family} {name} {why}")),
        }
    }
    Ok((Ruleset { chains }, unread.join(", and those ")))
}

/// The server's data directory contains that of its agent.
fn etcd(agent_dir: &Path) -> Option<(u16, Vec<IpAddr>)> {
    let dir = agent_dir.parent()?.join("cluster");
    let read = |name: &str| serde_json::from_slice::<Value>(&std::fs::read(dir.join(name)).ok()?).ok();
    let port = read("member.json")?["backend"]["managed"]["peer_port"].as_u64()?.try_into().ok()?;
    let servers: Vec<SocketAddr> = read("peers.json").and_then(|peers| serde_json::from_value(peers).ok())?;
    Some((port, servers.iter().map(SocketAddr::ip).collect()))
}

/// Replaces the `filter` table of `family` with what `program` lists, if that program manages it. `nft` shows only the
/// names of iptables' extensions, and ufw's rules depend on their arguments.
fn reread(ruleset: &mut Ruleset, family: &str, program: &str) {
    let is_filter = |chain: &Chain| chain.family == family && chain.table == "filter";
    let is_built_in = |chain: &Chain| ["INPUT", "FORWARD", "OUTPUT"].contains(&chain.name.as_str());
    let bases: Vec<&Chain> = ruleset.chains.iter().filter(|chain| is_filter(chain) && chain.base.is_some()).collect();
    if bases.is_empty() || !bases.into_iter().all(is_built_in) {
        return;
    }
    let Ok(text) = run(program, &["-S"]) else { return };
    let listed = legacy::parse(&text).chains;
    if !listed.is_empty() {
        ruleset.chains.retain(|chain| !is_filter(chain));
        ruleset.chains.extend(listed.into_iter().map(|chain| Chain { family: family.to_owned(), ..chain }));
    }
}

/// Tables of the older iptables, only if there are any: to ask otherwise would make them.
fn older((family, list, program): (&str, &str, &str)) -> Option<Vec<Chain>> {
    let tables = std::fs::read_to_string(list).ok()?;
    let text = tables.lines().any(|table| table == "filter").then(|| run(program, &["-S"]).ok())??;
    Some(legacy::parse(&text).chains.into_iter().map(|chain| Chain { family: family.to_owned(), ..chain }).collect())
}

fn manager(ruleset: &Ruleset) -> String {
    let has = |test: &dyn Fn(&str, &str) -> bool| ruleset.chains.iter().any(|chain| test(&chain.table, &chain.name));
    match () {
        () if has(&|_, chain| chain.starts_with("ufw-")) => "ufw".into(),
        () if has(&|table, _| table == "firewalld") => "firewalld".into(),
        () => String::new(),
    }
}

/// What a program prints. Errors end a sentence: `the rules …`.
fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot be read: {program}: {error}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false if output.status.code().is_none() => Err(format!("cannot be read: {program} {KILLED} {}", output.status)),
        false => {
            let words = String::from_utf8_lossy(&output.stderr);
            Err(format!("cannot be read: {program}: {}", words.lines().next().unwrap_or("the command failed")))
        }
    }
}

//! Chooses the flags of a restored server from the command line, this host's configuration and the backup.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use remuda_backup::Manifest;

use crate::command::local::server;
use crate::common::failure::{Context, Failure};
use crate::common::forwarded::{Forwarded, flag};

pub(super) type Flags = Forwarded<server::Args>;

/// Flags that apply to the server on any machine.
const PORTABLE: [&str; 7] =
    ["listen", "tls-name", "no-agent", "control-lost-timeout", "snapshot-interval", "snapshot-keep", "log"];
/// Flags whose values the restored state contains.
const STORED: [&str; 4] = ["overlay-pool", "vip-pool", "ipv6-prefix", "tunnel-port"];
const ADDRESSES: [&str; 2] = ["advertise", "private-ip"];

/// What exists on the machine that is restored.
#[derive(Default)]
pub(super) struct Machine {
    /// The flags of its server unit, unless they belong to another fleet.
    pub configured: Option<Flags>,
    /// The server's data directory holds the identity of an agent.
    pub is_member: bool,
    /// It is a host whose agent has its own unit.
    pub has_agent_service: bool,
}

pub(super) struct Choice {
    /// Without `--data-dir`.
    pub flags: Flags,
    pub advertise: IpAddr,
    pub warnings: Vec<String>,
}

pub(super) fn choose(given: &Flags, manifest: &Manifest, machine: &Machine) -> Result<Choice, Failure> {
    let saved = Flags::parse(manifest.options.iter().map(OsString::from)).cannot("use the backup's server options")?;
    let previous_ip = manifest.address.parse::<SocketAddr>().ok().map(|address| address.ip());
    let local_ip = saved.host.private_ip.map(IpAddr::V4).or(previous_ip);
    let has_address = local_ip.is_some_and(|ip| UdpSocket::bind((ip, 0)).is_ok());
    let is_same_host = machine.configured.is_some() || (has_address && machine.is_member);
    let base = machine.configured.as_ref().unwrap_or(&saved);

    let mut replaced = given.names();
    replaced.push("data-dir");
    if given.host.advertise.is_some() {
        replaced.extend(ADDRESSES);
    }
    let applies = |name: &str| is_same_host || PORTABLE.contains(&name) || (has_address && ADDRESSES.contains(&name));
    let mut words = base.words_where(|name| applies(name) && !replaced.contains(&name));
    words.extend(given.words_except(&["data-dir"]));
    let mut warnings = Vec::new();
    let omitted = base.words_where(|name| !applies(name) && !replaced.contains(&name) && !STORED.contains(&name));
    if !omitted.is_empty() {
        warnings.push(format!("these options describe the previous machine and are not used: {}", quoted(&omitted)));
    }
    if machine.has_agent_service && !base.no_agent && !given.no_agent {
        words.push("--no-agent".into());
    }

    let parse = |words: Vec<OsString>| Flags::parse(words).cannot("combine the server options");
    let mut flags = parse(words)?;
    let advertise = flags.advertise()?;
    let has_moved = given.host.advertise.is_some() || (!is_same_host && Some(advertise) != previous_ip);
    if has_moved && !flags.listen.ip().is_unspecified() && !given.names().contains(&"listen") {
        // A server that listened on one address keeps doing so.
        let listen = SocketAddr::from((flags.host.private_ip.map_or(advertise, IpAddr::V4), flags.listen.port()));
        flags = parse([flags.words_except(&["listen"]), flag("listen", listen.to_string())].concat())?;
    }
    Ok(Choice { flags, advertise, warnings })
}

/// The words as a shell command line.
pub(super) fn quoted(words: &[OsString]) -> String {
    let quote = |word: &OsString| {
        let word = word.to_string_lossy();
        let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@+".contains(c));
        if is_plain { word.into_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
    };
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(text: &str) -> Flags {
        Flags::parse(text.split_whitespace().map(OsString::from)).unwrap()
    }

    /// The flags for a backup of a server at `ip`, and the warnings.
    fn chosen(ip: &str, given: &str, machine: &Machine) -> (String, Vec<String>) {
        let saved =
            format!("--name h1 --advertise {ip} --listen {ip}:9443 --tls-name a.example --vip-pool 10.9.0.0/16");
        let options = saved.split(' ').map(str::to_owned).collect();
        let manifest = Manifest { address: format!("{ip}:9443"), options, ..Manifest::default() };
        let choice = choose(&flags(given), &manifest, machine).unwrap();
        (quoted(&choice.flags.words_except(&[])), choice.warnings)
    }

    #[test]
    fn a_new_machine_keeps_the_fleets_flags_and_names_those_that_it_drops() {
        let (words, warnings) = chosen("198.51.100.1", "--advertise 198.51.100.9 --data-dir /d", &Machine::default());
        assert_eq!(words, "--advertise 198.51.100.9 --listen 198.51.100.9:9443 --tls-name a.example");
        assert_eq!(warnings, ["these options describe the previous machine and are not used: --name h1"]);
    }

    #[test]
    fn the_same_host_keeps_all_flags() {
        let (words, warnings) = chosen("127.0.0.1", "--log debug", &Machine { is_member: true, ..Machine::default() });
        let saved =
            "--name h1 --advertise 127.0.0.1 --listen 127.0.0.1:9443 --tls-name a.example --vip-pool 10.9.0.0/16";
        assert_eq!((words, warnings), (format!("{saved} --log debug"), vec![]));
    }

    #[test]
    fn the_configuration_of_this_host_wins_over_the_backup() {
        let machine = Machine { configured: Some(flags("--name h9 --advertise 198.51.100.9")), ..Machine::default() };
        assert_eq!(chosen("198.51.100.1", "--name h8", &machine).0, "--name h8 --advertise 198.51.100.9");
    }

    #[test]
    fn a_host_with_an_agent_unit_gets_no_second_agent() {
        let machine = Machine { is_member: true, has_agent_service: true, configured: None };
        assert!(chosen("198.51.100.1", "--advertise 198.51.100.9", &machine).0.ends_with(" --no-agent"));
    }

    #[test]
    fn words_are_quoted_for_a_shell() {
        assert_eq!(quoted(&["a=b".into(), "it's $x".into(), "".into()]), r"a=b 'it'\''s $x' ''");
    }
}

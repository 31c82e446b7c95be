//! `remuda trace`: what becomes of a packet, host by host, and why.

mod live;

use std::io::IsTerminal;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use remuda_api::resource::{DnsAnswer, Host};
use remuda_api::see::{Begin, Dial, Hop, Question, Trace, TraceVerdict};

use crate::client::connection::ConnectionArgs;
use crate::client::name::{self, Known};
use crate::client::packets::{LocalArgs, Source};
use crate::client::{Client, Refusal};
use crate::common::escape::{self, errln};
use crate::common::failure::{Context, Failure, Outcome};
use crate::output::listing::{Format, OutputArgs, json, out, out_raw};
use crate::output::pcap;

pub const EXAMPLES: &str = "Examples:
  remuda trace https://shop.example.com/cart                which route of the ingress serves a URL
  remuda trace --from shop-api-1 --to 10.43.0.3:80          from a container to a VIP
  remuda trace --from shop/api --to web.shop:80             resolve the name from the container first
  remuda trace --from shop-api-1 --to shop-web-2 --proto icmp
  remuda trace --from outside --at h1 --to :8080            from an external client to a published port on h1
  remuda trace --from outside:198.51.100.7 --at h2 --to 192.0.2.12:53 --proto udp
  remuda trace -6 --from shop-api-1 --to web.shop:80        use IPv6
  remuda trace --from outside --at h1 --to '[2001:db8::11]:8080'
  remuda trace --from shop-api-1 --to web.shop:80 --pcap trace.pcap -o wide
  remuda trace --from shop-api-1 --to web.shop:80 --live    confirm the result with a real connection
  remuda trace --local --from shop-api-1 --to 10.43.0.3:80  query this host's agent directly, without the server
  remuda trace --from shop/api-0 --to web.shop:80           in the agent's pod on Kubernetes: from a pod to a service

The trace runs a synthetic packet through the loaded eBPF programs; the packet is never delivered. Each line shows
one map lookup, in order, and -o wide adds the map entries. The exit code is 1 if the packet is dropped or rejected,
if it would cross a tunnel that is known not to work, or if the name does not resolve. With --live, it is also 1 if
the real packet is refused or gets no reply.";

/// Whom a packet from outside comes from, unless it is said: documentation's own networks (RFC 5737, RFC 3849).
const ANY_CLIENT: &str = "198.51.100.1";
const ANY_CLIENT6: &str = "2001:db8::1";

#[derive(clap::Args)]
pub struct Args {
    /// Explain which route of the ingress serves this URL, instead of tracing a packet
    #[arg(conflicts_with_all = ["from", "to", "at", "ipv6", "proto", "source_port", "live", "pcap", "local"])]
    url: Option<String>,
    /// Source: a container, a service (its first running container), or `outside[:IP]`
    #[arg(long, value_name = "FROM", required_unless_present = "url", default_value = "", hide_default_value = true)]
    from: String,
    /// Destination: an address (IPv6 in brackets), container, host or DNS name, with `:PORT` except for ICMP; with
    /// `--from outside`, `:PORT` alone is enough
    #[arg(
        long,
        value_name = "TO[:PORT]",
        required_unless_present = "url",
        default_value = "",
        hide_default_value = true
    )]
    to: String,
    /// Host that receives the packet, with `--from outside` [default for a floating address: its holder]
    #[arg(long, value_name = "HOST")]
    at: Option<String>,
    /// Use IPv6 for name lookups and for the external client's address
    #[arg(short = '6', long)]
    ipv6: bool,
    /// Packet to send: a TCP SYN, an empty UDP datagram or an ICMP echo request
    #[arg(long, value_enum, default_value_t, value_name = "PROTOCOL")]
    proto: Protocol,
    /// Source port [default: any free port]
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    source_port: u16,
    /// Also send a real packet from the container along the traced path, and wait for the reply
    #[arg(long)]
    live: bool,
    /// Write the packet at each step to a pcap file, for tcpdump or Wireshark
    #[arg(long, value_name = "FILE")]
    pcap: Option<PathBuf>,
    #[command(flatten)]
    local: LocalArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
enum Protocol {
    #[default]
    Tcp,
    Udp,
    Icmp,
}

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Icmp => "icmp",
        }
    }
}

pub async fn run(args: Args, connection: &ConnectionArgs) -> Outcome {
    if let Some(url) = &args.url {
        let client = Client::new(connection.connection()?)?;
        return crate::command::ingress::routes::trace(url, args.output.output, &client).await;
    }
    if args.live && client_of(&args.from, args.ipv6)?.is_some() {
        return Err(Failure::usage("--live cannot send a packet from outside")
            .advice("connect to the port from an external machine, or use --from CONTAINER"));
    }
    let trace = match Source::of(&args.local, connection)? {
        Source::Server(client) => by_server(&args, &client).await?,
        source => by_agent(&args, &source).await?,
    };
    if let Some(path) = &args.pcap {
        write_packets(path, &trace)?;
    }
    match args.output.output {
        Format::Json => out(&json(&trace)?)?,
        format => out_raw(&text(&trace, format == Format::Wide, std::io::stdout().is_terminal()))?,
    }
    let arrives = !matches!(trace.verdict, TraceVerdict::Dropped | TraceVerdict::Refused);
    Ok(if arrives && !live::has_failed(&trace) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn by_server(args: &Args, client: &Client) -> Result<Trace, Failure> {
    let (to, port) = split(&args.to, args.proto)?;
    let (port, source_port) = (port.to_string(), args.source_port.to_string());
    let mut query = vec![("port", port.as_str()), ("protocol", args.proto.name()), ("source_port", &source_port)];
    let known = Known::ask(client).await?;
    let hosts: Vec<Host> = client.get(&["hosts"]).await?;
    let look_up = LookUp { known: &known, hosts: &hosts, is_ipv6: args.ipv6 };
    let (address, container, at);
    match client_of(&args.from, is_ipv6(args, to))? {
        Some(outside) => {
            let holder = if args.at.is_none() { super::address::holder_of(to, client).await? } else { None };
            let typed = args.at.as_deref().or(holder.as_deref()).ok_or_else(|| {
                Failure::usage("--from outside requires --at")
                    .advice("specify the host that receives the packet with --at HOST")
            })?;
            at = name::host_of(&hosts, typed)?;
            // Empty: the host's own, which it knows best.
            address = if to.is_empty() { String::new() } else { look_up.address(to, None, client).await? };
            query.extend([("client", outside), ("at", &at)]);
        }
        None => {
            container = known.container(&args.from)?;
            address = look_up.address(to, Some(&container), client).await?;
            query.push(("from", &container));
        }
    }
    query.push(("to", &address));
    query.extend(args.live.then_some(("live", "true")));
    client.look_up_query(&["trace"], &query).await.map_err(Refusal::into_failure)
}

/// This host alone. Its agent resolves names from its assignment.
async fn by_agent(args: &Args, source: &Source) -> Result<Trace, Failure> {
    let (to, port) = split(&args.to, args.proto)?;
    let outside = client_of(&args.from, is_ipv6(args, to))?;
    if to.parse::<IpAddr>().is_err() && !to.is_empty() && args.ipv6 {
        return Err(Failure::usage(format!("`{to}` is not an IP address"))
            .advice("--local resolves names only to IPv4; use an IPv6 address"));
    }
    let packet =
        Dial { to: to.to_owned(), port, protocol: args.proto.name().to_owned(), source_port: args.source_port };
    let begin = match outside {
        Some(client) => Begin::Outside { client: client.to_owned(), packet: packet.clone() },
        None => Begin::Container { container: args.from.clone(), packet: packet.clone() },
    };
    let mut hops: Vec<Hop> = source.rows(&Question::Trace(begin), "trace", &[]).await?;
    hops.extend(live::lost_in_tunnel(source, hops.last()).await);
    let mut trace = Trace::of(hops);
    if args.live {
        let send = Question::Send { container: args.from.clone(), packet, traced: trace.first_frame() };
        trace.live = source.rows(&send, "trace", &[]).await?.pop();
    }
    Ok(trace)
}

fn is_ipv6(args: &Args, to: &str) -> bool {
    args.ipv6 || to.parse::<Ipv6Addr>().is_ok()
}

/// The client's address, if it is one outside; any of the right family unless it is said.
fn client_of(from: &str, is_ipv6: bool) -> Result<Option<&str>, Failure> {
    match from.split_once(':') {
        None if from == "outside" => Ok(Some(if is_ipv6 { ANY_CLIENT6 } else { ANY_CLIENT })),
        Some(("outside", ip)) if bare(ip).parse::<IpAddr>().is_ok() => Ok(Some(bare(ip))),
        Some(("outside", ip)) => Err(Failure::usage(format!("invalid client IP address `{ip}`"))),
        _ => Ok(None),
    }
}

/// `web.shop:80` -> (`web.shop`, 80); `[2001:db8::1]:80` -> (`2001:db8::1`, 80).
fn split(to: &str, proto: Protocol) -> Result<(&str, u16), Failure> {
    let wrong = |why: &str| {
        Failure::usage(format!("`{to}` {why}")).advice("use ADDRESS:PORT, [IPV6-ADDRESS]:PORT or NAME:PORT")
    };
    let is_ipv6_alone = bare(to).parse::<Ipv6Addr>().is_ok();
    match to.rsplit_once(':') {
        _ if proto == Protocol::Icmp && is_ipv6_alone => Ok((bare(to), 0)),
        parts if proto == Protocol::Icmp => Ok((parts.map_or(to, |(host, _)| bare(host)), 0)),
        Some((host, port)) if !is_ipv6_alone => match port.parse() {
            Ok(port) if port != 0 => Ok((bare(host), port)),
            _ => Err(wrong("has an invalid port: expected 1 to 65535")),
        },
        _ => Err(wrong("has no port")),
    }
}

/// Without the brackets of an IPv6 address.
fn bare(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// What is known of names, before a name server is asked.
struct LookUp<'a> {
    known: &'a Known,
    hosts: &'a [Host],
    is_ipv6: bool,
}

impl LookUp<'_> {
    /// The address of what was typed; says so where it was a name.
    async fn address(&self, typed: &str, from: Option<&str>, client: &Client) -> Result<String, Failure> {
        if typed.parse::<IpAddr>().is_ok() {
            return Ok(typed.to_owned());
        }
        // By their IPv4 addresses: the IPv6 ones are the name server's to say.
        if let Some(ip) = self.known_ip(typed).filter(|_| !self.is_ipv6) {
            errln!("{typed} resolves to {ip}");
            return Ok(ip);
        }
        let Some(from) = from else { return Err(self.unknown(typed)) };
        let query = [("name", typed), ("type", if self.is_ipv6 { "AAAA" } else { "A" })];
        let answer: DnsAnswer =
            client.look_up_query(&["containers", from, "dns"], &query).await.map_err(Refusal::into_failure)?;
        // `web.shop. 1 A 10.42.0.5`: the address is a record's last word.
        let last = |record: &String| record.split_whitespace().next_back().map(str::to_owned);
        let addresses: Vec<String> =
            answer.answers.iter().filter_map(last).filter(|word| word.parse::<IpAddr>().is_ok()).collect();
        let first = addresses.first().ok_or_else(|| self.unknown(typed))?;
        let others = match addresses.len() {
            1 => String::new(),
            more => format!(" (first of {more} addresses)"),
        };
        errln!("{typed} resolves to {first} from {from}{others}");
        Ok(first.clone())
    }

    /// Of a container or host.
    fn known_ip(&self, typed: &str) -> Option<String> {
        let container = self.known.containers.iter().find(|container| container.name.eq_ignore_ascii_case(typed));
        let host = self.hosts.iter().find(|host| host.name.eq_ignore_ascii_case(typed));
        container.and_then(|container| container.ip.clone()).or_else(|| host.map(|host| host.underlay_ip.clone()))
    }

    /// Says what there is that is like it.
    fn unknown(&self, typed: &str) -> Failure {
        let services = self.known.services.iter().map(|service| format!("{}.{}", service.name, service.stack));
        let containers = self.known.containers.iter().map(|container| container.name.clone());
        let names = services.chain(containers).chain(self.hosts.iter().map(|host| host.name.clone()));
        name::unknown("address or name", typed, names.collect(), "remuda ps")
    }
}

fn write_packets(path: &Path, trace: &Trace) -> Result<(), Failure> {
    let bytes = |hop: &Hop| [hex::decode(&hop.bytes_in), hex::decode(&hop.bytes_out)];
    let mut packets: Vec<Vec<u8>> =
        trace.hops.iter().flat_map(bytes).flatten().filter(|packet| !packet.is_empty()).collect();
    // What leaves one host unchanged is what the next one gets.
    packets.dedup();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let file = pcap::file(now, packets.iter().map(Vec::as_slice));
    std::fs::write(path, file).cannot(format!("write {}", path.display()))?;
    errln!("wrote {} packets to {}", packets.len(), path.display());
    Ok(())
}

/// For people.
fn text(trace: &Trace, is_wide: bool, is_terminal: bool) -> String {
    let mut text = String::new();
    for hop in &trace.hops {
        text.push_str(&hop_text(hop, is_wide, is_terminal));
    }
    text + &live::text(trace)
}

fn hop_text(hop: &Hop, is_wide: bool, is_terminal: bool) -> String {
    // The result is written raw because of its colours, so every piece is escaped here.
    let paint = |code: &str, text: &str| match is_terminal {
        true => format!("\x1b[{code}m{}\x1b[0m", escape::line(text)),
        false => escape::line(text),
    };
    let line = |text: String| escape::line(&text) + "\n";
    let at = if hop.interface.is_empty() { String::new() } else { format!(" at {}", hop.interface) };
    let mut text = paint("1", &hop.host) + &line(format!("  {}{at}  {}", hop.program, hop.packet));
    for step in &hop.steps {
        let map = step.map.as_deref().map(|map| format!("  [{map}]")).unwrap_or_default();
        text.push_str(&line(format!("    {}{}", step.says, if is_wide { "" } else { &map })));
        if let Some(entry) = step.entry.as_deref().filter(|_| is_wide) {
            text.push_str(&line(format!("        {entry}")));
        }
    }
    let colour = match hop.verdict {
        TraceVerdict::Dropped | TraceVerdict::Refused => "31",
        _ => "32",
    };
    let reason = hop.reason.as_deref().map(|reason| format!(" ({reason})")).unwrap_or_default();
    text.push_str(&format!("  => {}{}", paint(colour, &hop.says), line(reason)));
    if let Some(differs) = &hop.differs {
        text.push_str(&format!("  !! {}\n", paint("31", differs)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use remuda_api::see::Step;

    #[test]
    fn a_destination_has_an_address_or_name_and_a_port_unless_it_is_a_ping() {
        let ok = |to, proto| split(to, proto).map_err(|_| ());
        assert_eq!(ok("web.shop:80", Protocol::Tcp), Ok(("web.shop", 80)));
        assert_eq!(ok(":8080", Protocol::Tcp), Ok(("", 8080)));
        assert_eq!(ok("10.0.0.1", Protocol::Icmp), Ok(("10.0.0.1", 0)));
        assert_eq!(ok("web.shop:80", Protocol::Icmp), Ok(("web.shop", 0)));
        assert_eq!(ok("[fd52::1]:80", Protocol::Udp), Ok(("fd52::1", 80)));
        for ping in ["fd52::1", "[fd52::1]", "[fd52::1]:80"] {
            assert_eq!(ok(ping, Protocol::Icmp), Ok(("fd52::1", 0)), "{ping}");
        }
        for wrong in
            ["web.shop", "web.shop:", "web.shop:0", "web.shop:65536", "web.shop:http", "fd52::1:80", "[fd52::1]"]
        {
            assert!(ok(wrong, Protocol::Udp).is_err(), "{wrong}");
        }
    }

    #[test]
    fn outside_may_say_which_client() {
        assert_eq!(client_of("outside", false).ok(), Some(Some(ANY_CLIENT)));
        assert_eq!(client_of("outside", true).ok(), Some(Some(ANY_CLIENT6)));
        assert_eq!(client_of("outside:203.0.113.9", false).ok(), Some(Some("203.0.113.9")));
        for from in ["outside:2001:db8::9", "outside:[2001:db8::9]"] {
            assert_eq!(client_of(from, false).ok(), Some(Some("2001:db8::9")));
        }
        assert_eq!(client_of("shop-web-1", false).ok(), Some(None));
        assert!(client_of("outside:nobody", false).is_err());
    }

    #[test]
    fn a_hop_reads_from_the_packet_to_the_verdict_and_has_colours_only_on_a_terminal() {
        let step = Step {
            says: "10.43.0.3 is a VIP".into(),
            map: Some("ROUTES4".into()),
            entry: Some("ROUTES4[00] = 03".into()),
        };
        let hop = Hop {
            host: "h1".into(),
            program: "endpoint".into(),
            interface: "veth7".into(),
            packet: "a -> b".into(),
            steps: vec![step],
            verdict: TraceVerdict::Dropped,
            reason: Some("no_such_vip".into()),
            says: "dropped: A VIP no service has.".into(),
            ..Hop::default()
        };
        assert_eq!(
            hop_text(&hop, false, false),
            "h1  endpoint at veth7  a -> b\n    10.43.0.3 is a VIP  [ROUTES4]\n  => dropped: A VIP no service has. (no_such_vip)\n"
        );
        assert!(hop_text(&hop, true, false).contains("\n        ROUTES4[00] = 03\n"));
        assert!(hop_text(&hop, false, true).contains("\x1b[31mdropped"));
    }
}

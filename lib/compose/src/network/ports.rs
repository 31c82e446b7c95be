//! `ports`: the short form `[[ip:]published:]target[/protocol]`, ranges included, and the long form.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use remuda_api::names;
use remuda_api::spec::{NetworkMode, PortSpec, Protocol, PublishMode, StackSpec};

use crate::document::context::{Context, Published};
use crate::document::field::Field;
use crate::document::limits::PORTS_MAX;
use crate::document::problem::shown;
use crate::document::report::{Place, Report};
use crate::document::value::Value;
use crate::keys;

const PROTOCOLS: &[(&str, Protocol)] = &[("tcp", Protocol::Tcp), ("udp", Protocol::Udp)];
const UNKNOWN_PROTOCOL: &str = "has an unsupported protocol: expected `/tcp` or `/udp`";
const MODES: &[(&str, PublishMode)] = &[("ingress", PublishMode::Ingress), ("host", PublishMode::Host)];

/// The ports of service `service`, ranges written out; what they publish is noted for the check across services.
pub(crate) fn read(field: &Field, service: &str, context: &mut Context) -> Vec<PortSpec> {
    let mut ports = Vec::new();
    let mut seen = HashSet::new();
    for item in field.items("a list of ports such as `- \"8080:80\"`", &mut context.report) {
        let request = match item.node.value {
            Value::Map(_) => read_long(&item, &mut context.report),
            _ => read_short(&item, &mut context.report),
        };
        if let Some(request) = request {
            ports.extend(write_out(&item, &request, service, &mut seen, context));
        }
    }
    ports
}

/// Ports as asked for. `published`, if given, is as long as `target`, or else a range to choose one port from.
#[derive(Debug, PartialEq)]
struct Request {
    target: RangeInclusive<u16>,
    published: Option<RangeInclusive<u16>>,
    protocol: Protocol,
    mode: PublishMode,
    name: Option<String>,
    app_protocol: Option<String>,
    /// `None` is every address.
    host_ip: Option<IpAddr>,
    /// Set by `x-remuda: {publish: false}`.
    is_private: bool,
}

/// What makes two entries the same port: target, published port, protocol, host mode, name and address.
type Identity = (u16, Option<u16>, Protocol, bool, Option<String>, Option<IpAddr>);

/// The ports of `request` that are not in `seen`. Files repeat a port to publish it on both `0.0.0.0` and `[::]`.
fn write_out(
    field: &Field,
    request: &Request,
    service: &str,
    seen: &mut HashSet<Identity>,
    context: &mut Context,
) -> Vec<PortSpec> {
    let count = request.target.len();
    let Some(left) = context.ports_left.checked_sub(count) else {
        let message =
            format!("a stack can have at most {PORTS_MAX} ports, and every port of a range counts: use fewer ports");
        field.problem(message, &mut context.report);
        return Vec::new();
    };
    context.ports_left = left;
    let (place, mut ports) = (field.place(), Vec::new());
    let first = request.published.as_ref().map(|range| first_port(range, request, &place, context));
    for (offset, target) in (0u16..).zip(request.target.clone()) {
        let published = first.map(|first| first + offset);
        let Request { protocol, mode, host_ip, .. } = *request;
        let (name, app_protocol) = (request.name.clone(), request.app_protocol.clone());
        let is_host_mode = mode == PublishMode::Host;
        if !seen.insert((target, published, protocol, is_host_mode, name.clone(), host_ip)) {
            continue;
        }
        let auto_publish = published.is_none() && !request.is_private;
        let address = host_ip.map(|ip| ip.to_string());
        ports.push(PortSpec { target, published, protocol, mode, name, app_protocol, auto_publish, host_ip: address });
        if let Some(port) = published {
            let (service, place) = (service.to_owned(), place.clone());
            context.references.published.push(Published { port, protocol, host_ip, is_host_mode, service, place });
        }
    }
    ports
}

/// The first published port. For `8000-8010:80`, Docker takes any free port of the range on each host. Here every host
/// publishes the same one: the first that the file has not used yet.
fn first_port(range: &RangeInclusive<u16>, request: &Request, place: &Place, context: &mut Context) -> u16 {
    if range.len() == request.target.len() {
        return *range.start();
    }
    let earlier = context.references.published.iter().filter(|other| other.protocol == request.protocol);
    // A file can have thousands of such entries, so a hash set for each would be too slow.
    let mut is_taken = vec![false; usize::from(u16::MAX) + 1];
    earlier.for_each(|other| is_taken[usize::from(other.port)] = true);
    let port = range.clone().find(|port| !is_taken[usize::from(*port)]).unwrap_or(*range.start());
    let message = format!("only port {port} of this range is published, and it serves all replicas");
    context.report.notice(place.clone(), message);
    port
}

/// Chooses no host port for a service that has no address of its own or no traffic. Docker ignores such ports too.
pub(crate) fn keep_private_without_address(spec: &mut StackSpec) {
    let services = spec.services.values_mut();
    let services =
        services.filter(|service| service.external.is_some() || service.network_mode != NetworkMode::Managed);
    for port in services.flat_map(|service| &mut service.ports).filter(|port| port.auto_publish) {
        (port.auto_publish, port.host_ip) = (false, None);
    }
}

fn read_short(field: &Field, report: &mut Report) -> Option<Request> {
    let text = field.text(keys::PORT.expected, report)?;
    short(text).map_err(|message| field.problem(format!("{} {message}", shown(text)), report)).ok()
}

/// The parts of the short form; an error reads after the port as written.
fn short(text: &str) -> Result<Request, String> {
    let (rest, protocol) = split_protocol(text);
    let protocol = PROTOCOLS.iter().find(|(name, _)| protocol.eq_ignore_ascii_case(name));
    let protocol = protocol.ok_or(UNKNOWN_PROTOCOL)?.1;
    let (rest, target) = match rest.rsplit_once(':') {
        Some((rest, target)) => (Some(rest), target),
        None => (None, rest),
    };
    let (ip, published) = match rest.map(|rest| (rest, rest.rsplit_once(':'))) {
        None => (None, ""),
        Some((_, Some(("", published)))) => (None, published),
        Some((_, Some((ip, published)))) => (Some(host_ip(ip)?), published),
        Some((published, None)) => (None, published),
    };
    let target = range(target)?;
    let published = if matches!(published, "" | "0") { None } else { Some(range(published)?) };
    check_lengths(&target, published.as_ref())?;
    let (name, app_protocol) = (None, None);
    let (mode, host_ip) = (PublishMode::default(), ip.filter(|ip| !ip.is_unspecified()));
    Ok(Request { target, published, protocol, mode, name, app_protocol, host_ip, is_private: false })
}

/// Reads `expose`, ports and ranges such as `3000-3005/tcp`, as ports that are not published. Services reach all ports of each
/// other, so what this adds is that names tell of them.
pub(crate) fn read_exposed(field: &Field, ports: &mut Vec<PortSpec>, context: &mut Context) {
    for item in field.items("a list of ports such as `- \"80\"`", &mut context.report) {
        let Some(text) = item.text("a port such as `80`, or `53/udp`", &mut context.report) else { continue };
        let (targets, protocol) = match exposed(text) {
            Ok(read) => read,
            Err(message) => {
                // Docker does not check these entries, and they open nothing.
                context.report.notice(item.place(), format!("this entry is ignored: {} {message}", shown(text)));
                continue;
            }
        };
        let Some(left) = context.ports_left.checked_sub(targets.len()) else {
            let message =
                format!("a stack can have at most {PORTS_MAX} ports, so these exposed ports get no DNS records");
            context.report.notice(item.place(), message);
            continue;
        };
        context.ports_left = left;
        let known: BTreeSet<u16> =
            ports.iter().filter(|port| port.protocol == protocol).map(|port| port.target).collect();
        let new = targets.filter(|target| !known.contains(target));
        ports.extend(new.map(|target| PortSpec { target, protocol, ..PortSpec::default() }));
    }
}

/// An error reads after the port as written.
fn exposed(text: &str) -> Result<(RangeInclusive<u16>, Protocol), String> {
    let (rest, protocol) = split_protocol(text);
    let protocol = PROTOCOLS.iter().find(|(name, _)| protocol.eq_ignore_ascii_case(name));
    Ok((range(rest)?, protocol.ok_or(UNKNOWN_PROTOCOL)?.1))
}

/// Splits off `/protocol`. A missing or empty protocol is TCP.
fn split_protocol(text: &str) -> (&str, &str) {
    match text.rsplit_once('/') {
        Some((rest, "")) => (rest, "tcp"),
        parts => parts.unwrap_or((text, "tcp")),
    }
}

fn host_ip(text: &str) -> Result<IpAddr, String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse()
        .map_err(|_| "is not a valid port: expected `[[ip:]published:]target[/protocol]` such as `8080:80`".to_owned())
}

fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (port(first)?, port(last)?);
    if first > last {
        return Err(format!("has a range that runs backwards: write `{last}-{first}`"));
    }
    Ok(first..=last)
}

fn port(text: &str) -> Result<u16, String> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    match text.parse() {
        Ok(port) if digits && port > 0 => Ok(port),
        _ if digits => Err("has a port that is out of range: ports go from 1 to 65535".to_owned()),
        _ => Err("is not a valid port: expected `[[ip:]published:]target[/protocol]` such as `8080:80`".to_owned()),
    }
}

fn check_lengths(target: &RangeInclusive<u16>, published: Option<&RangeInclusive<u16>>) -> Result<(), String> {
    let Some(published) = published else {
        return Ok(());
    };
    match (published.len(), target.len()) {
        (one, other) if one == other || other == 1 => Ok(()),
        (one, other) => Err(format!("maps {one} published ports to {other}: make both ranges the same length")),
    }
}

/// Reads `x-remuda` of a port. It is how a port that has a name is written if it is not published.
fn is_private(port: &Field, report: &mut Report) -> bool {
    let Some(extension) = port.entry("x-remuda") else { return false };
    keys::acted(&extension, &keys::PORT_EXTENSION, report).iter().any(|entry| entry.boolean(report) == Some(false))
}

fn read_long(field: &Field, report: &mut Report) -> Option<Request> {
    let (mut target, mut published, mut ip) = (None, None, None);
    let (mut protocol, mut mode) = (Some(Protocol::Tcp), Some(PublishMode::Ingress));
    let (mut name, mut app_protocol) = (None, None);
    let mut has_target = false;
    for entry in keys::acted(field, &keys::PORT, report) {
        match entry.key() {
            "target" => {
                has_target = true;
                target = read_range(&entry, report).filter(|range| is_single(range, &entry, report));
            }
            "published" if entry.node.is_zero() || matches!(entry.node.value, Value::Null) => {}
            "published" => published = Some(read_range(&entry, report)),
            "protocol" => protocol = entry.choice_in_any_case(PROTOCOLS, report),
            "mode" => mode = entry.choice_in_any_case(MODES, report),
            "name" => name = read_name(&entry, report),
            "app_protocol" => app_protocol = read_app_protocol(&entry, report),
            _ => ip = read_ip(&entry, report),
        }
    }
    if !has_target {
        field.problem("has no `target:`: add the container port", report);
    }
    let (target, published) = (target?, published.map_or(Some(None), |range| range.map(Some))?);
    if let Err(message) = check_lengths(&target, published.as_ref()) {
        field.problem(message, report);
        return None;
    }
    let (is_private, host_ip) = (is_private(field, report), ip.filter(|ip| !ip.is_unspecified()));
    if is_private && (published.is_some() || host_ip.is_some()) {
        field.problem("`publish: false` cannot be combined with `published` or `host_ip`: keep one of them", report);
    }
    Some(Request { target, published, protocol: protocol?, mode: mode?, name, app_protocol, host_ip, is_private })
}

/// Compose takes any text here, for people to read.
fn read_name(field: &Field, report: &mut Report) -> Option<String> {
    let name = field.text("a name for the port", report)?;
    if let Err(why) = names::check_port(name) {
        let message = format!("this port gets no named DNS record: {} {why}", shown(name));
        report.notice(field.place(), message);
        return None;
    }
    Some(name.to_owned())
}

fn read_app_protocol(field: &Field, report: &mut Report) -> Option<String> {
    let expected = "an application protocol such as `https`";
    let text = field.text(expected, report)?;
    if text.len() > names::LABEL_MAX_BYTES {
        field.expected(expected, report);
    }
    Some(text.to_owned()).filter(|text| !text.is_empty())
}

fn read_range(field: &Field, report: &mut Report) -> Option<RangeInclusive<u16>> {
    let text = field.text("a port from 1 to 65535", report)?;
    let found = range(text).ok();
    if found.is_none() {
        field.expected("a port from 1 to 65535", report);
    }
    found
}

fn is_single(range: &RangeInclusive<u16>, field: &Field, report: &mut Report) -> bool {
    if range.len() > 1 {
        field.problem(
            "the long syntax takes one port: use the short syntax for a range, as in `8000-8010:8000-8010`",
            report,
        );
    }
    range.len() == 1
}

fn read_ip(field: &Field, report: &mut Report) -> Option<IpAddr> {
    let ip = host_ip(field.text("an IP address of the host", report)?).ok();
    if ip.is_none() {
        field.expected("an IP address of the host", report);
    }
    ip
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> String {
        match short(text) {
            Ok(Request { target, published, protocol, host_ip: ip, .. }) => {
                let published = published.map_or("none".to_owned(), |range| format!("{range:?}"));
                format!(
                    "{published} to {target:?} {} {}",
                    protocol.name(),
                    ip.map_or("any".to_owned(), |ip| ip.to_string())
                )
            }
            Err(message) => message,
        }
    }

    #[test]
    fn every_short_form_is_read() {
        for (text, meaning) in [
            ("80", "none to 80..=80 tcp any"),
            ("8080:80", "8080..=8080 to 80..=80 tcp any"),
            ("53:53/udp", "53..=53 to 53..=53 udp any"),
            ("53/UDP", "none to 53..=53 udp any"),
            ("3000-3002", "none to 3000..=3002 tcp any"),
            ("9000-9002:80-82", "9000..=9002 to 80..=82 tcp any"),
            ("127.0.0.1:8001:80", "8001..=8001 to 80..=80 tcp 127.0.0.1"),
            ("127.0.0.1::80", "none to 80..=80 tcp 127.0.0.1"),
            ("[::1]:8001:80", "8001..=8001 to 80..=80 tcp ::1"),
            (":80", "none to 80..=80 tcp any"),
            ("0:80", "none to 80..=80 tcp any"),
            ("8000-8003:80", "8000..=8003 to 80..=80 tcp any"),
        ] {
            assert_eq!(parsed(text), meaning, "{text}");
        }
    }

    #[test]
    fn what_is_no_port_says_why() {
        for (text, part) in [
            ("0", "from 1 to 65535"),
            ("70000:80", "from 1 to 65535"),
            ("99999999999999999999", "from 1 to 65535"),
            ("", "is not a valid port"),
            ("eighty", "is not a valid port"),
            ("+80", "is not a valid port"),
            ("-1", "is not a valid port"),
            ("80:", "is not a valid port"),
            ("web:80:80", "is not a valid port"),
            ("80/sctp", "unsupported protocol"),
            ("90-80", "backwards"),
            ("8000-8001:80-82", "same length"),
        ] {
            assert!(parsed(text).contains(part), "{text}: {}", parsed(text));
        }
    }
}

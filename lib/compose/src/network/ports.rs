//! `ports`: the short form `[[ip:]published:]target[/protocol]`, ranges included, and the long form.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use remuda_api::names;
use remuda_api::spec::{PortSpec, Protocol, PublishMode};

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

/// Ports as asked for. `published`, if given, is as long as `target`.
#[derive(Debug, PartialEq)]
struct Request {
    target: RangeInclusive<u16>,
    published: Option<RangeInclusive<u16>>,
    protocol: Protocol,
    mode: PublishMode,
    name: Option<String>,
    app_protocol: Option<String>,
}

/// What makes two entries the same port: target, published port, protocol, host mode and name.
type Identity = (u16, Option<u16>, Protocol, bool, Option<String>);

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
    for (offset, target) in (0u16..).zip(request.target.clone()) {
        let published = request.published.as_ref().map(|range| range.start() + offset);
        let Request { protocol, mode, .. } = *request;
        let (name, app_protocol) = (request.name.clone(), request.app_protocol.clone());
        if !seen.insert((target, published, protocol, mode == PublishMode::Host, name.clone())) {
            continue;
        }
        ports.push(PortSpec { target, published, protocol, mode, name, app_protocol, ..Default::default() });
        if let Some(port) = published {
            note(port, protocol, service, &place, context);
        }
    }
    ports
}

fn note(port: u16, protocol: Protocol, service: &str, place: &Place, context: &mut Context) {
    let published = Published { port, protocol, service: service.to_owned(), place: place.clone() };
    context.references.published.push(published);
}

fn read_short(field: &Field, report: &mut Report) -> Option<Request> {
    let text = field.text(keys::PORT.expected, report)?;
    match short(text) {
        Ok((request, ip)) => Some(unpublish(field, request, ip, report)),
        Err(message) => {
            field.problem(format!("{} {message}", shown(text)), report);
            None
        }
    }
}

/// The parts of the short form; an error reads after the port as written.
fn short(text: &str) -> Result<(Request, Option<IpAddr>), String> {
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
    let published = if published.is_empty() { None } else { Some(range(published)?) };
    check_lengths(&target, published.as_ref())?;
    let (name, app_protocol) = (None, None);
    Ok((Request { target, published, protocol, mode: PublishMode::default(), name, app_protocol }, ip))
}

/// Reads `expose`, ports and ranges such as `3000-3005/tcp`, as ports that are not published. Services reach all ports of each
/// other, so what this adds is that names tell of them.
pub(crate) fn read_exposed(field: &Field, ports: &mut Vec<PortSpec>, context: &mut Context) {
    for item in field.items("a list of ports such as `- \"80\"`", &mut context.report) {
        let Some(text) = item.text("a port such as `80`, or `53/udp`", &mut context.report) else { continue };
        let (targets, protocol) = match exposed(text) {
            Ok(read) => read,
            Err(message) => {
                item.problem(format!("{} {message}", shown(text)), &mut context.report);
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
        (one, other) if one == other => Ok(()),
        (many, 1) => Err(format!(
            "lets Docker choose any of {many} published ports, which is not supported because every host must \
             publish the same port: specify one port"
        )),
        (one, other) => Err(format!("maps {one} published ports to {other}: make both ranges the same length")),
    }
}

/// A port for one host address only is not published: every host would answer on all of its addresses.
fn unpublish(field: &Field, request: Request, ip: Option<IpAddr>, report: &mut Report) -> Request {
    match ip {
        Some(ip) if !ip.is_unspecified() && request.published.is_some() => {
            let message = format!(
                "publishing on {ip} only is not supported, so this port is not published and only other services can \
                 reach it (remove the address to publish it on every host)"
            );
            report.notice(field.place(), message);
            Request { published: None, ..request }
        }
        _ if request.published.is_none() && request.name.is_none() && request.app_protocol.is_none() => {
            let message = "this port is not published, because Remuda does not choose a host port as Docker does: write \
                           `PUBLISHED:TARGET` to publish it, or use `expose`";
            report.notice(field.place(), message.to_owned());
            request
        }
        _ => request,
    }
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
            "published" => published = Some(read_range(&entry, report)),
            "protocol" => protocol = read_protocol(&entry, report),
            "mode" => mode = entry.choice(MODES, report),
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
    let request = Request { target, published, protocol: protocol?, mode: mode?, name, app_protocol };
    Some(unpublish(field, request, ip, report))
}

fn read_protocol(field: &Field, report: &mut Report) -> Option<Protocol> {
    let text = field.text("`tcp` or `udp`", report)?;
    let known = PROTOCOLS.iter().find(|(name, _)| text.eq_ignore_ascii_case(name));
    known.map(|(_, protocol)| *protocol).or_else(|| field.choice(PROTOCOLS, report))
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
            Ok((Request { target, published, protocol, .. }, ip)) => {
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
        ] {
            assert_eq!(parsed(text), meaning, "{text}");
        }
    }

    #[test]
    fn what_is_no_port_says_why() {
        for (text, part) in [
            ("0", "from 1 to 65535"),
            ("0:80", "from 1 to 65535"),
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
            ("8000-8003:80", "any of 4"),
            ("8000-8001:80-82", "same length"),
        ] {
            assert!(parsed(text).contains(part), "{text}: {}", parsed(text));
        }
    }
}

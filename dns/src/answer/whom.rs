//! Whom a name is about, and what of them it asks for: the one reader of names of services and containers.
//!
//! [`super::meaning`] says what stands there.

use std::net::IpAddr;

use remuda_api::spec::Protocol;

use crate::view::hostnames::NamedContainer;
use crate::view::{Asker, Service, View};

/// Whom a name is about.
#[derive(Debug)]
pub(crate) enum Whom<'v, 'l> {
    /// This of all these services, which share the name. None of them where a name leads to services that are gone.
    Services(Part<'l>, Vec<&'v Service>),
    /// The container of this name, with its address while it serves.
    Container(&'l [u8], Option<IpAddr>),
    /// The containers that have this host name; there is at least one.
    Hostname(Vec<&'v NamedContainer>),
}

/// What is asked of a service, by what stands before its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'l> {
    Plain,
    Vip,
    Tasks,
    /// All running containers, whatever their health.
    Peers,
    /// One container, by its number.
    Replica(u32),
    /// By number or name, without the `_`. `None`: no port has such a name.
    Port(Option<&'l [u8]>, Protocol),
    /// Leads to ports, and to nothing else.
    Protocol(Protocol),
    /// What clients ask before they open `https://service:PORT` (RFC 9460, 9.1). `None`: leads to such names.
    Https(Option<&'l [u8]>),
}

/// `None`: no service's and no container's, or network policy hides them from `asker`.
pub(crate) fn whom<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    match bearer(view, asker, labels)? {
        Whom::Services(part, mut services) if !services.is_empty() => {
            services.retain(|service| asker.sees(service.id));
            (!services.is_empty()).then_some(Whom::Services(part, services))
        }
        Whom::Container(name, _) if !view.shows_container(asker, name) => None,
        whom => Some(whom),
    }
}

fn bearer<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    match labels {
        [inside @ .., environment, b"remuda", b"internal"] if **environment == *view.environment => match inside {
            [name] => Some(Whom::Container(name, view.container(name)?)),
            _ => in_stack(view, inside).or_else(|| sidekick(view, None, inside)).or_else(|| qualified(view, inside)),
        },
        [.., b"remuda", b"internal"] => None,
        [inside @ .., b"rancher" | b"discover", b"internal"] => {
            let short = inside.split_last().filter(|(last, _)| ***last == *view.environment);
            let short = short.and_then(|(_, short)| standard(view, asker, short));
            short.or_else(|| standard(view, asker, inside)).or_else(|| docker_style(view, asker, labels))
        }
        _ => standard(view, asker, labels).or_else(|| docker_style(view, asker, labels)),
    }
}

/// Whether a name that does not resolve for `asker` must still not be forwarded: it belongs to a service that is hidden
/// from it or was recently removed, or to a former container.
pub(super) fn is_reserved(view: &View, asker: &Asker, labels: &[&[u8]]) -> bool {
    let is_hidden = || bearer(view, &Asker { hidden: None, ..asker.clone() }, labels).is_some();
    let rancher = [b"rancher.internal".as_slice(), b"discover.internal"].into_iter();
    let mut domains = rancher.chain(asker.networks.iter().map(|network| &**network));
    let short = domains.find_map(|domain| strip_domain(labels, domain)).unwrap_or(labels);
    let in_own_stack = |name: &[u8]| asker.stack.as_deref().map(|stack| [name, stack].join(&b'.'));
    let is_removed = |name: &[u8]| view.is_removed(name) || in_own_stack(name).is_some_and(|own| view.is_removed(&own));
    asker.hidden.is_some() && is_hidden()
        || !view.removed().is_empty() && splits(short).any(|(_, name)| is_removed(&name))
        || is_former_container(view, short)
}

/// `STACK-SERVICE-N.STACK`, where the service exists or was recently removed.
fn is_former_container(view: &View, labels: &[&[u8]]) -> bool {
    let [container, stack] = *labels else { return false };
    let rest = container.strip_prefix(stack).and_then(|rest| rest.strip_prefix(b"-")).unwrap_or_default();
    let Some(service) = rest.iter().rposition(|byte| *byte == b'-').map(|end| &rest[..end]) else { return false };
    view.services_called(service, stack).is_some() || view.is_removed(&[service, stack].join(&b'.'))
}

/// Whether the name is ours only as an alias, service name or host name with dots, such as `mail.example.com`. The
/// same name can exist in the public DNS.
pub(crate) fn overlaps_public_name(view: &View, asker: &Asker, labels: &[&[u8]]) -> bool {
    labels.len() > 1
        && !labels.ends_with(&[b"remuda", b"internal"])
        && standard(view, asker, labels).is_none()
        && matches!(docker_style(view, asker, labels), Some(Whom::Hostname(_) | Whom::Services(Part::Plain, _)))
}

/// Remuda's own forms of a name. They take precedence over those of [`docker_style`].
fn standard<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    in_asker_scope(view, asker, labels)
        .or_else(|| in_stack(view, labels))
        .or_else(|| sidekick(view, Some(asker), labels))
        .or_else(|| qualified(view, labels))
}

/// `[PART.]SERVICE.STACK`, where the part can be `peers` and the service name can contain dots.
fn qualified<'v, 'l>(view: &'v View, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let (stack, before) = labels.split_last().filter(|(stack, _)| view.has_stack(stack))?;
    splits(before).find_map(|(part, name)| Some(Whom::Services(part, view.services_called(&name, stack)?)))
}

/// Names that Docker or Swarm resolve.
fn docker_style<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let on_networks = || asker.networks.iter().find_map(|network| on_network(view, asker, network, labels));
    without_network(view, asker, labels).or_else(on_networks)
}

/// `NAME.NETWORK`, which means only what is attached to that network.
fn on_network<'v, 'l>(view: &'v View, asker: &Asker, network: &[u8], labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let labels = strip_domain(labels, network)?;
    let asker = Asker { networks: vec![network.into()], hidden: asker.hidden.clone(), ..Asker::default() };
    let is_attached = |service: &Service| view.is_attached(service, network);
    match in_asker_scope(view, &asker, labels).or_else(|| without_network(view, &asker, labels))? {
        Whom::Container(name, _) if !view.service_of(name).is_some_and(is_attached) => None,
        Whom::Services(_, services) if !services.iter().any(|service| is_attached(service)) => None,
        whom => Some(whom),
    }
}

/// The labels in front of `domain`, if the name ends with it.
fn strip_domain<'a, 'l>(labels: &'a [&'l [u8]], domain: &[u8]) -> Option<&'a [&'l [u8]]> {
    let mut suffix = domain.rsplit(|byte| *byte == b'.');
    suffix.try_fold(labels, |rest, label| rest.split_last().filter(|(last, _)| **last == label).map(|(_, rest)| rest))
}

/// Swarm's `STACK_SERVICE.SLOT.ID`. The ID is not compared, so a name from before an import leads to the same replica.
fn task<'v, 'l>(view: &'v View, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    const ID_BYTES: usize = 25;
    let [name @ .., slot, id] = labels else { return None };
    let slot = number(slot).filter(|_| id.len() == ID_BYTES)?;
    Some(Whom::Services(Part::Replica(slot), view.swarm_services(&name.join(&b'.'))?))
}

/// Services, aliases and links with dots, `STACK_SERVICE`, host names and task names.
fn without_network<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    splits(labels)
        .find_map(|(part, name)| match view.bare_services(asker, &name).or_else(|| view.swarm_services(&name)) {
            Some(services) => Some(Whom::Services(part, services)),
            None if part == Part::Plain => {
                let containers = view.containers_by_hostname(asker, &name);
                (!containers.is_empty()).then_some(Whom::Hostname(containers))
            }
            None => None,
        })
        .or_else(|| task(view, labels))
}

/// Each way to read `labels` as a part followed by a name with any number of dots, the longest name first.
fn splits<'l>(labels: &[&'l [u8]]) -> impl Iterator<Item = (Part<'l>, Vec<u8>)> {
    const PART_LABELS_MAX: usize = 2;
    (0..labels.len().min(PART_LABELS_MAX + 1)).filter_map(move |at| {
        let part = match &labels[..at] {
            // Not in `Part::read`, so that a service or sidekick that is called `peers` keeps its name.
            [b"peers"] => Part::Peers,
            before => Part::read(before)?,
        };
        Some((part, labels[at..].join(&b'.')))
    })
}

/// Names whose last label is a stack.
fn in_stack<'v, 'l>(view: &'v View, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let [before @ .., name, stack] = labels else { return None };
    match view.services_called(name, stack) {
        Some(services) => Some(Whom::Services(Part::read(before)?, services)),
        None if before.is_empty() => Some(Whom::Container(name, view.container_of(name, stack)?)),
        None => None,
    }
}

/// Names completed from the asker's links, stack and networks.
fn in_asker_scope<'v, 'l>(view: &'v View, asker: &Asker, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let [before @ .., name] = labels else { return None };
    match view.bare_services(asker, name) {
        Some(services) => Some(Whom::Services(Part::read(before)?, services)),
        None if before.is_empty() => Some(Whom::Container(name, view.container(name)?)),
        None => None,
    }
}

/// `sidekick.service.stack`, and `sidekick.service` for an `asker` to whom that is no service of a stack.
fn sidekick<'v, 'l>(view: &'v View, asker: Option<&Asker>, labels: &[&'l [u8]]) -> Option<Whom<'v, 'l>> {
    let (sidekick, services) = match labels {
        [sidekick, name, stack] => (sidekick, view.services_called(name, stack)?),
        [sidekick, name] => (sidekick, view.bare_services(asker?, name)?),
        _ => return None,
    };
    Some(Whom::Services(Part::Plain, view.sidekicks(&services, sidekick)?))
}

impl<'l> Part<'l> {
    /// `None`: nothing that every service could have.
    fn read(before: &[&'l [u8]]) -> Option<Part<'l>> {
        match before {
            [] => Some(Part::Plain),
            [b"vip"] => Some(Part::Vip),
            [b"tasks"] => Some(Part::Tasks),
            [b"_https"] => Some(Part::Https(None)),
            [one] => read_protocol(one).map(Part::Protocol).or_else(|| number(one).map(Part::Replica)),
            [port, b"_https"] => port.strip_prefix(b"_").map(|port| Part::Https(Some(port))),
            [port, protocol] => Some(Part::Port(port.strip_prefix(b"_"), read_protocol(protocol)?)),
            _ => None,
        }
    }
}

fn read_protocol(label: &[u8]) -> Option<Protocol> {
    match label {
        b"_tcp" => Some(Protocol::Tcp),
        b"_udp" => Some(Protocol::Udp),
        _ => None,
    }
}

/// A number as people write it: `07` and `+7` are none.
pub(super) fn number(label: &[u8]) -> Option<u32> {
    let number: u32 = std::str::from_utf8(label).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == label).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{APP, WEB, ip, view};

    #[test]
    fn a_name_means_the_services_and_containers_that_its_answer_is_made_of() {
        let view = view();
        let means = |asker: &str, name: &str| {
            let labels: Vec<&[u8]> = name.split('.').map(str::as_bytes).collect();
            match whom(&view, view.asker(ip(asker)).expect("known"), &labels) {
                Some(Whom::Services(part, all)) => {
                    let names = all.iter().map(|service| service.names());
                    format!("{part:?} of {}", names.map(|(stack, name)| format!("{stack}/{name}")).collect::<String>())
                }
                Some(Whom::Container(name, ip)) => format!("{} {ip:?}", String::from_utf8_lossy(name)),
                Some(Whom::Hostname(containers)) => format!("{containers:?}"),
                None => "nobody".into(),
            }
        };
        for (name, part) in [
            ("web", "Plain"),
            ("www", "Plain"),
            ("tasks.web", "Tasks"),
            ("web.shop", "Plain"),
            ("vip.web.shop.default.remuda.internal", "Vip"),
            ("4.web", "Replica(4)"),
            ("_tcp.web", "Protocol(Tcp)"),
            ("_https.web", "Https(None)"),
        ] {
            assert_eq!(means(WEB, name), format!("{part} of shop/web"), "{name}");
        }
        assert_eq!(means(APP, "store"), "Plain of blog/dbcrm/store", "an alias and a name that are shared");
        for name in ["shop-web-4.shop", "shop-web-4", "shop-web-4.default.remuda.internal"] {
            assert_eq!(means(WEB, name), "shop-web-4 None", "{name}");
        }
        for name in ["db", "example.com", "shop", "remuda.internal", "a.web", "default.remuda.internal"] {
            assert_eq!(means(WEB, name), "nobody", "{name}");
        }
    }
}

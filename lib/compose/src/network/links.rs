//! `links` and `external_links`: names for other services that one service alone sees. [`check`] gives them to it when all
//! services are known.

use remuda_api::dns;
use remuda_api::names;
use remuda_api::spec::{NetworkMode, ServiceSpec, StackSpec};

use crate::document::context::{Context, Dependency, Link};
use crate::document::field::Field;
use crate::document::problem::{plain_shown, shown};
use crate::document::report::{Place, Report};
use crate::document::sources::Dialect;
use crate::keys;
use crate::scheduling::depends_on;

/// Most services that one leads to, and most names it has for them.
const LINKS_MAX: usize = 64;

/// Notes what `from` writes as `service[:alias]`.
pub(crate) fn read(field: &Field, from: &str, context: &mut Context) {
    for item in field.items("a list of services such as `- db` or `- db:database`", &mut context.report) {
        if let Some(text) = item.line("a service such as `db`, or `db:alias`", &mut context.report) {
            note(&item, from, "", text, context);
        }
    }
}

/// Notes what `from` writes as `stack/service[:alias]`. Compose has a container there, which is no stack's.
pub(crate) fn read_external(field: &Field, from: &str, context: &mut Context) {
    for item in field.given_items("a list such as `- other/db` or `- other/db:database`", &mut context.report) {
        let Some(text) = item.line("a service such as `other/db`", &mut context.report) else { continue };
        match text.split_once('/') {
            Some((stack, service)) => note(&item, from, stack, service, context),
            None => {
                let message = "is ignored, so this name will not resolve: links to containers are not supported (use \
                    `STACK/SERVICE` for a service in another stack)";
                context.report.notice(item.place(), format!("{} {message}", shown(text)));
            }
        }
    }
}

fn note(item: &Field, from: &str, stack: &str, text: &str, context: &mut Context) {
    let (service, alias) = text.split_once(':').unwrap_or((text, text));
    let other_stack = if stack == context.stack { "" } else { stack };
    let to = dns::Link { name: alias.to_owned(), stack: other_stack.to_owned(), service: service.to_owned() };
    let is_order = stack.is_empty();
    context.references.links.push(Link { from: from.to_owned(), to, is_order, place: item.place() });
}

/// Services of this stack that links lead to exist; those of others may come later.
pub(crate) fn check(spec: &mut StackSpec, is_alias: fn(&ServiceSpec) -> bool, context: &mut Context) {
    let is_swarm = context.dialect == Dialect::Swarm;
    if context.sources.rancher.is_none() && !is_swarm {
        check_circles(context);
    }
    for link in std::mem::take(&mut context.references.links) {
        if context.report.is_full() {
            return;
        }
        if link.to.stack.is_empty() && !spec.services.contains_key(&link.to.service) {
            if is_swarm {
                let message = format!("this link is ignored: there is no service {}", shown(&link.to.service));
                context.report.notice(link.place, message);
            } else {
                report_unknown(&link, spec, &mut context.report);
            }
        } else if let Some(from) = spec.services.get_mut(&link.from) {
            give(link, is_alias(from), from, &mut context.report);
        }
    }
}

/// Compose starts a service after those it links to, so it refuses circles. Rancher's links were names, and who uses its files
/// has services that link to each other.
fn check_circles(context: &mut Context) {
    let order = context.references.links.iter().filter(|link| link.is_order);
    let order: Vec<Dependency> = order.map(|link| step(&link.from, &link.to.service, link.place.clone())).collect();
    for (link, circle) in depends_on::circles(&depends_on::by_service(&order)) {
        let message = format!(
            "services link to each other: {circle}: remove one of these `links` (service names resolve without \
             links), or replace it with `external_links: [{}/{}:ALIAS]`, which adds an alias without a start order",
            context.stack,
            plain_shown(&link.to)
        );
        context.report.problem(link.place.clone(), message);
    }
}

/// `spec` with each link that closes a circle written as if it led to another stack: so it can be read where no Rancher file is.
pub(crate) fn opened(spec: &StackSpec) -> StackSpec {
    let mut spec = spec.clone();
    let links = |service: &ServiceSpec| {
        let external = service.external.iter().flat_map(|external| &external.services);
        service.links.iter().chain(external).filter(|link| link.stack.is_empty()).cloned().collect::<Vec<_>>()
    };
    let order: Vec<Dependency> = spec
        .services
        .iter()
        .flat_map(|(from, service)| links(service).into_iter().map(|to| step(from, &to.service, Place::start_of(0))))
        .collect();
    for (closing, _) in depends_on::circles(&depends_on::by_service(&order)) {
        let Some(service) = spec.services.get_mut(&closing.from) else { continue };
        let external = service.external.iter_mut().flat_map(|external| &mut external.services);
        let same = |link: &&mut dns::Link| link.stack.is_empty() && link.service == closing.to;
        service.links.iter_mut().chain(external).filter(same).for_each(|link| link.stack.clone_from(&spec.name));
    }
    spec
}

fn step(from: &str, to: &str, place: Place) -> Dependency {
    Dependency { from: from.to_owned(), to: to.to_owned(), is_required: true, place }
}

fn give(link: Link, is_alias: bool, from: &mut ServiceSpec, report: &mut Report) {
    let Link { mut to, place, .. } = link;

    let links = match &mut from.external {
        Some(external) if is_alias => {
            to.name.clear();
            &mut external.services
        }
        // Nobody is there who would ask.
        Some(_) => return,
        None if from.balancer.is_some() => return,
        // Found by that name anyway.
        None if to.stack.is_empty() && to.name == to.service => return,
        None => {
            if let Some(why) = unseen(&to.name, from.network_mode) {
                let message = format!("this link alias will not resolve: {} {why}", shown(&to.name));
                return report.notice(place, message);
            }
            &mut from.links
        }
    };
    if links.len() >= LINKS_MAX {
        let message = format!("a service can have at most {LINKS_MAX} links: use `service.stack` names for the others");
        report.problem(place, message);
    } else if !links.contains(&to) {
        links.push(to);
    }
}

/// Why nobody could ask for `name`.
fn unseen(name: &str, mode: NetworkMode) -> Option<String> {
    match names::check_dotted(name) {
        Err(why) => Some(why.to_string()),
        Ok(()) if mode != NetworkMode::Managed => Some("requires a service on the overlay network".to_owned()),
        Ok(()) => None,
    }
}

fn report_unknown(link: &Link, spec: &StackSpec, report: &mut Report) {
    let name = &link.to.service;
    let advice = match keys::nearest(name, spec.services.keys().map(String::as_str)) {
        Some(near) => format!("did you mean {}?", shown(near)),
        None => "add it, or remove the link".to_owned(),
    };
    report.problem(link.place.clone(), format!("unknown service {}: {advice}", shown(name)));
}

//! Names that services have for others: each could be asked for, and none leads back to where it came from.
//!
//! Whether the services exist does not matter: stacks that name each other are deployed one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use remuda_api::dns::Link;
use remuda_api::names;
use remuda_api::spec::{ServiceSpec, StackSpec};

use super::service::At;
use super::{Faults, shown};
use crate::state::{Service, State};

/// A bound on what one service can make hosts hold, and on what one answer has to.
const LINKS_MAX: usize = 64;

pub(super) fn check(state: &State, spec: &StackSpec, prune: bool, faults: &mut Faults) {
    for (name, service) in &spec.services {
        let at = |field: &str| format!("services.{}.{field}", shown(name));
        each("links", &service.links, true, &at, faults);
        let leads_to = service.external.as_ref().map_or(&[][..], |external| &external.services);
        each("external.services", leads_to, false, &at, faults);
        if !service.has_containers() && !service.links.is_empty() {
            faults.add(at("links"), "cannot be set on a service without containers");
        }
        if service.sidekicks.len() > LINKS_MAX {
            faults.add(at("sidekicks"), format!("has {} sidekicks; the limit is {LINKS_MAX}", service.sidekicks.len()));
        }
        for (index, sidekick) in service.sidekicks.iter().enumerate().take(LINKS_MAX) {
            label(&at(&format!("sidekicks[{index}]")), sidekick, faults);
        }
    }
    if let Some(circle) = circle(&aliases(state, spec, prune), &spec.name) {
        let words: Vec<String> =
            circle.iter().map(|(stack, name)| format!("{}/{}", shown(stack), shown(name))).collect();
        faults.add(
            format!("services.{}.external.services", shown(&circle[0].1)),
            format!("has an alias cycle: {}", words.join(" -> ")),
        );
    }
}

fn each(field: &str, links: &[Link], are_named: bool, at: &At, faults: &mut Faults) {
    if links.len() > LINKS_MAX {
        faults.add(at(field), format!("has {} links; the limit is {LINKS_MAX}", links.len()));
    }
    for (index, link) in links.iter().enumerate().take(LINKS_MAX) {
        let at = |part: &str| at(&format!("{field}[{index}].{part}"));
        match are_named {
            true => label(&at("name"), &link.name, faults),
            false if !link.name.is_empty() => {
                faults.add(at("name"), "must be empty: an alias uses the name of its own service")
            }
            false => {}
        }
        if !link.stack.is_empty() {
            label(&at("stack"), &link.stack, faults);
        }
        label(&at("service"), &link.service, faults);
    }
}

fn label(field: &str, name: &str, faults: &mut Faults) {
    if let Err(why) = names::check_dotted(name) {
        faults.add(field, format!("`{}` {why}", shown(name)));
    }
}

/// Stack and name of a service, in lower case: as names are compared.
type Path = (String, String);

fn path(stack: &str, name: &str) -> Path {
    (stack.to_ascii_lowercase(), name.to_ascii_lowercase())
}

/// Where each service that is a name for others leads, once `spec` is accepted.
fn aliases(state: &State, spec: &StackSpec, prune: bool) -> BTreeMap<Path, Vec<Path>> {
    let is_kept = |held: &&Arc<Service>| {
        !held.removing && (held.stack != spec.name || !(prune || spec.services.contains_key(&held.name)))
    };
    let held = state.services.values().filter(is_kept).map(|held| (held.stack.as_str(), &held.name, &held.spec));
    let declared = spec.services.iter().map(|(name, service)| (spec.name.as_str(), name, service));
    let leading = |(stack, name, service): (&str, &String, &ServiceSpec)| {
        let links = service.external.as_ref().map(|external| &external.services).filter(|links| !links.is_empty())?;
        let to = |link: &Link| path(if link.stack.is_empty() { stack } else { &link.stack }, &link.service);
        Some((path(stack, name), links.iter().take(LINKS_MAX).map(to).collect()))
    };
    held.chain(declared).filter_map(leading).collect()
}

/// One way from a service of `stack` back to where it has been, first and last equal.
fn circle(aliases: &BTreeMap<Path, Vec<Path>>, stack: &str) -> Option<Vec<Path>> {
    let next = |at: &Path| aliases.get(at).map(|to| to.iter().collect::<Vec<_>>());
    let mut is_harmless: BTreeSet<&Path> = BTreeSet::new();
    for start in aliases.keys().filter(|(of, _)| of.eq_ignore_ascii_case(stack)) {
        // Each with where it leads that has not been tried.
        let mut way = vec![(start, next(start)?)];
        while let Some((at, left)) = way.last_mut() {
            let Some(to) = left.pop() else {
                is_harmless.insert(*at);
                way.pop();
                continue;
            };
            if let Some(begin) = way.iter().position(|(been, _)| *been == to) {
                let names = way[begin..].iter().map(|(been, _)| *been).chain([to]);
                return Some(names.cloned().collect());
            }
            if let Some(leads_to) = next(to).filter(|_| !is_harmless.contains(to)) {
                way.push((to, leads_to));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use remuda_api::spec::ExternalSpec;

    use super::*;
    use crate::stack::accept;

    /// `STACK/SERVICE`, or a service of the own stack.
    fn to(name: &str, target: &str) -> Link {
        let (stack, service) = target.split_once('/').unwrap_or(("", target));
        Link { name: name.into(), stack: stack.into(), service: service.into() }
    }

    fn alias(targets: &[&str]) -> ServiceSpec {
        let services = targets.iter().map(|target| to("", target)).collect();
        ServiceSpec { external: Some(ExternalSpec { services, ..ExternalSpec::default() }), ..ServiceSpec::default() }
    }

    /// What is wrong with these services of stack `s`, where `other/all` leads to `s/a`.
    fn faults(services: &[(&str, ServiceSpec)]) -> Vec<String> {
        let all = Service { stack: "other".into(), name: "all".into(), spec: alias(&["s/a"]), ..Service::default() };
        let state = State { services: [(9, Arc::new(all))].into(), ..State::default() };
        let services = services.iter().map(|(name, service)| ((*name).to_owned(), service.clone())).collect();
        let spec = StackSpec { name: "s".into(), services, ..StackSpec::default() };
        let faults = accept::stack(&state, "s", &spec, false).into_iter();
        faults.map(|fault| format!("{}: {}", fault.field, fault.message)).collect()
    }

    #[test]
    fn names_for_others_may_lead_to_each_other_but_not_back() {
        assert_eq!(faults(&[("a", alias(&["b", "c", "gone"])), ("b", alias(&["c", "later/x"]))]), [""; 0]);
        for (services, circle) in [
            (vec![("a", alias(&["a"]))], "s/a -> s/a"),
            (vec![("a", alias(&["x", "B"])), ("b", alias(&["a"]))], "s/a -> s/b -> s/a"),
            (vec![("a", alias(&["other/all"]))], "s/a -> other/all -> s/a"),
        ] {
            assert_eq!(faults(&services), [format!("services.a.external.services: has an alias cycle: {circle}")]);
        }
    }

    #[test]
    fn links_are_labels_of_services_with_containers() {
        let web = ServiceSpec { command: Some(vec!["x".into()]), ..ServiceSpec::default() };
        let linked = |links: &[Link]| ServiceSpec { links: links.to_vec(), ..web.clone() };
        assert_eq!(faults(&[("web", linked(&[to("db", "other/mysql"), to("db", "x")]))]), [""; 0]);
        let wrong = ServiceSpec { sidekicks: vec!["a b".into()], ..linked(&[to("", "x"), to("a", "b c/d")]) };
        let found = faults(&[("web", wrong)]);
        let fields: Vec<&str> = found.iter().filter_map(|fault| fault.split(':').next()).collect();
        assert_eq!(
            fields,
            ["links[0].name", "links[1].stack", "sidekicks[0]"].map(|field| format!("services.web.{field}"))
        );
        assert_eq!(faults(&[("web", linked(&vec![to("a", "b"); LINKS_MAX + 1]))]).len(), 1);
        let named = ServiceSpec { links: vec![to("a", "b")], ..alias(&["web"]) };
        assert_eq!(faults(&[("web", web.clone()), ("a", named)]).len(), 1, "nobody is there to ask");
    }
}

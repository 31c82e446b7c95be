//! Selects events by their object and time.

use std::collections::BTreeMap;

use remuda_api::names::container_name;
use remuda_api::resource::Event;
use remuda_decide::state::State;

/// An event must be of one of the kinds, within the times, and about any one of the objects, stacks, services and hosts.
#[derive(Default)]
pub struct Filter {
    pub kinds: Vec<String>,
    /// Exact names.
    pub objects: Vec<String>,
    /// With their services and containers.
    pub stacks: Vec<String>,
    /// `stack/service`, with its containers.
    pub services: Vec<String>,
    pub hosts: Vec<String>,
    /// In the format of [`Event::time`]. Both ends are included.
    pub since: Option<String>,
    pub until: Option<String>,
    /// The stack of each service, by the prefix of its containers' names.
    pub owners: BTreeMap<String, String>,
}

impl Filter {
    /// Names may contain hyphens, so only the state shows whether `a-b-c-1` belongs to stack `a` or `a-b`.
    pub fn with_owners(self, state: &State) -> Filter {
        let services = state.services.values().filter(|_| !self.stacks.is_empty());
        let owners = services.map(|service| (service.container_prefix(), service.stack.clone())).collect();
        Filter { owners, ..self }
    }

    pub fn matches(&self, event: &Event) -> bool {
        (self.kinds.is_empty() || self.kinds.contains(&event.kind))
            && self.since.as_ref().is_none_or(|since| event.time >= *since)
            && self.until.as_ref().is_none_or(|until| event.time <= *until)
            && self.matches_object(event)
    }

    fn matches_object(&self, event: &Event) -> bool {
        let object = &event.object;
        let is_unfiltered = [&self.objects, &self.stacks, &self.services, &self.hosts].iter().all(|all| all.is_empty());
        if is_unfiltered || self.objects.contains(object) || self.services.contains(object) {
            return true;
        }
        match (event.kind.split('-').next(), object.split_once('/')) {
            (Some("container"), _) => self.matches_container(object.trim_end_matches(|c: char| c.is_ascii_digit())),
            (Some("stack"), _) => self.stacks.contains(object),
            (_, Some((stack, _))) => self.stacks.iter().any(|wanted| wanted == stack),
            (Some("host"), None) => self.hosts.iter().any(|host| host.eq_ignore_ascii_case(object)),
            _ => false,
        }
    }

    /// `prefix` is the container's name without its replica number.
    fn matches_container(&self, prefix: &str) -> bool {
        let is_of_service = |path: &String| {
            let first = path.split_once('/').map(|(stack, service)| container_name(stack, service, 1));
            first.is_some_and(|first| first.strip_suffix('1') == Some(prefix))
        };
        let is_of_stack = |stack: &String| match self.owners.get(prefix) {
            Some(owner) => owner == stack,
            // Its service was removed, or is newer than the filter.
            None => prefix.strip_prefix(stack.as_str()).is_some_and(|rest| rest.len() > 1 && rest.starts_with('-')),
        };
        self.services.iter().any(is_of_service) || self.stacks.iter().any(is_of_stack)
    }
}

#[cfg(test)]
mod status_ui {
    use super::*;

    #[test]
    fn a_stack_or_service_includes_its_containers_and_no_neighbour() {
        let all = [
            ("stack-applied", "shop"),
            ("service-scaled", "shop/web"),
            ("container-started", "shop-web-12"),
            ("container-started", "shop-web-api-1"),
            ("container-started", "shop-eu-web-1"),
            ("host-ready", "shop"),
        ];
        let chosen = |filter: Filter| -> Vec<usize> {
            let event = |(kind, object): (&str, &str)| {
                let (time, message) = (String::new(), String::new());
                Event { id: 1, time, kind: kind.into(), object: object.into(), message, actor: None }
            };
            (0..all.len()).filter(|index| filter.matches(&event(all[*index]))).collect()
        };
        let owners = [("shop-eu-web-".to_owned(), "shop-eu".to_owned())].into();
        assert_eq!(chosen(Filter { stacks: vec!["shop".into()], owners, ..Filter::default() }), [0, 1, 2, 3]);
        assert_eq!(chosen(Filter { services: vec!["shop/web".into()], ..Filter::default() }), [1, 2]);
        assert_eq!(chosen(Filter { hosts: vec!["shop".into()], ..Filter::default() }), [5]);
        assert_eq!(chosen(Filter { objects: vec!["shop".into()], ..Filter::default() }), [0, 5]);
    }
}

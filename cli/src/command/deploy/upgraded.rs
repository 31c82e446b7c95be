//! Which services of a stack `remuda up -c` and `-r` are about, or what is true instead.

use remuda_api::resource::Service;
use remuda_api::update::{Change, ChangeState};

use crate::common::failure::Failure;

/// Those whose upgrade is done and waits for a word; none while another one of the stack is not done.
pub fn to_confirm<'a>(services: &'a [Service], stack: &str) -> Result<Vec<&'a Service>, Failure> {
    let upgrades: Vec<(&Service, &Change)> = changes(services, stack).filter(|(_, change)| change.keeps_old).collect();
    match upgrades.iter().find(|(_, change)| change.state != ChangeState::Upgraded) {
        Some((service, change)) => Err(not_done(service, change)),
        None if upgrades.is_empty() => Err(Failure::new(format!("stack `{stack}` has no upgrade to confirm")).advice(
            format!("check its services with `remuda services {stack}`, or start an upgrade with `remuda up -u`"),
        )),
        None => Ok(upgrades.into_iter().map(|(service, _)| service).collect()),
    }
}

/// The names of the services that keep their old containers until a confirmation or a rollback.
pub fn unconfirmed<'a>(services: &'a [Service], stack: &str) -> Vec<&'a str> {
    changes(services, stack).filter(|(_, change)| change.keeps_old).map(|(service, _)| service.name.as_str()).collect()
}

fn not_done(service: &Service, change: &Change) -> Failure {
    let (stack, path) = (&service.stack, format!("{}/{}", service.stack, service.name));
    if change.state == ChangeState::Paused {
        return Failure::new(format!("cannot confirm: the upgrade of `{path}` is paused"))
            .details(change.reason.iter().flat_map(|reason| reason.lines()).map(str::to_owned))
            .advice(format!(
                "fix the Compose file and run `remuda up` again, or roll back with `remuda up -r -s {stack}`"
            ));
    }
    Failure::new(format!("cannot confirm: `{path}` is still being upgraded"))
        .advice(format!("wait for it with `remuda wait {path}`"))
}

/// Those whose change is under way, paused, or waits for a word. What was confirmed has no old containers any more.
pub fn to_take_back<'a>(services: &'a [Service], stack: &str) -> Result<Vec<&'a Service>, Failure> {
    let is_open =
        |change: &Change| matches!(change.state, ChangeState::Upgraded | ChangeState::Updating | ChangeState::Paused);
    let open: Vec<&Service> =
        changes(services, stack).filter(|(_, change)| is_open(change)).map(|(service, _)| service).collect();
    if open.is_empty() {
        return Err(Failure::new(format!("stack `{stack}` has no unconfirmed upgrade to roll back")).advice(format!(
            "to redeploy the previous revision of a service, run `remuda rollout undo {stack}/SERVICE`"
        )));
    }
    Ok(open)
}

fn changes<'a>(services: &'a [Service], stack: &str) -> impl Iterator<Item = (&'a Service, &'a Change)> {
    let mine = services.iter().filter(move |service| service.stack == stack);
    mine.filter_map(|service| Some((service, service.change.as_ref()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, change: Option<(ChangeState, bool)>) -> Service {
        let change = change.map(|(state, keeps_old)| Change { state, keeps_old, ..Change::default() });
        let bare = r#"{"name":"","stack":"","kind":"replicated","vip":null,"ports":[],"desired":1,"running":0,"healthy":0,
            "state":"active","image":null,"generation":3}"#;
        let bare: Service = serde_json::from_str(bare).unwrap();
        Service { stack: "shop".into(), name: name.into(), change, ..bare }
    }

    fn said(outcome: Result<Vec<&Service>, Failure>) -> String {
        match outcome {
            Ok(services) => services.iter().map(|service| service.name.as_str()).collect::<Vec<_>>().join(" "),
            Err(failure) => format!("{failure:?}"),
        }
    }

    #[test]
    fn an_upgrade_that_goes_on_is_not_said_to_be_none() {
        let done = service("db", Some((ChangeState::Upgraded, true)));
        let web = |state| service("web", Some((state, true)));
        let confirm = |web: Service| said(to_confirm(&[done.clone(), web], "shop"));
        assert!(confirm(web(ChangeState::Updating)).contains("`shop/web` is still being upgraded"));
        assert!(confirm(web(ChangeState::Paused)).contains("the upgrade of `shop/web` is paused"));
        assert_eq!(confirm(web(ChangeState::Upgraded)), "db web");
        // Another change is nobody's upgrade.
        assert_eq!(confirm(service("web", Some((ChangeState::Updating, false)))), "db");
        assert!(said(to_confirm(&[service("web", None)], "shop")).contains("stack `shop` has no upgrade to confirm"));
    }

    #[test]
    fn only_upgrades_wait_for_confirmation() {
        let updating = service("api", Some((ChangeState::Updating, false)));
        let services = [updating, service("db", Some((ChangeState::Upgraded, true))), service("web", None)];
        assert_eq!(unconfirmed(&services, "shop"), ["db"]);
    }

    #[test]
    fn what_was_confirmed_cannot_be_taken_back() {
        let confirmed = [service("web", None)];
        assert!(said(to_take_back(&confirmed, "shop")).contains("has no unconfirmed upgrade to roll back"));
        let failed = [service("web", Some((ChangeState::Paused, true)))];
        assert_eq!(said(to_take_back(&failed, "shop")), "web");
    }
}

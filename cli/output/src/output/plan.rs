//! What `remuda up --plan` prints: what would become of each service, and why.

use std::process::ExitCode;

use remuda_api::apply::{ChangeAction, FieldChange, ServiceChange, StackApplied};
use remuda_api::resource::Port;
use remuda_api::spec::PublishMode;

use crate::common::escape::{self, errln};
use crate::common::failure::{EXIT_USAGE, Outcome};
use crate::output::compose_diff::{self, Specs};
use crate::output::listing::{Format, json, out};

/// Ends with 2 when something would change.
pub fn show(applied: &StackApplied, specs: &Specs, is_pruning: bool, format: Format) -> Outcome {
    match format {
        Format::Json => {
            out(&json(&applied.services)?)?;
            eprint!("{}", super::policy::blocked(&applied.blocked_connections));
        }
        Format::Table | Format::Wide => out(&text(applied, specs))?,
    }
    notes(applied, is_pruning);
    if applied.changes.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(options) = check_options(applied) {
        errln!("note: to apply this plan only if nothing has changed since, add {options} to `remuda up`");
    }
    Ok(ExitCode::from(EXIT_USAGE))
}

/// The options of `remuda up` that apply this plan or nothing. Older servers return no digest.
pub fn check_options(plan: &StackApplied) -> Option<String> {
    let digest = plan.plan_digest.as_ref().map(|digest| format!(" --check-plan {digest}"));
    Some(format!("--check-index {}{}", plan.index?, digest.unwrap_or_default()))
}

/// What a user should know besides, whether it is planned or done.
pub fn notes(applied: &StackApplied, is_pruning: bool) {
    applied.warnings.iter().for_each(|warning| errln!("warning: {warning}"));
    if !applied.surplus.is_empty() && !is_pruning {
        errln!(
            "note: services that are not in the file are kept: {} (use --prune to remove them)",
            applied.surplus.join(", ")
        );
    }
}

/// The changes that were made, one line each, followed by the ports that they opened.
pub fn applied_text(applied: &StackApplied) -> String {
    let lines = applied.changes.iter().cloned().chain(opened_ports(applied)).map(|line| line + "\n");
    lines.chain([super::policy::blocked(&applied.blocked_connections)]).collect()
}

/// One line for each port that becomes reachable from outside the fleet.
pub fn opened_ports(applied: &StackApplied) -> Vec<String> {
    let ports = applied.services.iter().flat_map(|change| change.opened_ports.iter().map(move |port| (change, port)));
    ports.map(|(change, port)| format!("{}: {}", change.service, opened(port))).collect()
}

/// `publishes 30000->80/tcp on all addresses of every host`.
fn opened(port: &Port) -> String {
    let place = match (port.host_ip.as_deref(), port.mode) {
        (None, PublishMode::Ingress) => "on all addresses of every host".to_owned(),
        (None, PublishMode::Host) => "on all addresses of the hosts that run it".to_owned(),
        (Some(ip), _) => format!("on {ip} only"),
    };
    format!("publishes {}->{}/{} {place}", port.published.unwrap_or_default(), port.target, port.protocol.name())
}

/// What would change, as a person reads it.
pub fn text(applied: &StackApplied, specs: &Specs) -> String {
    if applied.changes.is_empty() {
        return "no changes\n".into();
    }
    let mut text: String = applied.services.iter().filter_map(|change| service(change, specs)).collect();
    // What a server says that is not about one service, or that knows no plan: its own words.
    let is_told = |line: &&String| {
        line.split_once(": ").is_some_and(|(name, _)| applied.services.iter().any(|change| change.service == name))
    };
    applied.changes.iter().filter(|line| !is_told(line)).for_each(|line| text.push_str(&format!("{line}\n")));
    let unchanged = applied.services.iter().filter(|change| change.action == ChangeAction::Unchanged).count();
    if unchanged > 0 {
        text.push_str(&format!("{unchanged} unchanged\n"));
    }
    text + &super::policy::blocked(&applied.blocked_connections)
}

/// A plan for a spec that only the server has: the changes, then the changed fields under the API's names.
pub fn text_without_specs(applied: &StackApplied) -> String {
    let changed = applied.services.iter().filter(|change| !change.fields.is_empty());
    let fields =
        changed.map(|change| format!("{}:\n{}", change.service, change.fields.iter().map(field).collect::<String>()));
    applied_text(applied) + fields.collect::<String>().as_str()
}

/// `web: changed, containers replaced`, and a line per field; None where nothing happens.
fn service(change: &ServiceChange, specs: &Specs) -> Option<String> {
    let what = match (change.action, change.replaces_containers) {
        (ChangeAction::Created, _) => "created",
        (ChangeAction::Removed, _) => "removed",
        (ChangeAction::Changed, true) => "changed, containers replaced",
        (ChangeAction::Changed, false) => "changed in place",
        (ChangeAction::Kept | ChangeAction::Unchanged, _) => return None,
    };
    let fields: String = compose_diff::changes(change, specs).iter().map(field).collect();
    let ports: String = change.opened_ports.iter().map(|port| format!("  {}\n", opened(port))).collect();
    let routes = |verb: &str, routes: &[String]| -> String {
        routes.iter().map(|route| format!("  {verb} route {}\n", escape::line(route))).collect()
    };
    let (added, removed) = (routes("adds", &change.added_routes), routes("removes", &change.removed_routes));
    Some(format!("{}: {what}\n{fields}{ports}{added}{removed}", change.service))
}

fn field(change: &FieldChange) -> String {
    if change.old.is_null() && change.new.is_null() {
        return format!("  {}: changed\n", escape::line(&change.field));
    }
    let value = |value: &serde_json::Value| if value.is_null() { "none".to_owned() } else { value.to_string() };
    format!("  {}: {} -> {}\n", escape::line(&change.field), value(&change.old), value(&change.new))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn change(service: &str, action: ChangeAction, fields: Vec<FieldChange>) -> ServiceChange {
        let replaces_containers = !fields.is_empty();
        ServiceChange { service: service.into(), action, replaces_containers, fields, ..ServiceChange::default() }
    }

    #[test]
    fn a_plan_says_per_service_what_becomes_of_it() {
        let tag = FieldChange { field: "image".into(), old: json!("a:1"), new: json!("a:2") };
        let user = FieldChange { field: "user".into(), old: serde_json::Value::Null, new: json!("app") };
        let applied = StackApplied {
            generation: 7,
            index: Some(5),
            plan_digest: None,
            changes: ["api: created", "old: removed", "web: containers replaced", "volume s_data: created"]
                .map(String::from)
                .to_vec(),
            surplus: Vec::new(),
            blocked_connections: Vec::new(),
            warnings: Vec::new(),
            services: vec![
                change("api", ChangeAction::Created, Vec::new()),
                change("db", ChangeAction::Unchanged, Vec::new()),
                change("kept", ChangeAction::Kept, Vec::new()),
                change("old", ChangeAction::Removed, Vec::new()),
                change("web", ChangeAction::Changed, vec![tag, user]),
            ],
        };
        let expected = "api: created\nold: removed\nweb: changed, containers replaced\n  image: \"a:1\" -> \"a:2\"\n  \
                        user: none -> \"app\"\nvolume s_data: created\n1 unchanged\n";
        let stack = |web| serde_json::from_value(json!({"name": "s", "services": {"web": web}})).unwrap();
        let specs =
            Specs { deployed: stack(json!({"image": "a:1"})), desired: stack(json!({"image": "a:2", "user": "app"})) };
        assert_eq!(text(&applied, &specs), expected);
        assert_eq!(text(&StackApplied { changes: Vec::new(), ..applied }, &specs), "no changes\n");
    }
}

//! The problems of the ingress and its routes.

use std::collections::{BTreeSet, HashMap};

use remuda_api::ingress::{IngressStatus, RouteStatus, SERVICE, STACK};
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{self, Critical, Warning};
use remuda_api::units::counted;
use remuda_decide::state::State;

use super::findings::{Findings, tally};
use super::services;

const ASK_ADMINISTRATOR: &str = "ask an administrator to run `remuda status`";

/// The severity and the ID of the problem of each service that has no healthy container.
type Faults = HashMap<String, (Severity, String)>;

/// It must follow the check of the services. A disabled ingress does not get this area. `is_limited` is for a key that is
/// limited to stacks.
pub(super) fn check(
    state: &State,
    ingress: &IngressStatus,
    is_visible: &dyn Fn(&str) -> bool,
    is_limited: bool,
    now_ms: u64,
    findings: &mut Findings,
) {
    let is_own = |route: &&RouteStatus| route.service.split('/').next().is_some_and(is_visible);
    let routes: Vec<&RouteStatus> = ingress.routes.iter().filter(is_own).collect();
    let is_fault =
        |kind: &str| [ProblemKind::ServiceDown, ProblemKind::ServiceStarting].iter().any(|one| one.name() == kind);
    let faults = findings.problems.iter().filter(|problem| is_fault(&problem.kind));
    let faults: Faults = faults.map(|one| (one.object.clone(), (one.severity, one.id.clone()))).collect();
    let inactive = routes.iter().filter(|route| route.state == "inactive").count() as u64;
    if inactive > 0 {
        report_down(state, inactive, &faults, is_limited, now_ms, findings);
    }
    let ports = state.service(STACK, SERVICE).into_iter().flat_map(|proxy| &proxy.spec.ports);
    let published: BTreeSet<String> = ports.map(|port| port.target.to_string()).collect();
    let mut uncovered = BTreeSet::new();
    for route in routes.iter().filter(|route| route.state != "inactive") {
        check_route(route, &published, &faults, is_limited, findings);
        for (host, condition) in &route.certificates {
            if ["missing", "pending"].contains(&condition.as_str()) && uncovered.insert(host) {
                report_certificate(route, host, condition == "pending", findings);
            }
        }
    }
    let active = routes.iter().filter(|route| route.state == "active").count() as u32;
    let summary = tally(active, routes.len() as u32, "routes active", &[]);
    findings.conclude("ingress", summary).is_unknown |= state.is_stale;
}

fn report_down(state: &State, routes: u64, faults: &Faults, is_limited: bool, now_ms: u64, findings: &mut Findings) {
    let proxy = format!("{STACK}/{SERVICE}");
    let (cause, fix) = match state.service(STACK, SERVICE) {
        Some(service) if service.rest.is_some() => ("its proxy is stopped", format!("run `remuda start {proxy}`")),
        _ => ("it has no running proxy", "`remuda ingress status` shows the proxies and their hosts".to_owned()),
    };
    let message = format!("the ingress does not serve {}, because {cause}", counted(routes, "route"));
    let (mut severity, id) = faults.get(&proxy).cloned().unzip();
    if is_limited {
        let wanted = state.service(STACK, SERVICE).filter(|service| service.rest.is_none());
        severity = wanted.filter(|service| services::is_starting(state, service, now_ms)).map(|_| Warning);
    }
    let fix = if is_limited { ASK_ADMINISTRATOR.to_owned() } else { fix };
    findings.add(ProblemKind::IngressDown, severity.unwrap_or(Critical), "", &message, fix).caused_by(id);
}

/// Messages name a route and not its rule, which can contain a secret.
fn check_route(
    route: &RouteStatus,
    published: &BTreeSet<String>,
    faults: &Faults,
    is_limited: bool,
    findings: &mut Findings,
) {
    let (name, fix) =
        (&route.name, || if is_limited { ASK_ADMINISTRATOR } else { "`remuda routes` shows the route" }.to_owned());
    let mut ports = route.listeners.iter().filter_map(|listener| listener.rsplit(':').next());
    let closed = ports.find(|port| !published.contains(*port));
    let closed = closed.map(|port| format!("the ingress cannot publish port {port}, which may be in use"));
    // An error can name the services and routes of other stacks.
    let error = route.error.as_deref().map(|error| if is_limited { "it has an error or a conflict" } else { error });
    if let Some(error) = error.or(closed.as_deref()) {
        let message = format!("route {name} is not served: {error}");
        findings.add(ProblemKind::RouteDisabled, Warning, &route.service, &message, fix()).part(name);
    } else if route.state == "no-backends"
        // A target without a problem was stopped on purpose.
        && let Some((severity, id)) = route.targets.iter().find_map(|target| faults.get(&target.service))
    {
        let message = format!("route {name} has no backend");
        let added = findings.add(ProblemKind::RouteDown, *severity, &route.service, &message, fix());
        added.part(name).caused_by(Some(id.clone()));
    }
}

fn report_certificate(route: &RouteStatus, host: &str, is_ordered: bool, findings: &mut Findings) {
    let fix = match is_ordered {
        true => "it has been ordered; follow it with `remuda cert ls`",
        false => {
            "add one with `remuda cert add`, enable ACME with `remuda ingress enable`, or serve the route without TLS"
        }
    };
    let message = format!("no certificate covers {host}, so HTTPS clients get the default one");
    findings.add(ProblemKind::CertificateMissing, Warning, &route.service, &message, fix.into()).part(host);
}

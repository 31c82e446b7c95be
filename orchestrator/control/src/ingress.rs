//! Keeps the proxy's service current, and decides about certificates.

use std::sync::atomic::Ordering::Relaxed;

use remuda_decide::state::State;
use remuda_decide::table::Version;
use remuda_ingress::service::{self, Context};
use remuda_ingress::{consent, renewal, view};

use crate::controller::{Controller, Effect, Inputs, Step};

/// How often to look at the hosts and at the age of certificates.
const INTERVAL_MS: u64 = 1_000;
/// After a change that was rejected, such as a port that is in use.
const RETRY_MS: u64 = 10_000;

/// Also reports and removes old certificates.
pub(crate) struct Proxy;

impl Controller for Proxy {
    fn name(&self) -> &'static str {
        "ingress"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![Version::of(&state.ingress), state.services.version(), state.certificates.version()]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let Inputs { memory, server, now_ms } = step.inputs;
        if !state.ingress.is_enabled {
            return;
        }
        consent::review(state, &memory.routes, now_ms);
        let routes = memory.routes.table(state);
        if step.is_due {
            renewal::maintain(state, &routes, now_ms);
        }
        if now_ms >= memory.proxy_retry_ms.load(Relaxed)
            && let Err(errors) = service::follow(state, &routes, Context { api_address: server.address(), now_ms })
        {
            let causes: Vec<String> = errors.into_iter().map(|error| error.message).collect();
            tracing::warn!("cannot update the ingress; retrying: {}", causes.join("; "));
            memory.proxy_retry_ms.store(now_ms + RETRY_MS, Relaxed);
        }
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        state.ingress.is_enabled.then_some(due_ms + INTERVAL_MS)
    }
}

/// Orders one certificate at a time for each challenge type, and requests renewal information when no order is due.
pub(crate) struct Acme;

impl Controller for Acme {
    fn name(&self) -> &'static str {
        "acme"
    }

    fn reads(&self, state: &State, _: Version) -> Vec<Version> {
        vec![Version::of(&state.ingress)]
    }

    fn run(&self, state: &mut State, step: &mut Step) {
        let Inputs { memory, server, now_ms } = step.inputs;
        let dns_host = server.sole_dns_order();
        if (dns_host.is_some() || !server.is_ordering())
            && let Some(settings) = state.ingress.settings.acme.clone().filter(|_| view::is_running(state))
        {
            let routes = memory.routes.table(state);
            let next = match &dns_host {
                Some(dns_host) => renewal::next_order_beside(state, &routes, dns_host, now_ms),
                None => renewal::next_order(state, &routes, now_ms),
            };
            if let Some(host) = next {
                renewal::begin(state, &host, now_ms);
                step.effects.push(Effect::OrderCertificate { host, settings });
            } else if dns_host.is_none() {
                let hosts = renewal::next_checks(state, &routes, now_ms);
                if !hosts.is_empty() {
                    renewal::begin_checks(state, &hosts, now_ms);
                    step.effects.push(Effect::CheckRenewals { hosts, settings });
                }
            }
        }
    }

    fn deadline_ms(&self, state: &State, due_ms: u64) -> Option<u64> {
        (state.ingress.is_enabled && state.ingress.settings.acme.is_some()).then_some(due_ms + INTERVAL_MS)
    }
}

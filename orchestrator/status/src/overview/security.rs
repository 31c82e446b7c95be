//! The problems of encryption and of certificates.

use remuda_api::encryption::Phase;
use remuda_api::ingress::Certificate;
use remuda_api::moment::rfc3339_seconds;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::Severity::{Critical, Warning};
use remuda_decide::encryption;
use remuda_decide::state::State;

use super::findings::{Findings, tally};

/// A rotation needs every host, so it is due well before the CA expires.
const CA_WARNING_MS: u64 = 90 * 24 * 3600 * 1000;

pub(super) fn check_encryption(state: &State, findings: &mut Findings) {
    let status = encryption::status(state);
    if state.is_stale && status.phase != Phase::Off {
        return findings.conclude_unknown("encryption");
    }
    let details = || "`remuda encryption status` has the details".to_owned();
    // Until the switch, traffic does not depend on the encrypted paths.
    let severity = if status.phase == Phase::Preparing { Warning } else { Critical };
    for error in &status.errors {
        let (host, why) = error.split_once(": ").unwrap_or(("", error));
        findings.add(
            ProblemKind::EncryptionFailed,
            severity,
            host,
            &format!("the host cannot encrypt: {why}"),
            details(),
        );
    }
    for pair in &status.unconnected {
        let message = format!("there is no encrypted path between {}", pair.hosts.join(" and "));
        let cause = pair.hosts.iter().find_map(|name| findings.host_faults.get(&state.node_by_name(name)?.id)).cloned();
        let added = findings.add(ProblemKind::EncryptionNoPath, severity, "", &message, pair.reason.clone());
        added.part(&pair.hosts.join(",")).caused_by(cause);
    }
    if matches!(status.phase, Phase::Preparing | Phase::Switching) {
        let cause = status.waiting_for.first().map(|cause| format!(": {cause}")).unwrap_or_default();
        let message = format!("encryption is requested, but clear text still passes{cause}");
        findings.add(ProblemKind::EncryptionPending, Warning, "", &message, details());
    }
    let summary = match status.phase {
        Phase::Off => "off".to_owned(),
        phase if status.clear_text_paths.is_empty() => format!("{} (WireGuard)", phase.name()),
        phase => format!("{} (WireGuard); `remuda encryption status` lists the traffic in clear text", phase.name()),
    };
    findings.conclude("encryption", summary);
}

/// Only the default environment has these records.
pub(super) fn check_exposed_keys(state: &State, findings: &mut Findings) {
    for exposure in &state.authority.keys.exposures {
        let keys: Vec<&str> = exposure.keys.iter().map(|key| key.title()).collect();
        let message = format!("this removed server knows keys that are still in use: {}", keys.join(", "));
        let revoke = state.exposed_api_key(exposure).map(|name| format!("replace its API key `{name}`, and "));
        let fix = format!("{}run `remuda ca rotate --all`", revoke.unwrap_or_default());
        findings.add(ProblemKind::KeysExposed, Warning, &exposure.server, &message, fix);
    }
}

pub(super) fn check_certificates(all: &[Certificate], ca_expires_ms: u64, now_ms: u64, findings: &mut Findings) {
    let ca_expires = rfc3339_seconds(ca_expires_ms);
    if ca_expires_ms < now_ms + CA_WARNING_MS {
        let severity = if ca_expires_ms <= now_ms { Critical } else { Warning };
        let message = format!("the fleet's CA expires at {ca_expires}");
        findings.add(ProblemKind::CaExpiring, severity, "", &message, "run `remuda ca rotate`".into());
    }
    for certificate in all {
        let (name, expires) = (&certificate.name, certificate.expires.as_deref().unwrap_or_default());
        let (kind, severity, what) = match certificate.state.as_str() {
            "expired" => (ProblemKind::CertificateExpired, Critical, format!("the certificate expired at {expires}")),
            "expiring" => (ProblemKind::CertificateExpiring, Warning, format!("the certificate expires at {expires}")),
            "failed" => (ProblemKind::CertificateFailed, Warning, "the certificate is not available".to_owned()),
            _ => continue,
        };
        let fix = match certificate.source.as_str() {
            "acme" if certificate.server && certificate.next_order.is_none() => {
                "enable ACME with `remuda ingress enable --acme-email ADDRESS`".to_owned()
            }
            "uploaded" if certificate.server => format!("replace it with `remuda cert server {name}`"),
            "acme" if certificate.challenge.as_deref() == Some("dns-01") => {
                "check the DNS provider's settings, and that lego is installed on every server".to_owned()
            }
            "acme" if name.starts_with('*') => "set a DNS provider with `remuda ingress enable --acme-dns`".to_owned(),
            "acme" => format!("check that {name} resolves to the ingress and that port 80 is open"),
            _ => format!("replace it with `remuda cert add {name}`"),
        };
        let error = certificate.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        findings.add(kind, severity, name, &(what + &error), fix);
    }
    let valid = all.iter().filter(|certificate| certificate.state == "valid").count() as u32;
    let ingress =
        if all.is_empty() { "none in the ingress".into() } else { tally(valid, all.len() as u32, "valid", &[]) };
    let date = ca_expires.split('T').next().unwrap_or_default();
    findings.conclude("certificates", format!("{ingress}; the CA expires on {date}"));
}

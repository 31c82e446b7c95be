//! Converts the settings of a health check for checkers and trials.

use remuda_api::assignment::Check;
use remuda_api::health::HealthCheck;

/// A health check as agents receive it, without the container to check.
pub(crate) fn of(check: &HealthCheck) -> Check {
    Check {
        port: check.port.into(),
        request_line: check.request_line.clone().unwrap_or_default(),
        interval_ms: check.interval_ms,
        timeout_ms: check.response_timeout_ms,
        rise: check.healthy_threshold,
        fall: check.unhealthy_threshold,
        ..Check::default()
    }
}

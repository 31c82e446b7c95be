//! The tables of the audit log, quotas and deploy hooks.

use remuda_api::access::{AuditEntry, Hook, HookAction, Quota};
use remuda_api::units;

use super::listing::{Row, or_dash};

fn text(text: &str) -> String {
    or_dash(&Some(text).filter(|text| !text.is_empty()))
}

impl Row for AuditEntry {
    const COLUMNS: &'static [&'static str] = &["TIME", "ACTOR", "SOURCE", "ACTION", "OBJECT", "RESULT"];
    const WIDE: &'static [&'static str] = &["ENVIRONMENT", "STATUS", "ID", "DETAIL"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let result = self.result.name();
        vec![
            self.time.clone(),
            self.actor.clone(),
            text(&self.source),
            self.action.clone(),
            text(&self.object),
            if self.count > 1 { format!("{result} ({} times)", self.count) } else { result.to_owned() },
            text(&self.environment),
            or_dash(&Some(self.status).filter(|status| *status != 0)),
            self.id.to_string(),
            text(&self.detail),
        ]
    }
}

impl Row for Quota {
    const COLUMNS: &'static [&'static str] = &["SCOPE", "CPUS", "MEMORY", "CONTAINERS", "PORTS"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let cell = |used, limit: Option<u64>, format: fn(u64) -> String| match limit {
            Some(limit) => format!("{} of {}", format(used), format(limit)),
            None => format(used),
        };
        let (used, limits) = (self.used, self.limits);
        vec![
            self.stack.as_ref().map_or_else(|| "environment".to_owned(), |stack| format!("stack {stack}")),
            cell(used.cpu_millis, limits.cpu_millis, |millis| (millis as f64 / 1000.0).to_string()),
            cell(used.memory_bytes, limits.memory_bytes, units::bytes),
            cell(used.containers, limits.containers, |count| count.to_string()),
            cell(used.ports, limits.ports, |count| count.to_string()),
        ]
    }

    fn id(&self) -> String {
        self.stack.clone().unwrap_or_else(|| "environment".to_owned())
    }
}

impl Row for Hook {
    const COLUMNS: &'static [&'static str] = &["NAME", "SERVICE", "ACTION", "AUTHOR", "CREATED"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let action = match self.action {
            HookAction::Redeploy => "redeploy".to_owned(),
            HookAction::Scale { replicas } => format!("scale to {replicas}"),
            HookAction::ScaleBy { step, min, max } => format!("scale by {step:+} ({min} to {max})"),
        };
        vec![self.name.clone(), self.service.clone(), action, self.author.clone(), self.created.clone()]
    }
}

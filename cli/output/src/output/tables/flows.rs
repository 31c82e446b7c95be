//! The table rows of `remuda flows`.

use std::time::Duration;

use remuda_api::see::Flow;

use crate::output::listing::{Row, or_dash};

impl Row for Flow {
    const COLUMNS: &'static [&'static str] = &["HOST", "SERVICE", "CLIENT", "FRONTEND", "CONTAINER", "STATE", "IDLE"];
    const WIDE: &'static [&'static str] = &["PROTOCOL", "KIND", "BACKEND", "AGE", "INGRESS", "NAT PORT"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.host.clone(),
            service(self),
            self.client_name.as_ref().map_or_else(|| self.client.clone(), |name| format!("{} ({name})", self.client)),
            self.dialled.clone(),
            or_dash(&self.container),
            or_dash(&self.state),
            seconds(self.idle_s),
            self.protocol.clone(),
            self.kind.clone(),
            self.backend.clone(),
            self.age_s.map_or_else(|| "-".to_owned(), seconds),
            or_dash(&self.ingress),
            or_dash(&self.moved_port),
        ]
    }
}

/// `7s`, `1h2m3s`: without spaces, so that the value stays one column.
fn seconds(count: u64) -> String {
    remuda_api::units::duration(Duration::from_secs(count)).replace(' ', "")
}

fn service(flow: &Flow) -> String {
    match (&flow.stack, &flow.service) {
        (Some(stack), Some(service)) => format!("{stack}/{service}"),
        _ => "-".to_owned(),
    }
}

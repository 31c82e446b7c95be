//! Keys that say something Remuda does not do: the sentence for each, and whether the file still loads.

use crate::document::field::Field;
use crate::document::report::Report;
use crate::document::value::{Node, Value};

/// Notices or refuses `entry` by its key; true if it was one of those. Values that say nothing (`certs: []`) pass silently.
pub(crate) fn tell(entry: &Field, report: &mut Report) -> bool {
    let (is_refused, message) = match entry.key() {
        "service_schemas" => (false, "the schemas are not added to the API"),
        "storage_driver" => (false, "the containers run, but no storage driver is registered"),
        "network_driver" => (false, "the containers run, but no network driver is registered"),
        "type" => (false, "the service type is determined by its image"),
        "load_balancer_config" => (
            true,
            "is the load balancer format from before Rancher 1.2, which is not supported: write `lb_config:` with \
             `port_rules:`",
        ),

        "config" => (true, "is HAProxy configuration, and Remuda's load balancer is not HAProxy: remove it"),

        "vcpu" | "memory" | "userdata" | "disks" => {
            (true, "configures a virtual machine, which is not supported: remove it")
        }
        _ => return false,
    };
    if says_nothing(entry.node) {
        return true;
    }
    if is_refused {
        entry.problem_at_key(message, report);
    } else {
        report.notice(entry.key_place(), format!("`{}` is ignored: {message}", entry.key()));
    }
    true
}

pub(crate) fn says_nothing(node: &Node) -> bool {
    match &node.value {
        Value::Null | Value::Broken => true,
        Value::Text { text, .. } => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.iter().all(|entry| says_nothing(&entry.value)),
    }
}

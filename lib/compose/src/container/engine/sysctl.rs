//! `sysctls`: settings of the kernel that a container has for itself.

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::variables::environment;

/// Those of System V IPC, which has a namespace of its own.
const OF_IPC: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// `key=value` each. A setting that the whole host shares is refused: no engine sets it for one container.
pub(crate) fn read(field: &Field, context: &mut Context) -> Vec<String> {
    let settings = environment::read_labels(field, context);
    for entry in field.members() {
        check(entry.key(), &entry, &mut context.report);
    }
    if let Value::List(_) = field.node.value {
        for item in field.given_items("", &mut context.report) {
            if let Value::Text { text, .. } = &item.node.value {
                check(text.split('=').next().unwrap_or(text), &item, &mut context.report);
            }
        }
    }
    super::text::joined(settings)
}

fn check(key: &str, field: &Field, report: &mut Report) {
    if OF_IPC.contains(&key) || key.starts_with("net.") || key.starts_with("fs.mqueue.") {
        return;
    }
    let message = format!(
        "{} applies to the whole host and cannot be set for one container: remove it, and set it on the host with \
         `sysctl -w`",
        shown(key)
    );
    report.deploy_problem(field.key_place(), message);
}

//! `pid`, `ipc`, `uts`, `userns_mode` and `cgroup`: what a container shares with its host.

use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys;

/// One of `choices`, or an empty string for the default.
pub(crate) fn read(field: &Field, choices: &[&str], report: &mut Report) -> String {
    let is_null = matches!(field.node.value, Value::Null);
    let Some(mode) = (!is_null).then(|| field.line("`host`", report)).flatten() else {
        return String::new();
    };
    if choices.contains(&mode) {
        return mode.to_owned();
    }
    if mode.starts_with("service:") || mode.starts_with("container:") {
        let message = format!(
            "{} is not supported, because containers of different services may run on different hosts: remove it, or \
             run both programs in one service",
            shown(mode)
        );
        field.problem(message, report);
    } else {
        let choices: Vec<String> = choices.iter().map(|choice| format!("`{choice}`")).collect();
        let expected =
            format!("{} (other modes are not supported: omit the key for the default)", choices.join(" or "));
        field.expected(&expected, report);
    }
    String::new()
}

pub(super) fn read_cgroup(field: &Field, report: &mut Report) {
    if read(field, &["host", "private"], report) == "host" {
        let meaning = "the container gets Docker's default cgroup namespace, which may not be the host's";
        keys::not_yet(field.place(), "cgroup: host", meaning, report);
    }
}

//! Rewrites Docker's `ContainerSpec` as keys of a Compose service.

use remuda_api::blob::{BlobKind, Content};
use serde_json::{Map, Value, json};

use super::attachments;
use super::reader::{Reader, at, duration, flag, items, number, pairs, positive, take_if, text, texts};
use crate::error::{Error, Result};
use crate::json::Object;
use crate::names::{self, NAMESPACE_LABEL};

pub(super) fn read(docker: &mut Value, reader: &mut Reader) -> Result<Object> {
    take_if(docker, "Isolation", |isolation| isolation == "default");
    let mut labels = pairs(docker, "Labels");
    if names::namespace(reader.stack).is_some() {
        labels.shift_remove(NAMESPACE_LABEL);
    }
    let mounts = items(docker, "Mounts").iter_mut().map(|mount| attachments::mount(mount, reader));
    let mounts: Vec<Value> = mounts.collect::<Result<_>>()?;
    let score = take_if(docker, "OomScoreAdj", Value::is_i64).as_i64().filter(|score| *score != 0);
    Ok(Object::new()
        .with("image", text(docker, "Image"))
        .with("labels", labels)
        .with("entrypoint", texts(docker, "Command"))
        .with("command", texts(docker, "Args"))
        .with("hostname", text(docker, "Hostname"))
        .with("environment", environment(docker, reader))
        .with("working_dir", text(docker, "Dir"))
        .with("user", text(docker, "User"))
        .with("group_add", texts(docker, "Groups"))
        .with("security_opt", at(docker, "Privileges").map(security_options).transpose()?)
        .with("init", flag(docker, "Init"))
        .with("stop_signal", text(docker, "StopSignal"))
        .with("tty", flag(docker, "TTY"))
        .with("stdin_open", flag(docker, "OpenStdin"))
        .with("read_only", flag(docker, "ReadOnly"))
        .with("volumes", mounts)
        .with("stop_grace_period", duration(number(docker, "StopGracePeriod")))
        .with("healthcheck", at(docker, "Healthcheck").map(health_check))
        .with("extra_hosts", extra_hosts(docker)?)
        .with("dns", texts(docker, "DNSConfig.Nameservers"))
        .with("dns_search", texts(docker, "DNSConfig.Search"))
        .with("dns_opt", texts(docker, "DNSConfig.Options"))
        .with("secrets", attachments::files(BlobKind::Secret, docker, reader)?)
        .with("configs", attachments::files(BlobKind::Config, docker, reader)?)
        .with("sysctls", pairs(docker, "Sysctls"))
        .with("cap_add", texts(docker, "CapabilityAdd"))
        .with("cap_drop", texts(docker, "CapabilityDrop"))
        .with("ulimits", items(docker, "Ulimits").iter_mut().map(ulimit).collect::<Map<_, _>>())
        .with("oom_score_adj", score))
}

fn environment(docker: &mut Value, reader: &mut Reader) -> Vec<String> {
    let (set, unset): (Vec<_>, Vec<_>) = texts(docker, "Env").into_iter().partition(|entry| entry.contains('='));
    for name in unset {
        reader.warn(&format!("variable {name:?}"), "it has no value");
    }
    set
}

fn health_check(docker: &mut Value) -> Object {
    Object::new()
        .with("test", texts(docker, "Test"))
        .with("interval", duration(positive(docker, "Interval")))
        .with("timeout", duration(positive(docker, "Timeout")))
        .with("start_period", duration(positive(docker, "StartPeriod")))
        .with("start_interval", duration(positive(docker, "StartInterval")))
        .with("retries", positive(docker, "Retries"))
}

/// Swarm has the lines of a hosts file: an address, and then its names.
fn extra_hosts(docker: &mut Value) -> Result<Vec<String>> {
    let mut hosts = Vec::new();
    for line in texts(docker, "Hosts") {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [address, ref names @ ..] if !names.is_empty() => {
                hosts.extend(names.iter().map(|name| format!("{name}:{address}")));
            }
            _ => return Err(Error::invalid(format!("Hosts: expected an address and a name, found {line:?}"))),
        }
    }
    Ok(hosts)
}

fn ulimit(docker: &mut Value) -> (String, Value) {
    let (soft, hard) = (take_if(docker, "Soft", Value::is_i64), take_if(docker, "Hard", Value::is_i64));
    let limits = json!({"soft": soft.as_i64().unwrap_or(0), "hard": hard.as_i64().unwrap_or(0)});
    (text(docker, "Name").unwrap_or_default(), limits)
}

fn security_options(docker: &mut Value) -> Result<Vec<String>> {
    let mut options = Vec::new();
    options.extend(flag(docker, "NoNewPrivileges").then(|| "no-new-privileges:true".to_owned()));
    options.extend(flag(docker, "SELinuxContext.Disable").then(|| "label:disable".to_owned()));
    for part in ["User", "Role", "Type", "Level"] {
        let value = text(docker, &format!("SELinuxContext.{part}"));
        options.extend(value.map(|value| format!("label:{}:{value}", part.to_ascii_lowercase())));
    }
    if take_if(docker, "AppArmor.Mode", |mode| mode == "default" || mode == "disabled") == "disabled" {
        options.push("apparmor:unconfined".to_owned());
    }
    let seccomp = take_if(docker, "Seccomp.Mode", |mode| mode == "default" || mode == "unconfined" || mode == "custom");
    if seccomp == "unconfined" {
        options.push("seccomp:unconfined".to_owned());
    } else if seccomp == "custom" {
        let content = serde_json::from_value::<Content>(take_if(docker, "Seccomp.Profile", Value::is_string)).ok();
        let profile = content.and_then(|content| serde_json::from_slice::<Value>(&content.0).ok());
        let invalid = || Error::invalid("Privileges.Seccomp.Profile must be a JSON object in base64");
        options.push(format!("seccomp={}", profile.filter(Value::is_object).ok_or_else(invalid)?));
    }
    Ok(options)
}

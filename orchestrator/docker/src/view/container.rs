//! Docker's `ContainerSpec`.

use remuda_api::blob::{BlobFile, BlobKind, SECRETS_FOLDER};
use remuda_api::engine::{Mount, Ulimit};
use remuda_api::spec::ServiceSpec;
use serde_json::{Value, json};

use super::View;
use crate::json::{Object, map, map_of_pairs, nanoseconds, nonzero};
use crate::names;

pub(super) fn container_spec(view: View, stack: &str, spec: &ServiceSpec) -> Object {
    let engine = &spec.engine;
    let host = |entry: &String| entry.split_once(':').map(|(name, address)| format!("{address} {name}"));
    let capabilities = |names: &[String]| -> Vec<String> {
        names.iter().map(|name| if name == "ALL" { name.clone() } else { format!("CAP_{name}") }).collect()
    };
    let ulimit = |limit: &Ulimit| json!({"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard});
    let dns = Object::new()
        .with("Nameservers", engine.dns.clone())
        .with("Search", engine.dns_search.clone())
        .with("Options", engine.dns_opt.clone());
    let public = Object::new()
        .always("Image", pinned_image(spec).into())
        .with("Labels", map(&names::with_namespace(&spec.labels, stack)))
        .with("Hostname", spec.hostname.clone())
        .with("Dir", spec.working_dir.clone())
        .with("User", spec.user.clone())
        .with("Groups", engine.group_add.clone())
        .with("Privileges", privileges(&engine.security_opt))
        .with("Init", engine.init)
        .with("StopSignal", spec.stop_signal.clone())
        .with("TTY", engine.tty)
        .with("OpenStdin", engine.stdin_open)
        .with("ReadOnly", engine.read_only)
        .with("Mounts", engine.mounts.iter().map(|one| mount(view, stack, one)).collect::<Value>())
        .with("StopGracePeriod", nanoseconds(spec.stop_grace_ms))
        .with("Hosts", engine.extra_hosts.iter().filter_map(host).collect::<Value>())
        .with("DNSConfig", dns)
        .with("Sysctls", map_of_pairs(&engine.sysctls))
        .with("CapabilityAdd", capabilities(&engine.cap_add))
        .with("CapabilityDrop", capabilities(&engine.cap_drop))
        .with("Ulimits", engine.ulimits.iter().map(ulimit).collect::<Value>())
        .with("OomScoreAdj", Some(engine.oom_score_adj).filter(|score| *score != 0));
    if view.is_redacted() {
        return public;
    }
    public
        .with("Command", spec.entrypoint.clone())
        .with("Args", spec.command.clone())
        .with("Env", spec.environment.iter().map(|(name, value)| format!("{name}={value}")).collect::<Value>())
        .with("Healthcheck", health_check(spec))
        .with("Secrets", spec.secrets.iter().map(|one| file(BlobKind::Secret, one)).collect::<Value>())
        .with("Configs", spec.configs.iter().map(|one| file(BlobKind::Config, one)).collect::<Value>())
}

fn pinned_image(spec: &ServiceSpec) -> String {
    let image = spec.image.clone().unwrap_or_default();
    match &spec.image_digest {
        Some(digest) => format!("{image}@{digest}"),
        None => image,
    }
}

fn health_check(spec: &ServiceSpec) -> Value {
    let Some(check) = &spec.healthcheck else {
        return if spec.engine.no_healthcheck { json!({"Test": ["NONE"]}) } else { Value::Null };
    };
    let test = match &check.argv[..] {
        [shell, flag, line] if shell == "/bin/sh" && flag == "-c" && !line.trim().is_empty() => {
            vec!["CMD-SHELL".to_owned(), line.clone()]
        }
        argv => [&["CMD".to_owned()], argv].concat(),
    };
    Object::new()
        .with("Test", test)
        .with("Interval", nanoseconds(check.interval_ms))
        .with("Timeout", nanoseconds(check.timeout_ms))
        .with("StartPeriod", nanoseconds(check.start_period_ms))
        .with("StartInterval", nanoseconds(check.start_interval_ms))
        .with("Retries", check.retries)
        .into()
}

/// The security options that Swarm can express. An update keeps the others.
fn privileges(options: &[String]) -> Object {
    let has = |option: &str| options.iter().any(|given| given == option);
    let label = |part: &str| options.iter().find_map(|given| given.strip_prefix("label:")?.strip_prefix(part));
    let selinux = Object::new()
        .with("Disable", has("label:disable"))
        .with("User", label("user:"))
        .with("Role", label("role:"))
        .with("Type", label("type:"))
        .with("Level", label("level:"));
    Object::new()
        .with("SELinuxContext", selinux)
        .with("Seccomp", has("seccomp:unconfined").then(|| json!({"Mode": "unconfined"})))
        .with("AppArmor", has("apparmor:unconfined").then(|| json!({"Mode": "disabled"})))
        .with("NoNewPrivileges", has("no-new-privileges:true"))
}

fn mount(view: View, stack: &str, mount: &Mount) -> Value {
    let declared = view.state.stacks.get(stack).and_then(|stack| stack.volumes.get(&mount.source));
    let volume = declared.filter(|_| mount.kind == "volume");
    let driver = volume.map(|volume| {
        let options = (!view.is_redacted()).then(|| map(&volume.driver_options));
        Object::new().with("Name", volume.driver.clone()).with("Options", options)
    });
    let tmpfs =
        Object::new().with("SizeBytes", nonzero(mount.tmpfs_bytes)).with("Mode", nonzero(mount.tmpfs_mode.into()));
    Object::new()
        .with("Type", mount.kind.as_str())
        .with("Source", volume.map_or_else(|| mount.source.clone(), |volume| volume.full_name(stack, &mount.source)))
        .with("Target", mount.target.as_str())
        .with("ReadOnly", mount.read_only)
        .with("BindOptions", Object::new().with("Propagation", mount.propagation.as_str()))
        .with("VolumeOptions", Object::new().with("NoCopy", mount.no_copy).with("DriverConfig", driver))
        .with("TmpfsOptions", tmpfs)
        .with("ImageOptions", Object::new().with("Subpath", mount.subpath.as_str()))
        .into()
}

fn file(kind: BlobKind, file: &BlobFile) -> Value {
    let name = names::blob_name(&file.blob);
    let relative = file.target.strip_prefix(SECRETS_FOLDER).and_then(|rest| rest.strip_prefix('/'));
    let (prefix, target) = match kind {
        BlobKind::Secret => ("Secret", relative.unwrap_or(&file.target)),
        BlobKind::Config => ("Config", file.target.as_str()),
    };
    let (uid, gid) = (file.uid.to_string(), file.gid.to_string());
    Object::new()
        .with("File", json!({"Name": target, "UID": uid, "GID": gid, "Mode": file.mode}))
        .with(&format!("{prefix}ID"), names::id(kind.name(), name))
        .with(&format!("{prefix}Name"), name)
        .into()
}

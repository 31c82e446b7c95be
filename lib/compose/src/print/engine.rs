//! What only a container engine can give, key by key: [`print()`].

use remuda_api::engine::{EngineSpec, Mount, PreStartHook};
use remuda_api::spec::ServiceSpec;
use serde_json::Value;

use super::words::{Object, size};
use crate::plain::{ENGINE, PRIORITY, SHARED_MEMORY};

pub(super) fn print(service: &ServiceSpec, printed: &mut Object) {
    let engine = &service.engine;
    // Only the `tmpfs` key can have mount options. The loader puts such mounts last.
    let (plain, with_options): (Vec<_>, Vec<_>) = engine.mounts.iter().partition(|one| one.tmpfs_options.is_empty());
    printed.put_some("volumes", plain.into_iter().map(mount).collect::<Vec<_>>());
    printed.put_some("tmpfs", with_options.into_iter().map(tmpfs).collect::<Vec<_>>());
    printed.put_rows(ENGINE, service);
    printed.put_some("logging", logging(engine));
    printed.put_rows(SHARED_MEMORY, service);
    printed.put_some("mem_reservation", size(engine.memory_reservation_bytes));
    match u64::try_from(engine.memory_swap_bytes) {
        Ok(bytes) => printed.put_some("memswap_limit", size(bytes)),
        Err(_) => printed.put("memswap_limit", -1),
    }
    printed.put_rows(PRIORITY, service);
    printed.put_some("pre_start", engine.pre_start.iter().map(hook).collect::<Vec<_>>());
}

fn hook(hook: &PreStartHook) -> Value {
    let mut printed = Object::default();
    printed.put_some("image", hook.image.as_str());
    printed.put_some("command", hook.command.clone());
    printed.put_some("environment", hook.environment.clone());
    printed.put_some("user", hook.user.as_str());
    printed.put_some("working_dir", hook.working_dir.as_str());
    printed.put_some("privileged", hook.privileged);
    printed.put_some("per_replica", hook.per_replica);
    if let Some(limit_ms) = hook.time_limit_ms {
        printed.put("x-remuda", serde_json::json!({"time_limit": super::words::duration(limit_ms)}));
    }
    printed.into()
}

fn tmpfs(mount: &Mount) -> String {
    let common = [
        mount.read_only.then(|| "ro".to_owned()),
        (mount.tmpfs_bytes > 0).then(|| format!("size={}", size(mount.tmpfs_bytes))),
        (mount.tmpfs_mode > 0).then(|| format!("mode={:o}", mount.tmpfs_mode)),
    ];
    let options: Vec<String> = common.into_iter().flatten().chain(mount.tmpfs_options.iter().cloned()).collect();
    format!("{}:{}", mount.target, options.join(","))
}

fn mount(mount: &Mount) -> Value {
    // Only the short syntax can relabel a volume.
    if mount.kind == "volume" && !mount.relabel.is_empty() {
        let modes = [mount.read_only.then_some("ro"), mount.no_copy.then_some("nocopy"), Some(&mount.relabel)];
        let modes: Vec<&str> = modes.into_iter().flatten().collect();
        return format!("{}:{}:{}", mount.source, mount.target, modes.join(",")).into();
    }
    let mut printed = Object::default();
    printed.put("type", mount.kind.as_str());
    printed.put_some("source", mount.source.as_str());
    printed.put("target", mount.target.as_str());
    printed.put_some("read_only", mount.read_only);
    let mut options = Object::default();
    match mount.kind.as_str() {
        "bind" => {
            options.put("create_host_path", !mount.must_exist);
            options.put_some("propagation", mount.propagation.as_str());
            options.put_some("selinux", mount.relabel.as_str());
        }
        "image" => options.put_some("subpath", mount.subpath.as_str()),
        "volume" => options.put_some("nocopy", mount.no_copy),
        _ => {
            options.put_some("size", size(mount.tmpfs_bytes));
            options.put_some("mode", Some(mount.tmpfs_mode).filter(|mode| *mode > 0).map(|mode| format!("{mode:o}")));
        }
    }
    printed.put_some(&mount.kind, options);
    printed.into()
}

fn logging(engine: &EngineSpec) -> Value {
    let mut printed = Object::default();
    printed.put_some("driver", engine.log_driver.as_str());
    printed.put_some("options", engine.log_options.clone());
    printed.into()
}

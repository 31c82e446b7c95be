//! Mounts, in the engine's two ways of saying them.

use std::collections::HashMap;

use bollard::models::{
    Mount as EngineMount, MountBindOptions, MountBindOptionsPropagationEnum, MountImageOptions, MountTmpfsOptions,
    MountType, MountVolumeOptions,
};
use remuda_api::engine::Mount;

/// `Binds` (`source:target:options`) and `Mounts`.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Mounts {
    pub(super) binds: Vec<String>,
    pub(super) mounts: Vec<EngineMount>,
    /// Options by target, for tmpfs mounts with options that `Mounts` cannot express.
    pub(super) tmpfs: HashMap<String, String>,
}

/// Only `Binds` make a missing folder on the host (`create_mountpoint` is newer than 20.10), and cannot name a path
/// with a colon. They alone relabel files for SELinux. Only `Tmpfs` takes options such as `exec`.
/// Everything else goes by `Mounts`.
pub(super) fn mounts(all: &[Mount]) -> Mounts {
    let mut said = Mounts::default();
    for mount in all {
        let has_colon = mount.source.contains(':') || mount.target.contains(':');
        match mount.kind.as_str() {
            // Bound together with the secrets.
            remuda_api::link::docker_api::MOUNT_KIND => {}
            "bind" if !mount.must_exist && !has_colon => said.binds.push(bind(mount)),
            "bind" | "volume" if !mount.relabel.is_empty() => said.binds.push(bind(mount)),
            "tmpfs" if !mount.tmpfs_options.is_empty() => {
                said.tmpfs.insert(mount.target.clone(), tmpfs_options(mount));
            }
            _ => said.mounts.push(long(mount)),
        }
    }
    said
}

fn bind(mount: &Mount) -> String {
    let access = if mount.read_only { "ro" } else { "rw" };
    let kind_option = match mount.kind.as_str() {
        "bind" => mount.propagation.as_str(),
        _ if mount.no_copy => "nocopy",
        _ => "",
    };
    let options: Vec<&str> =
        [access, kind_option, &mount.relabel].into_iter().filter(|word| !word.is_empty()).collect();
    format!("{}:{}:{}", mount.source, mount.target, options.join(","))
}

fn tmpfs_options(mount: &Mount) -> String {
    let mut options = vec![if mount.read_only { "ro" } else { "rw" }.to_owned()];
    options.extend((mount.tmpfs_bytes > 0).then(|| format!("size={}", mount.tmpfs_bytes)));
    options.extend((mount.tmpfs_mode > 0).then(|| format!("mode={:o}", mount.tmpfs_mode)));
    options.extend(mount.tmpfs_options.iter().cloned());
    options.join(",")
}

fn long(mount: &Mount) -> EngineMount {
    let typ = match mount.kind.as_str() {
        "bind" => MountType::BIND,
        "tmpfs" => MountType::TMPFS,
        "image" => MountType::IMAGE,
        _ => MountType::VOLUME,
    };
    EngineMount {
        target: Some(mount.target.clone()),
        source: Some(mount.source.clone()).filter(|source| !source.is_empty()),
        typ: Some(typ),
        read_only: Some(mount.read_only),
        bind_options: propagation(&mount.propagation)
            .map(|word| MountBindOptions { propagation: Some(word), ..MountBindOptions::default() }),
        volume_options: mount
            .no_copy
            .then(|| MountVolumeOptions { no_copy: Some(true), ..MountVolumeOptions::default() }),
        tmpfs_options: (typ == MountType::TMPFS).then(|| MountTmpfsOptions {
            size_bytes: Some(mount.tmpfs_bytes).filter(|bytes| *bytes > 0).map(|bytes| bytes as i64),
            mode: Some(mount.tmpfs_mode).filter(|mode| *mode > 0).map(i64::from),
            ..MountTmpfsOptions::default()
        }),
        image_options: (!mount.subpath.is_empty()).then(|| MountImageOptions { subpath: Some(mount.subpath.clone()) }),
        ..EngineMount::default()
    }
}

fn propagation(word: &str) -> Option<MountBindOptionsPropagationEnum> {
    word.parse().ok().filter(|word| *word != MountBindOptionsPropagationEnum::EMPTY)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(kind: &str, source: &str) -> Mount {
        Mount { kind: kind.into(), source: source.into(), target: "/data".into(), ..Mount::default() }
    }

    #[test]
    fn a_folder_of_the_host_is_made_if_it_is_missing_unless_it_must_exist() {
        let short = Mount { read_only: true, propagation: "rslave".into(), ..mount("bind", "/srv/a") };
        let must_exist = Mount { must_exist: true, propagation: "shared".into(), ..mount("bind", "/srv/b") };
        let said = mounts(&[short, must_exist]);
        assert_eq!(said.binds, ["/srv/a:/data:ro,rslave"]);
        let [long] = said.mounts.as_slice() else { panic!("{said:?}") };
        assert_eq!((long.typ, long.source.as_deref()), (Some(MountType::BIND), Some("/srv/b")));
        let options = long.bind_options.as_ref().and_then(|options| options.propagation);
        assert_eq!(options, Some(MountBindOptionsPropagationEnum::SHARED));
    }

    #[test]
    fn a_tmpfs_with_mount_options_keeps_its_size_and_mode() {
        let tmpfs_options = vec!["exec".into(), "uid=1000".into()];
        let converted = mounts(&[Mount { tmpfs_bytes: 4096, tmpfs_mode: 0o1750, tmpfs_options, ..mount("tmpfs", "") }]);
        assert_eq!(converted.tmpfs, HashMap::from([("/data".into(), "rw,size=4096,mode=1750,exec,uid=1000".into())]));
        assert!(converted.mounts.is_empty());
    }

    #[test]
    fn relabelled_mounts_keep_their_other_options() {
        let shared = Mount { relabel: "z".into(), must_exist: true, read_only: true, ..mount("bind", "/srv/a") };
        let private = Mount { relabel: "Z".into(), no_copy: true, ..mount("volume", "shop_db") };
        let converted = mounts(&[shared, private]);
        assert_eq!(converted.binds, ["/srv/a:/data:ro,z", "shop_db:/data:rw,nocopy,Z"]);
        assert!(converted.mounts.is_empty());
    }

    #[test]
    fn an_image_mount_has_its_reference_and_subpath() {
        let image = Mount { read_only: true, subpath: "usr/share".into(), ..mount("image", "localhost/assets:2") };
        let expected = serde_json::json!([{
            "Type": "image", "Source": "localhost/assets:2", "Target": "/data", "ReadOnly": true,
            "ImageOptions": {"Subpath": "usr/share"},
        }]);
        assert_eq!(serde_json::json!(mounts(&[image]).mounts), expected);
    }

    #[test]
    fn a_path_with_a_colon_goes_by_the_long_form() {
        assert!(mounts(&[mount("bind", "/srv/a:b")]).binds.is_empty());
    }

    #[test]
    fn volumes_are_named_or_of_the_containers_own_and_memory_has_its_size() {
        let named = Mount { no_copy: true, ..mount("volume", "shop_db") };
        let memory = Mount { tmpfs_bytes: 1 << 20, tmpfs_mode: 0o700, ..mount("tmpfs", "") };
        let said = mounts(&[named, mount("volume", ""), memory]).mounts;
        let [named, own, memory] = said.as_slice() else { panic!("{said:?}") };
        assert_eq!(named.source.as_deref(), Some("shop_db"));
        assert_eq!(named.volume_options.as_ref().and_then(|options| options.no_copy), Some(true));
        assert_eq!((own.source.as_deref(), own.typ), (None, Some(MountType::VOLUME)));
        let options = memory.tmpfs_options.as_ref().map(|options| (options.size_bytes, options.mode));
        assert_eq!(options, Some((Some(1 << 20), Some(0o700))));
    }
}

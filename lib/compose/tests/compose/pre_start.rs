//! `pre_start` hooks and image mounts.

use remuda_api::engine::PreStartHook;
use remuda_compose::Dialect;

use crate::common::{assert_prints_what_it_means, try_load_as, web_file};

#[test]
fn hooks_and_image_mounts_load_without_a_warning_and_print_back() {
    let text = web_file(
        "pre_start: [{command: 'migrate --all', environment: {A: 'x$$y'}}, \
         {image: busybox, user: '0', working_dir: /data, privileged: true, per_replica: true}]\n\
         volumes: [{type: image, source: 'assets:2', target: /www, image: {subpath: site}}]",
    );
    let loaded = try_load_as(&text, Dialect::Swarm).unwrap();
    assert!(loaded.notices.is_empty(), "{:?}", loaded.notices);
    let engine = &loaded.spec.services["web"].engine;
    let (command, environment) = (vec!["migrate".into(), "--all".into()], vec!["A=x$y".into()]);
    let (image, user, working_dir) = ("busybox".into(), "0".into(), "/data".into());
    let expected = [
        PreStartHook { command, environment, ..PreStartHook::default() },
        PreStartHook { image, user, working_dir, privileged: true, per_replica: true, ..PreStartHook::default() },
    ];
    assert_eq!(engine.pre_start, expected);
    let mount = &engine.mounts[0];
    assert_eq!((&*mount.kind, &*mount.source, &*mount.subpath, mount.read_only), ("image", "assets:2", "site", true));
    assert_prints_what_it_means(&loaded.spec);
}

#[test]
fn a_hook_or_an_image_mount_that_names_nothing_is_rejected() {
    for (keys, message) in [
        ("pre_start: [{user: root}]", "neither `command:` nor `image:`"),
        ("pre_start: [{comand: x}]", "`command`"),
        ("volumes: [{type: image, target: /www}]", "add the image to mount"),
    ] {
        let problems = format!("{:?}", try_load_as(&web_file(keys), Dialect::Swarm).err());
        assert!(problems.contains(message), "{keys}: {problems}");
    }
}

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
fn the_time_limits_of_a_job_and_a_hook_load_and_print_back() {
    let text = web_file(
        "deploy: {mode: replicated-job}\nx-remuda: {time_limit: 2h}\n\
         pre_start: [{command: migrate, x-remuda: {time_limit: 90s}}]",
    );
    let spec = try_load_as(&text, Dialect::Swarm).unwrap().spec;
    let web = &spec.services["web"];
    assert_eq!((web.time_limit_ms, web.engine.pre_start[0].time_limit_ms), (Some(7_200_000), Some(90_000)));
    assert_prints_what_it_means(&spec);
}

#[test]
fn a_hook_or_an_image_mount_that_names_nothing_is_rejected() {
    for (keys, message) in [
        ("pre_start: [{user: root}]", "neither `command:` nor `image:`"),
        ("pre_start: [{comand: x}]", "`command`"),
        ("pre_start: [{command: x, x-remuda: {time_limit: 0s}}]", "a duration"),
        ("pre_start: [{command: x, x-remuda: {time_limt: 1s}}]", "`time_limit`"),
        ("volumes: [{type: image, target: /www}]", "add the image to mount"),
    ] {
        let problems = format!("{:?}", try_load_as(&web_file(keys), Dialect::Swarm).err());
        assert!(problems.contains(message), "{keys}: {problems}");
    }
}

//! What keeps the data and the operations of fleets, stacks and callers apart.

use remuda_api::volume::operation::{VolumeExport, VolumeImport};

use super::*;
use crate::volumes::operations::{copies, plan, redact, reports};

/// Stack `t` mounts `s_data` beside its own volume `t_log`.
fn share(fleet: &mut Fleet, log: VolumeSpec) {
    let shared = VolumeSpec { name: Some(DATA.into()), external: true, ..VolumeSpec::default() };
    let mut spec = StackSpec { name: "t".into(), ..stack(shared) };
    spec.volumes.insert("log".into(), log);
    fleet.deploy(&spec);
}

fn backup_tags(fleet: &mut Fleet) -> Vec<String> {
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::Uploading);
    let Work::Backup { tags, .. } = fleet.tasks().remove(0).1.work else { panic!("no backup task") };
    fleet.run();
    tags
}

#[test]
fn a_snapshot_names_its_fleet_and_has_a_stack_only_if_no_other_owns_a_volume() {
    let (mut fleet, mut other) = (Fleet::new(), Fleet::new());
    Arc::make_mut(&mut other.state.fleet).hash_seed ^= 1;
    let own = backup_tags(&mut fleet);
    assert!(own[0].starts_with("fleet:") && own[0] != backup_tags(&mut other)[0] && own[2] == "stack:s", "{own:?}");
    share(&mut fleet, VolumeSpec::default());
    let mixed = backup_tags(&mut fleet);
    assert_eq!((&mixed[0], mixed[2].as_str()), (&own[0], "unowned"));
}

#[test]
fn a_snapshot_records_that_its_data_needs_host_access() {
    let mut fleet = Fleet::new();
    for is_privileged in [false, true] {
        let id = fleet.state.service("s", "db").unwrap().id;
        let spec = &mut Arc::make_mut(fleet.state.services.get_mut(&id).unwrap()).spec;
        (spec.runtime, spec.engine.privileged) = (Some(remuda_api::spec::RuntimeKind::Docker), is_privileged);
        assert_eq!(backup_tags(&mut fleet).iter().any(|tag| tag == "host-access"), is_privileged);
    }
}

#[test]
fn one_caller_cannot_fill_the_table_and_a_recovery_ignores_the_limit() {
    let mut fleet = Fleet::new();
    let mut import = |n: u32, by: &str| {
        let planned = request::plan_import(&fleet.state, &format!("v{n}"), &VolumeImport::default(), None)?;
        request::start(&mut fleet.state, planned, by, 0)
    };
    (0..32).for_each(|n| drop(import(n, "ann").unwrap()));
    assert_rejected(import(32, "ann"), "32 volume operations of ann");
    import(32, "bob").unwrap();
    lose(&mut fleet.state, 1);
    fleet.start(restore(&fleet.state, VolumeRestore { host: Some("h2".into()), ..Default::default() }));
}

#[test]
fn the_error_of_a_backup_has_neither_the_credentials_nor_the_location() {
    let mut fleet = Fleet::new();
    let id = fleet.start_backup();
    fleet.run_until(&id, OperationStep::Uploading);
    let task = fleet.tasks().remove(0).1.id;
    fleet.report(1).tasks.insert(task, TaskStatus::Failed("repository /backups: hunter2 is wrong".into()));
    let json = serde_json::to_string(&*fleet.report(1)).unwrap();
    *fleet.report(1) = reports::parse(&json, |report| redact::report(&fleet.state, &Reversed, 1, report)).unwrap();
    fleet.settle();
    fleet.assert_ended(&id, OperationState::Failed, "h1: target t: [hidden] is wrong");
}

#[test]
fn a_copy_that_two_hosts_list_is_not_exported() {
    let (mut fleet, export) = (Fleet::new(), VolumeExport { copy: Some("a-old".into()), ..Default::default() });
    fleet.add_copy(2, "a-old", vec![DATA.into()], true);
    assert_eq!(request::plan_export(&fleet.state, DATA, &export).unwrap().from, 2);
    fleet.add_copy(3, "a-old", vec![DATA.into()], true);
    assert_rejected(request::plan_export(&fleet.state, DATA, &export), "both h2 and h3");
}

#[test]
fn a_standby_update_includes_the_volume_of_another_stack_only_if_that_has_the_setting_too() {
    let (mut fleet, spec) = (Fleet::with(with_standby()), with_standby().standby.unwrap());
    fleet.run();
    share(&mut fleet, VolumeSpec::default());
    assert_rejected(plan::standby(&fleet.state, DATA, &spec), "another stack mounts volume s_data");
    share(&mut fleet, with_standby());
    assert_eq!(plan::standby(&fleet.state, DATA, &spec).unwrap().volumes.len(), 3);
}

#[test]
fn idle_imports_delay_other_archives_but_no_backup_and_no_move() {
    let mut fleet = Fleet::new();
    let on_h1 = VolumeImport { host: Some("h1".into()), directory: None };
    let imports =
        [0, 1, 2, 3, 4].map(|n| fleet.start(request::plan_import(&fleet.state, &format!("v{n}"), &on_h1, None)));
    assert_eq!(fleet.operation(&imports[4]).message, "waiting for other operations on h1");
    for start in [Fleet::start_backup, Fleet::start_move] {
        let id = start(&mut fleet);
        fleet.run();
        fleet.assert_ended(&id, OperationState::Succeeded, "");
    }
    assert_eq!(fleet.operation(&imports[0]).step, OperationStep::Receiving);
}

#[test]
fn each_volume_of_a_group_keeps_its_stack_on_the_new_host_and_in_the_old_copy() {
    let mut fleet = Fleet::new();
    share(&mut fleet, VolumeSpec::default());
    let id = fleet.start_move();
    fleet.run_until(&id, OperationStep::Switching);
    let Work::Install { stack, other_stacks, .. } = fleet.tasks().remove(0).1.work else { panic!("no install task") };
    assert_eq!((stack.as_str(), &other_stacks), ("s", &[("t_log".into(), "t".into())].into()));
    fleet.run();
    let old = &mut fleet.report(1).copies.as_mut().unwrap()[0];
    (old.stack, old.other_stacks) = (stack, other_stacks);
    assert_eq!([DATA, "t_log"].map(|name| copies::of(&fleet.state, name).remove(0).stack), ["s", "t"]);
}

//! Requests and settings that are rejected, each with its next step.

use remuda_api::placement::Constraint;
use remuda_api::resource::Availability;
use remuda_api::spec::ServiceMode;
use remuda_api::volume::operation::{VolumeExport, VolumeFailover, VolumeImport};

use super::*;
use crate::reconcile::tests::GIB;
use crate::volumes::adopt;

fn with_options(options: &[(&str, &str)]) -> VolumeSpec {
    let driver_options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    VolumeSpec { driver_options, ..VolumeSpec::default() }
}

#[test]
fn a_move_needs_a_destination_that_can_take_the_data() {
    type Fault = fn(&mut Fleet);
    let faults: [(Fault, &str); 9] = [
        (|fleet| fleet.node(2).name = "other".into(), "there is no host `h2`"),
        (|fleet| fleet.set_state(2, HostState::Suspect), "host h2 is not ready"),
        (|fleet| lose(&mut fleet.state, 1), "which is down"),
        (|fleet| fleet.node(2).facts.features.clear(), "upgrade it"),
        (|fleet| fleet.report(1).has_rsync = false, "host h1 has no rsync"),
        (|fleet| fleet.node(2).availability = Availability::Drain, "remuda host activate h2"),
        (|fleet| fleet.add_volume(2, "s_log", "other"), "h2 has another volume named s_log"),
        (|fleet| fleet.volumes(1).clear(), "is no longer on h1"),
        (
            |fleet| {
                fleet.report(1).sizes_bytes.insert(DATA.into(), 2 * GIB);
                fleet.report(2).available_bytes = Some(GIB);
            },
            "of free space",
        ),
    ];
    for (fault, text) in faults {
        let mut fleet = Fleet::new();
        fault(&mut fleet);
        assert_rejected(request::plan_move(&fleet.state, DATA, &to("h2")), text);
    }
    let fleet = Fleet::new();
    assert_rejected(request::plan_move(&fleet.state, DATA, &to("h1")), "already on h1");
    assert_rejected(request::plan_move(&fleet.state, "none", &to("h2")), "there is no volume");
}

#[test]
fn a_move_needs_containers_that_can_follow() {
    type Edit = fn(&mut ServiceSpec);
    let edits: [(Edit, &str); 4] = [
        (|db| db.resources.reserve_memory_bytes = 2 * GIB, "cannot run on h2"),
        (
            |db| db.constraints.push(Constraint { key: "node.hostname".into(), equal: true, value: "h1".into() }),
            "cannot run on h2",
        ),
        (|db| db.engine.mounts[1].source.clear(), "an anonymous volume at /log"),
        (
            |db| (db.engine.mounts[1].kind, db.engine.mounts[1].source) = ("bind".into(), "/log".into()),
            "a writable bind mount at /log",
        ),
    ];
    for (edit, text) in edits {
        let (mut fleet, mut spec) = (Fleet::empty(), stack(VolumeSpec::default()));
        edit(spec.services.get_mut("db").unwrap());
        fleet.deploy(&spec);
        fleet.node(2).facts.memory_bytes = GIB;
        assert_rejected(request::plan_move(&fleet.state, DATA, &to("h2")), text);
        let accepted = request::plan_move(&fleet.state, DATA, &VolumeMove { leave_other_data: true, ..to("h2") });
        assert_eq!(accepted.is_ok(), text.ends_with("/log"));
    }
}

#[test]
fn a_host_path_can_be_read_but_not_moved_and_a_tmpfs_follows_without_data() {
    let fleet = Fleet::with(with_options(&[("o", "bind"), ("device", "/srv")]));
    assert_rejected(request::plan_move(&fleet.state, "s_log", &to("h2")), "host path");
    assert_rejected(request::plan_import(&fleet.state, DATA, &VolumeImport::default(), None), "host path");
    let backup = request::plan_backup(&fleet.state, "s_log", &VolumeBackup::default()).unwrap();
    assert!(request::scope(&fleet.state, &backup).has_host_path);

    let mut fleet = Fleet::with(with_options(&[("type", "tmpfs")]));
    assert_rejected(request::plan_export(&fleet.state, DATA, &VolumeExport::default()), "tmpfs");
    fleet.start(request::plan_move(&fleet.state, "s_log", &to("h2")));
    fleet.run();
    assert_eq!(fleet.running(), [2]);
}

#[test]
fn a_volume_has_one_requested_operation_at_a_time() {
    let mut fleet = Fleet::new();
    let id = fleet.start_move();
    let backup = request::plan_backup(&fleet.state, "s_log", &VolumeBackup::default()).unwrap();
    assert_rejected(request::start(&mut fleet.state, backup, "bob", 0), &format!("remuda volume cancel {id}"));
    assert_rejected(request::release(&mut fleet.state, DATA, 0), "is in progress");
    lose(&mut fleet.state, 1);
    assert!(matches!(adopt::abandon(&mut fleet.state, DATA, 0), Err(adopt::Rejected::Conflict(_))));
}

#[test]
fn a_restore_must_not_split_a_group() {
    let mut fleet = Fleet::new();
    let elsewhere = VolumeRestore { host: Some("h2".into()), ..VolumeRestore::default() };
    assert_rejected(restore(&fleet.state, VolumeRestore { only: true, ..elsewhere.clone() }), "would stay on h1");
    let named = |name: &str| VolumeRestore { name: Some(name.into()), ..elsewhere.clone() };
    assert_rejected(restore(&fleet.state, named(remuda_api::volume::STORE_VOLUME)), "reserved");
    assert_eq!(restore(&fleet.state, named("copy")).unwrap().names(), ["copy"]);
    fleet.report(2).has_restic = false;
    assert_rejected(restore(&fleet.state, elsewhere), "host h2 has no restic");
}

#[test]
fn a_failover_needs_a_lost_host_and_the_copy_that_the_user_has_seen() {
    let failover = |fleet: &Fleet, copy| {
        request::plan_failover(&fleet.state, DATA, &VolumeFailover { copy, ..Default::default() })
    };
    let mut fleet = Fleet::with(with_standby());
    assert_rejected(failover(&fleet, None), "has no standby copy");
    fleet.run();
    assert_rejected(failover(&fleet, None), "use `remuda volume move");
    fleet.set_state(1, HostState::Suspect);
    assert_rejected(failover(&fleet, None), "try again");
    lose(&mut fleet.state, 1);
    assert_rejected(failover(&fleet, Some("earlier".into())), "another standby copy");
    fleet.report(2).copies = Some(Vec::new());
    assert_rejected(failover(&fleet, None), "no longer has the standby copy");
}

#[test]
fn targets_are_validated_and_stay_while_they_are_used() {
    let mut fleet = Fleet::with(scheduled());
    assert_rejected(targets::add(&mut fleet.state, &target(), &Reversed, 0), "--replace");
    assert_rejected(targets::remove(&mut fleet.state, "t", 0), "volume data of stack s");
    for location in ["relative", "rclone:x", "s3:https://key:secret@host/bucket"] {
        let mut request = target();
        request.repository.location = location.into();
        assert_eq!(targets::check(&request)[0].field, "repository.location");
    }
    let same = TargetAdd { server_password: Some("hunter2".into()), ..target() };
    assert_eq!(targets::check(&same)[0].field, "server_password");
    targets::add(&mut fleet.state, &TargetAdd { name: "u".into(), ..target() }, &Reversed, 0).unwrap();
    assert_eq!(targets::resolve(&fleet.state, DATA, None).unwrap().name, "t");
    assert_rejected(targets::resolve(&fleet.state, "s_log", None), "several backup targets");
}

#[test]
fn settings_are_validated_at_deployment() {
    fn data(spec: &mut StackSpec) -> &mut VolumeSpec {
        spec.volumes.get_mut("data").unwrap()
    }
    type Edit = fn(&mut StackSpec);
    let edits: [(Edit, &str); 7] = [
        (|spec| data(spec).backup.as_mut().unwrap().target = "none".into(), ".backup.target"),
        (|spec| data(spec).backup.as_mut().unwrap().schedule = Some("daily".into()), ".backup.schedule"),
        (|spec| data(spec).backup.as_mut().unwrap().time_zone = "Berlin".into(), ".backup.time_zone"),
        (|spec| data(spec).standby = Some(StandbySpec { every_ms: 1, host: None }), ".standby.every_ms"),
        (|spec| data(spec).driver = Some("nfs".into()), ""),
        (|spec| spec.services.get_mut("db").unwrap().mode = ServiceMode::Global, ""),
        (
            |spec| {
                data(spec).snapshot = Some(SnapshotSpec { before: vec!["dump".into()], ..Default::default() });
                spec.services.insert("web".into(), mounting(&["data"]));
            },
            ".snapshot.service",
        ),
    ];
    for (edit, field) in edits {
        let mut spec = stack(scheduled());
        edit(&mut spec);
        let faults = accept::stack(&Fleet::empty().state, "s", &spec, false);
        assert_eq!(faults.iter().map(|fault| &fault.field).collect::<Vec<_>>(), [&format!("volumes.data{field}")]);
    }
    let other = StackSpec { name: "t".into(), ..stack(VolumeSpec { name: Some(DATA.into()), ..scheduled() }) };
    assert!(accept::stack(&Fleet::new().state, "t", &other, false)[0].message.contains("stack s manages"));
}

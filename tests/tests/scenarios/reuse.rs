//! The guarantees of a shared fleet.

use std::panic::{AssertUnwindSafe, catch_unwind};

use remuda_tests::shared::Shared;
use remuda_tests::stack::Fleet;

#[test]
fn a_fleet_is_reused_without_its_workloads_and_replaced_after_a_panic() {
    let fleet = Shared::of("reuse", |name| Fleet::up(name, 1)).unwrap();
    fleet.deploy("app", "services: {web: {command: [sleep, '86400']}}").unwrap();
    let file = fleet.file("word", "secret").unwrap();
    fleet.remuda(&["secret", "create", "word", file.to_str().unwrap()]).unwrap();
    drop(fleet);

    let idle = || Shared::<Fleet>::of("reuse", |_| anyhow::bail!("no fleet is idle"));
    let fleet = idle().unwrap();
    for listing in [&["stacks"][..], &["ps"], &["secret", "ls"]] {
        assert!(fleet.list(listing).unwrap().is_empty(), "{listing:?}");
    }
    assert!(!file.exists());

    let name = fleet.lab.name.clone();
    let failing_test = AssertUnwindSafe(move || {
        let _fleet = fleet;
        panic!("this failure is intended");
    });
    assert!(catch_unwind(failing_test).is_err());
    assert_eq!(remuda_lab::residue(&name), Vec::<String>::new());
    assert!(idle().is_err());
}

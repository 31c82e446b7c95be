use super::*;
use remuda_agent_model::desired::fixtures::two_hosts;

#[test]
fn an_older_full_assignment_is_refused_and_one_of_the_same_age_is_taken() {
    let held = Held::whole(Assignment { generation: 7, ..two_hosts() }, &[], true).expect("valid");
    let of = |generation| full(Some(&held), Assignment { generation, ..two_hosts() });
    assert!(
        of(6).expect_err("older").starts_with("rejected generation 6, which is older than the current generation 7")
    );
    assert_eq!([of(7).expect("the same").generation, of(8).expect("newer").generation], [7, 8]);
    assert!(full(None, two_hosts()).is_ok());
}

#[test]
fn what_is_refused_twice_in_a_row_is_not_asked_for_several_times_a_second() {
    let waits = [0, 1, 9].map(|before| refused_wait(before, 7_000));
    assert_eq!(waits, [None, Some(Duration::from_secs(7)), Some(Duration::from_secs(7))]);
}

#[test]
fn a_delta_is_applied_where_it_starts_and_refused_elsewhere() {
    let held = Held::whole(two_hosts(), &[], true).expect("valid");
    let delta = |from| Delta { from, to: 9, removed_services: vec![5], ..Delta::default() };
    assert_eq!(chained(Some(&held), delta(7), &[]).expect("it chains").told.generation, 9);
    assert!(chained(Some(&held), delta(6), &[]).expect_err("it does not").contains("has generation 7"));
}

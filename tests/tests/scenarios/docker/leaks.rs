//! Plants a distinct marker in every kind of secret, uses each, and searches for them wherever the fleet writes or answers.

mod markers;
mod peers;
mod places;
mod secrets;

use anyhow::Result;
use remuda_tests::stack::Fleet;

use markers::Markers;

#[test]
fn no_secret_appears_in_a_log_a_file_a_command_line_or_a_response_for_any_role() -> Result<()> {
    let Some(fleet) = Fleet::with_docker("leaks", 2)? else { return Ok(()) };
    let (mut markers, processes) = (Markers::default(), places::Processes::watch());
    let peers = peers::Peers::start(&fleet, &mut markers)?;
    let callers = secrets::plant_and_use(&fleet, &peers, &mut markers)?;

    let mut places = vec![places::support_bundle(&fleet)?];
    for (role, key) in &callers {
        places.extend(places::responses(&fleet, role, key)?);
    }
    places.extend(places::files(&fleet)?);
    places.push(processes.finish(&["restic", "git", "remuda"])?);
    assert_eq!(markers.misplaced(&places), Vec::<String>::new());
    Ok(())
}

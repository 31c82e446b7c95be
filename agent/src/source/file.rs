//! The assignment from a YAML or JSON file, read again whenever the file changes.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use remuda_api::assignment::Assignment;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

use super::decode::{json, yaml};
use super::{Assignments, Held, list};
use crate::desired::desired;
use crate::freshness::Freshness;
use crate::problems::Problems;
use crate::told::Told;

/// A larger file is refused: 50 MB of assignment would be some 100,000 containers.
const FILE_MAX_BYTES: u64 = 50 << 20;

/// What the file source calls itself in problems.
const ABOUT: &str = "assignment file";

/// Follows `path` until the receiver is dropped. An error means it cannot be watched; a bad file is a problem that
/// is named, and the last good one stays.
pub fn follow(path: &Path, uplinks: &[String], problems: Problems, freshness: Freshness) -> io::Result<Assignments> {
    let (assignments, task) = prepare(path, uplinks, problems, freshness)?;
    tokio::spawn(task);
    Ok(assignments)
}

/// As [`follow`], but the caller must run the future that follows the file.
pub(crate) fn prepare(
    path: &Path,
    uplinks: &[String],
    problems: Problems,
    freshness: Freshness,
) -> io::Result<(Assignments, BoxFuture<'static, ()>)> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = path.file_name().ok_or_else(|| io::Error::other(format!("{} is not a file path", path.display())))?;
    let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
    // The folder, not the file: editors and `mv` put a new file in its place.
    inotify.add_watch(folder, AddWatchFlags::IN_CLOSE_WRITE | AddWatchFlags::IN_MOVED_TO)?;
    let watched = Watched(inotify);
    let (send, receive) = watch::channel(None);
    let mut file = File { path: path.to_owned(), uplinks: uplinks.to_vec(), problems, freshness, send };
    file.read();
    let name = name.to_owned();
    // SAFETY: the descriptor is owned by `watched`, always the same, and closed only when `watched` is dropped.
    let events = unsafe { AsyncFd::register(watched) }.map_err(|error| io::Error::other(error.to_string()))?;
    let task = async move {
        while changed(&events, &name, &file.send).await {
            file.read();
        }
    };
    Ok((receive, task.boxed()))
}

/// The file's assignment, or what is wrong with it: file, line and field.
pub fn parse(path: &Path, text: &str) -> Result<Assignment, String> {
    let is_json = path.extension().is_some_and(|extension| extension == "json");
    let parsed = if is_json { json(text) } else { yaml(text) };
    let mut assignment = parsed.map_err(|wrong| format!("{}{wrong}", path.display()))?;
    if assignment.environment.as_ref().is_some_and(|environment| !environment.floating.is_empty()) {
        return Err(format!("{}: `environment.floating` requires a server: use `external_ips`", path.display()));
    }
    assignment.sort();
    desired(&assignment, &[]).map_err(|problems| format!("{}:\n  {}", path.display(), list(&problems)))?;
    Ok(assignment)
}

struct File {
    path: PathBuf,
    uplinks: Vec<String>,
    problems: Problems,
    freshness: Freshness,
    send: watch::Sender<Option<Arc<Held>>>,
}

impl File {
    fn read(&mut self) {
        let began = Instant::now();
        match load(&self.path) {
            Ok(assignment) => {
                self.problems.clear(ABOUT);
                self.send.send_if_modified(|held| {
                    let is_new = replace(held, assignment, &self.uplinks);
                    held.iter().for_each(|held| self.freshness.told(held.told.generation, began));
                    is_new
                });
            }
            Err(problem) => self.problems.set(ABOUT, problem),
        }
    }
}

/// True if the content is new. Generations only grow here: a file whose author left the number alone gets the next.
fn replace(held: &mut Option<Arc<Held>>, mut assignment: Assignment, uplinks: &[String]) -> bool {
    let last = held.as_ref().map_or(0, |held| held.told.generation);
    if assignment.generation <= last {
        let numbered = Told::from(Assignment { generation: last, ..assignment.clone() });
        if held.as_ref().is_some_and(|held| held.told == numbered) {
            return false;
        }
        assignment.generation = last + 1;
    }
    let next = match held {
        Some(held) => held.next(assignment.into(), uplinks),
        None => Held::whole(assignment, uplinks, true),
    };
    // It was looked at when it was read, so nothing can be wrong with it.
    let Ok(next) = next else { return false };
    *held = Some(Arc::new(next));
    true
}

fn load(path: &Path) -> Result<Assignment, String> {
    let unreadable = |error: io::Error| format!("{}: {error}", path.display());
    let len = std::fs::metadata(path).map_err(unreadable)?.len();
    if len > FILE_MAX_BYTES {
        return Err(format!("{}: {len} bytes; the limit is {FILE_MAX_BYTES} bytes", path.display()));
    }
    parse(path, &std::fs::read_to_string(path).map_err(unreadable)?)
}

/// Waits for a change of the file. False when nobody listens any more.
async fn changed(events: &AsyncFd<Watched>, name: &OsStr, send: &watch::Sender<Option<Arc<Held>>>) -> bool {
    loop {
        let ready = tokio::select! {
            ready = events.readable() => ready,
            () = send.closed() => return false,
        };
        let Ok(mut ready) = ready else { return false };
        match ready.get_inner().0.read_events() {
            Ok(seen) if seen.iter().any(|event| event.name.as_deref() == Some(name)) => return true,
            Ok(_) => {}
            Err(nix::errno::Errno::EAGAIN) => ready.clear_ready(),
            Err(error) => {
                tracing::error!("stopped watching the assignment file: {error}");
                return false;
            }
        }
    }
}

/// nix gives the descriptor as `AsFd`, tokio wants `AsRawFd`.
struct Watched(Inotify);

impl std::os::fd::AsRawFd for Watched {
    fn as_raw_fd(&self) -> std::os::fd::RawFd {
        use std::os::fd::AsFd;
        self.0.as_fd().as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use remuda_api::assignment::Service;

    use super::super::decode::JSON_RECORDS_MAX;
    use super::*;
    use remuda_agent_model::desired::fixtures::two_hosts;

    fn refusal(text: &str) -> String {
        parse(Path::new("host.yaml"), text).expect_err("it should be refused")
    }

    #[test]
    fn yaml_and_json_lead_to_the_same_assignment() {
        let json = serde_json::to_string(&two_hosts()).expect("it can be written");
        assert_eq!(parse(Path::new("a.json"), &json), Ok(two_hosts()));
        let yaml = json.replacen("{\"generation\":7", "# by hand\n{\"generation\": 7", 1);
        assert_eq!(parse(Path::new("a.yaml"), &yaml), Ok(two_hosts()));
    }

    #[test]
    fn generated_yaml_may_quote_numbers_and_write_an_empty_list_as_null() {
        let parse = |text: &str| yaml(text).map_err(|wrong| wrong.to_string()).expect(text);
        assert_eq!(parse("generation: '7'\ncontainers:\nservices: null\n"), parse("generation: 7\n"));
    }

    #[test]
    fn a_wrong_type_is_refused_with_file_line_and_field() {
        let refusal = refusal("generation: 1\nnodes:\n  - id: one\n");
        assert!(refusal.starts_with("host.yaml:3:"), "{refusal}");
        assert!(refusal.contains("`nodes[0].id`"), "{refusal}");
    }

    #[test]
    fn an_unknown_field_is_refused_with_its_name() {
        let refusal = refusal("generation: 1\nconteiners: []\n");
        assert!(refusal.starts_with("host.yaml:2:") && refusal.contains("conteiners"), "{refusal}");
    }

    #[test]
    fn tabs_duplicate_keys_and_alias_bombs_are_refused() {
        refusal("generation:\n\t- 1\n");
        refusal("generation: 1\ngeneration: 2\n");
        let bomb: String =
            (1..12).map(|n| format!("  a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 10].join(","))).collect();
        refusal(&format!("nodes:\n  a0: &a0 [x]\n{bomb}"));
    }

    #[test]
    fn json_is_refused_with_file_line_and_field_as_yaml_is() {
        let refusal = |text: &str| parse(Path::new("host.json"), text).expect_err("it should be refused");
        let wrong_type = refusal("{\"generation\": 1,\n \"nodes\": [{\"id\": \"one\"}]}");
        assert_eq!(wrong_type, "host.json:2:23: `nodes[0].id` invalid type: string \"one\", expected u32");
        let unknown = refusal("{\"conteiners\": []}");
        assert!(unknown.starts_with("host.json:1:") && unknown.contains("conteiners"), "{unknown}");
        assert!(refusal("{\"generation\": 1, \"generation\": 2}").contains("duplicate field `generation`"));
        assert!(refusal("{\"generation\": 1}\n{}").starts_with("host.json:2:1: trailing characters"));
    }

    #[test]
    fn json_of_ten_thousand_services_is_taken() {
        let mut many = two_hosts();
        many.services.extend((0..10_000).map(|n| Service {
            id: 1000 + n,
            stack: "many".into(),
            name: format!("s{n}"),
            vip: Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 43, 64, 0)) + n).to_string(),
            endpoint_mode: "list".into(),
            ..Service::default()
        }));
        many.sort();
        let json = serde_json::to_string(&many).expect("it can be written");
        assert!(parse(Path::new("host.json"), &json) == Ok(many), "it is refused, or read as another");
    }

    #[test]
    fn json_of_more_records_than_any_fleet_has_is_refused_before_it_is_read() {
        let records = vec!["{}"; JSON_RECORDS_MAX].join(",");
        let refusal = parse(Path::new("host.json"), &format!("{{\"containers\": [{records}]}}"));
        assert_eq!(refusal, Err("host.json: 300001 records; the limit is 300000".to_owned()));
    }

    #[test]
    fn a_file_whose_number_was_left_alone_gets_the_next_and_one_that_did_not_change_none() {
        let mut held = None;
        assert!(replace(&mut held, two_hosts(), &[]));
        assert!(!replace(&mut held, two_hosts(), &[]), "nothing changed");
        let mut changed = two_hosts();
        changed.services.clear();
        assert!(replace(&mut held, changed, &[]));
        assert_eq!(held.expect("one is held").told.generation, 8);
    }

    #[tokio::test]
    async fn a_file_that_is_replaced_is_read_again_and_a_bad_one_changes_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("host.json");
        let write = |assignment: &Assignment| {
            std::fs::write(&path, serde_json::to_string(assignment).expect("it can be written")).expect("written");
        };
        write(&two_hosts());
        let problems = Problems::default();
        let mut assignments = follow(&path, &[], problems.clone(), Freshness::default()).expect("it can be watched");
        let held = |assignments: &mut Assignments| assignments.borrow_and_update().as_ref().map(|h| h.told.generation);
        assert_eq!(held(&mut assignments), Some(7));
        std::fs::write(&path, "nodes: 3\n").expect("written");
        let mut next = two_hosts();
        next.generation = 9;
        while problems.lines().is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(held(&mut assignments), Some(7));
        write(&next);
        assignments.changed().await.expect("the source lives");
        assert_eq!(held(&mut assignments), Some(9));
        assert_eq!(problems.lines(), Vec::<String>::new());
    }
}

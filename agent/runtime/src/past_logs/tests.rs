use super::*;
use crate::log::Stream;

fn container(service: &str, replica: u32, spec_revision: u64) -> Container {
    let (name, stack, service) = (format!("shop-{service}-{replica}"), "shop".into(), service.into());
    Container { name, stack, service, replica, spec_revision, endpoint_id: 7, ..Container::default() }
}

fn key(container: &Container) -> Key {
    Key(container.name.clone(), container.spec_revision, None)
}

fn line(bytes: &[u8]) -> LogChunk {
    LogChunk { stream: Stream::Stderr, time_ms: 5, bytes: bytes.to_vec() }
}

async fn save(logs: &PastLogs, container: &Container, lines: &[LogChunk]) {
    let (sender, log) = mpsc::channel(lines.len());
    lines.iter().for_each(|line| sender.try_send(line.clone()).expect("room"));
    drop(sender);
    logs.save(key(container), std::future::ready(Some(log))).await;
}

async fn run_and_remove(logs: &PastLogs, container: &Container, lines: &[LogChunk]) {
    logs.assign(std::slice::from_ref(container), &HashSet::new());
    save(logs, container, lines).await;
}

async fn saved(logs: &PastLogs, container: &Container, tail: u32) -> Vec<LogChunk> {
    let log = logs.read(&container.name, container.endpoint_id, container.spec_revision, tail).await;
    last_lines(log.expect("readable")).await.into()
}

#[tokio::test]
async fn the_last_five_logs_of_each_replica_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (logs, lines) = (PastLogs::open(dir.path()), [line(b"one\n"), line(b"\xff  two \n")]);
    run_and_remove(&logs, &container("web", 2, 1), &lines).await;
    for revision in 1..=7 {
        run_and_remove(&logs, &container("web", 1, revision), &lines).await;
    }
    let logs = PastLogs::open(dir.path());
    assert_eq!(saved(&logs, &container("web", 1, 2), 0).await, []);
    assert_eq!(saved(&logs, &container("web", 1, 3), 0).await, lines);
    assert_eq!(saved(&logs, &container("web", 2, 1), 1).await, lines[1..]);
    assert_eq!(std::fs::read_dir(dir.path().join(DIRECTORY)).expect("readable").count(), 6);
}

#[tokio::test]
async fn a_container_that_has_left_the_assignment_is_saved_but_is_not_current() {
    let dir = tempfile::tempdir().expect("a directory");
    let (logs, old, new) = (PastLogs::open(dir.path()), container("web", 1, 1), container("web", 1, 2));
    run_and_remove(&logs, &old, &[line(b"early\n")]).await;
    assert!(logs.read_assigned(&old.name, 0).await.is_some());
    logs.assign(std::slice::from_ref(&new), &HashSet::from([key(&old)]));
    save(&logs, &old, &[line(b"late\n")]).await;
    assert_eq!(saved(&logs, &old, 0).await, [line(b"late\n")]);
    assert_eq!(logs.lock().files.len(), 1);
    assert!(logs.read_assigned(&new.name, 0).await.is_none());
    logs.assign(std::slice::from_ref(&old), &HashSet::new());
    assert!(logs.read_assigned(&old.name, 0).await.is_none(), "a rollback starts a new container");
}

#[tokio::test]
async fn a_container_of_a_repeated_revision_adds_to_the_earlier_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let (logs, web) = (PastLogs::open(dir.path()), container("web", 1, 1));
    let lines = [line(b"before the update\n"), LogChunk { time_ms: 9, ..line(b"after the rollback\n") }];
    run_and_remove(&logs, &web, &lines[..1]).await;
    run_and_remove(&logs, &web, &lines[1..]).await;
    save(&logs, &web, &lines[1..]).await;
    assert_eq!(saved(&logs, &web, 0).await, lines);
}

#[tokio::test]
async fn logs_are_deleted_with_their_service() {
    let dir = tempfile::tempdir().expect("a directory");
    let (logs, web, db) = (PastLogs::open(dir.path()), container("web", 1, 1), container("db", 1, 1));
    let lines = [line(b"text\n")];
    run_and_remove(&logs, &db, &lines).await;
    run_and_remove(&logs, &web, &lines).await;
    logs.retain(|_, service| service == "db");
    save(&logs, &web, &lines).await;
    assert_eq!(saved(&logs, &web, 0).await, []);
    assert_eq!(saved(&logs, &db, 0).await, lines);
    logs.retain(|_, _| false);
    assert!(!dir.path().join(DIRECTORY).exists());
}

#[tokio::test]
async fn only_the_end_of_a_large_log_is_saved() {
    let dir = tempfile::tempdir().expect("a directory");
    let (logs, web) = (PastLogs::open(dir.path()), container("web", 1, 1));
    let large = |byte| line(&[vec![byte; LOG_BYTES_MAX / 2 - 1], vec![b'\n']].concat());
    let lines = [large(b'a'), large(b'b'), large(b'c')];
    run_and_remove(&logs, &web, &lines).await;
    assert!(logs.lock().files[&1].1 < LOG_BYTES_MAX as u64 + 1024);
    assert!(saved(&logs, &web, 0).await == lines[1..]);
}

#[test]
fn the_oldest_logs_of_a_host_exceed_its_limits() {
    let surplus = |count: u64, size_bytes: u64| {
        let file = |number: u64| (number, (Origin::of(&container("job", number as u32, 1)), size_bytes));
        Index { files: (1..=count).map(file).collect(), ..Index::default() }.surplus()
    };
    assert_eq!(surplus(FILES_MAX as u64 + 2, 1), HashSet::from([1, 2]));
    assert_eq!(surplus(5, TOTAL_BYTES_MAX / 4), HashSet::from([1]));
}

#[test]
fn a_file_without_a_header_is_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let damaged = dir.path().join(DIRECTORY).join("3");
    std::fs::create_dir_all(&damaged).expect("created");
    std::fs::write(damaged.join("log"), "{\"stack\":").expect("written");
    assert!(PastLogs::open(dir.path()).lock().files.is_empty());
    assert!(!damaged.exists());
}

//! An engine with the volume tasks of an agent, and the files that the tests copy.

use std::mem::ManuallyDrop;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use remuda_agent::runtime::Runtimes;
use remuda_agent::volumes::{Assigned, Input, Volumes};
use remuda_api::volume::report::{HostCopy, Outcome, TaskStatus, VolumeReport};
use remuda_api::volume::task::{Request, VolumeRef, VolumeTask, Work};
use remuda_tests::engine::{Engine, Options};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::host::{Host, LIMIT};

/// Every kind of file and attribute that has to survive.
pub const FIXTURE: &str = r#"
    mkdir -p dir/empty 'a b' && echo one >dir/file && ln dir/file link && ln -s /etc/passwd absolute
    echo odd >"$(printf '#odd\n\377')" && echo same >same && mkfifo fifo && mknod null c 1 3
    truncate -s 16M sparse && echo end >>sparse
    chown -h 1234:5678 . dir dir/file absolute && chmod 4750 dir/file && chmod 710 .
    setfattr -n user.root -v r . && setfattr -n user.a -v 1 same && setfattr -n trusted.b -v 2 dir
    setfacl -m u:33:r same && setfacl -d -m g:44:rx dir
    touch -h -d '2001-02-03 04:05:06.123456789' same absolute dir ."#;

const FINGERPRINT: &str = r#"
    find . -printf '%p %y %U:%G %m %T@ %l\n' | sort; find . ! -type d -printf '%p %s\n' | sort
    find . -type f -printf '%20i %p\0' | sort -z | uniq -zD -w 20 | cut -zc 22- | sort -z
    find . -type f -exec sha256sum {} + | sort; find . -type c -exec stat -c '%n %t:%T' {} +
    find . -type f -size +8M -printf '%p %k\n' | awk '{ print $1, $2 < 1024 }' | sort
    find . -print0 | sort -z | xargs -0 getfattr -h -d -m - -e hex"#;

pub struct Rig {
    tasks: JoinSet<()>,
    volumes: Volumes,
    assigned: watch::Sender<Assigned>,
    pub runtimes: Arc<Runtimes>,
    pub address: Ipv4Addr,
    pub host: Host,
    pub engine: Engine,
}

pub fn shell(directory: &Path, script: &str) -> Result<String> {
    let output = Command::new("sh").args(["-ec", script]).env("LC_ALL", "C").current_dir(directory).output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The contents and attributes of everything in a directory.
pub fn fingerprint(directory: impl AsRef<Path>) -> Result<String> {
    shell(directory.as_ref(), FINGERPRINT)
}

pub fn volume(name: &str, id: &str) -> VolumeRef {
    VolumeRef { name: name.into(), id: id.into() }
}

pub fn snapshot(copy: &str, volumes: &[VolumeRef], pause: &[&str], max_pause_ms: u64) -> Work {
    Work::Snapshot { copy: copy.into(), volumes: volumes.to_vec(), pause: crate::host::words(pause), max_pause_ms }
}

pub fn install(copy: &str, volume: VolumeRef, old: &str) -> Work {
    Work::Install {
        copy: copy.into(),
        volumes: vec![volume],
        stack: "shop".into(),
        other_stacks: [].into(),
        old: old.into(),
    }
}

#[track_caller]
pub fn assert_fails<T: std::fmt::Debug>(outcome: Result<T>, expected: &str) {
    let error = format!("{:#}", outcome.expect_err(expected));
    assert!(error.contains(expected), "{error:?} does not contain {expected:?}");
}

impl Rig {
    pub async fn start(options: Options) -> Result<Rig> {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let engine = Engine::start(options)?;
        let host = Host::of(&engine)?;
        let (runtimes, mut tasks) = (Arc::new(host.runtimes().await?), JoinSet::new());
        let address = Ipv4Addr::new(127, 84, 50, NEXT.fetch_add(1, Ordering::Relaxed));
        let assigned = watch::Sender::new(Assigned { tasks: Vec::new(), address: Some(address), is_stored: true });
        let volumes = Volumes::spawn(&mut tasks, runtimes.clone(), assigned.subscribe()).context("no engine")?;
        Ok(Rig { tasks, volumes, assigned, runtimes, address, host, engine })
    }

    /// Loses everything that is only in memory.
    pub async fn restart(&mut self) -> Result<()> {
        self.tasks.shutdown().await;
        self.volumes =
            Volumes::spawn(&mut self.tasks, self.runtimes.clone(), self.assigned.subscribe()).context("no engine")?;
        Ok(())
    }

    /// Runs one task until `find` has a result, and then stops without any clean-up, as a killed agent does.
    pub async fn crash<T: Send>(&mut self, work: &Work, find: impl Fn() -> Option<T> + Send) -> Result<T> {
        self.tasks.shutdown().await;
        let tasks = vec![VolumeTask::new("crash".into(), work)];
        let (assigned, runtimes) = (Assigned { tasks, ..self.assigned.borrow().clone() }, self.runtimes.clone());
        let agent = move || {
            let runtime = ManuallyDrop::new(tokio::runtime::Builder::new_current_thread().enable_all().build()?);
            let (mut tasks, assigned) = (ManuallyDrop::new(JoinSet::new()), watch::Sender::new(assigned));
            let found = async {
                Volumes::spawn(&mut tasks, runtimes, assigned.subscribe()).context("no engine")?;
                loop {
                    match find() {
                        Some(found) => return Ok(found),
                        None => tokio::time::sleep(Duration::from_millis(1)).await,
                    }
                }
            };
            runtime.block_on(async { tokio::time::timeout(LIMIT, found).await? })
        };
        std::thread::scope(|scope| scope.spawn(agent).join()).expect("the agent does not panic")
    }

    /// Creates a volume with the ID `1`, and runs a script in it.
    pub fn create(&self, name: &str, script: &str) -> Result<VolumeRef> {
        self.engine.docker(&["volume", "create", "--label", "io.remuda.volume-id=1", name])?;
        shell(&self.data(name), script)?;
        Ok(volume(name, "1"))
    }

    pub fn data(&self, volume: &str) -> PathBuf {
        self.engine.data().join("volumes").join(volume).join("_data")
    }

    pub fn copies(&self) -> Vec<HostCopy> {
        self.volumes.reports().borrow().clone().and_then(|report| report.copies).unwrap_or_default()
    }

    /// The directory of a volume in a reported copy.
    pub fn copy(&self, id: &str, volume: &str) -> Result<PathBuf> {
        let copy = self.copies().into_iter().find(|copy| copy.id == id).with_context(|| format!("no copy {id}"))?;
        Ok(Path::new(&copy.path).join(volume))
    }

    pub fn set_stored(&self, is_stored: bool) {
        self.assigned.send_modify(|assigned| assigned.is_stored = is_stored);
    }

    /// Assigns a task, and returns its ID.
    pub fn assign(&self, work: &Work) -> String {
        let id = format!("{:x}", rand::random::<u64>());
        self.assigned.send_modify(|assigned| assigned.tasks.push(VolumeTask::new(id.clone(), work)));
        id
    }

    pub fn cancel(&self, id: &str) {
        self.assigned.send_modify(|assigned| assigned.tasks.retain(|task| task.id != id));
    }

    pub async fn until<T>(&self, find: impl Fn(&VolumeReport) -> Option<T>) -> Result<T> {
        let mut reports = self.volumes.reports();
        loop {
            if let Some(found) = reports.borrow_and_update().as_ref().and_then(&find) {
                return Ok(found);
            }
            let changed = tokio::time::timeout(LIMIT, reports.changed()).await;
            changed.with_context(|| format!("the report is still {:?}", reports.borrow()))??;
        }
    }

    /// Waits until a task reports what it is waiting for.
    pub async fn waiting(&self, id: &str) -> Result<String> {
        self.until(|report| match report.tasks.get(id)? {
            TaskStatus::Running { waiting_for, .. } => waiting_for.clone(),
            ended => Some(format!("{ended:?}")),
        })
        .await
    }

    /// Waits for the end of a task, and removes it from the assignment.
    pub async fn finish(&self, id: &str) -> Result<Outcome> {
        let ended = self.until(|report| match report.tasks.get(id)? {
            TaskStatus::Running { .. } => None,
            TaskStatus::Done(outcome) => Some(Ok(outcome.clone())),
            TaskStatus::Failed(error) => Some(Err(anyhow!("{error}"))),
        });
        let outcome = ended.await?;
        self.cancel(id);
        outcome
    }

    pub async fn run(&self, work: Work) -> Result<Outcome> {
        self.finish(&self.assign(&work)).await
    }

    /// Runs a request with this input, and returns its output.
    pub async fn request(&self, request: Request, pieces: Vec<Input>) -> Result<Vec<u8>> {
        let ((to_request, input), (output, mut from_request)) = (mpsc::channel(pieces.len() + 1), mpsc::channel(1));
        pieces.into_iter().try_for_each(|piece| to_request.try_send(piece))?;
        drop(to_request);
        let collect = async {
            let mut all = Vec::new();
            while let Some(bytes) = from_request.recv().await {
                all.extend(bytes);
            }
            all
        };
        let (outcome, all) = tokio::join!(self.volumes.answer(request, input, output), collect);
        outcome.map(|()| all).map_err(anyhow::Error::msg)
    }

    pub async fn import(&self, copy: &str, volume: &str, archive: &[u8]) -> Result<()> {
        self.import_directory(copy, volume, None, archive).await
    }

    pub async fn import_directory(&self, copy: &str, volume: &str, path: Option<&str>, archive: &[u8]) -> Result<()> {
        let request = Request::Import { copy: copy.into(), volume: volume.into(), directory: path.map(String::from) };
        self.request(request, vec![Input::Bytes(archive.to_vec()), Input::End]).await.map(drop)
    }
}

//! Makes a point-in-time copy on this host: passes while the containers run, and a last one while they are frozen.

mod pause;
mod recovery;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use remuda_agent_runtime::docker::ContainerInfo;
use remuda_api::volume::task::{Source, VolumeRef};

use self::pause::Pause;
pub(crate) use self::recovery::recover;
use crate::job::Job;
use crate::pass::plan::{Contents, Method, Plan, Planner};
use crate::pass::rsync;
use crate::store::{Record, Store};
use crate::tree::Directory;
use crate::tree::mirror::{self, Mirror};
use crate::{source, space};

/// Each pass copies what changed during the one before, so more passes rarely shorten the pause.
const LIVE_PASSES_MAX: usize = 3;
/// After a pass this short, another one gains nothing.
const SHORT_PASS: Duration = Duration::from_secs(1);

/// A volume and its directory in the staging copy.
struct Pair {
    name: String,
    source: Directory,
    copy: Directory,
    has_reflinks: bool,
}

struct Staging<'a> {
    job: &'a Job,
    store: Store,
    id: &'a str,
    pairs: Vec<Pair>,
}

/// With reflinks this is cheap, and leaves only the changed files to be cloned during the pause.
pub(crate) async fn prepare(job: &Job, copy: &str, volumes: Vec<VolumeRef>) -> Result<()> {
    Staging::open(job, copy, volumes).await?.catch_up().await
}

/// Returns the length of the pause in milliseconds, if a container was frozen.
pub(crate) async fn take(
    job: &Job,
    copy: &str,
    volumes: Vec<VolumeRef>,
    paused: &[String],
    limit: Duration,
) -> Result<Option<u64>> {
    let staging = Staging::open(job, copy, volumes).await?;
    if !paused.is_empty() && !staging.is_prepared() {
        staging.catch_up().await?;
    }
    let planner = Planner::new(job, false).await?;
    let before = staging.containers(paused).await?;
    let running: Vec<&ContainerInfo> = before.iter().filter(|container| container.pid.is_some()).collect();
    let mut time_ms = remuda_sys::clock::now_ms();
    let (sizes_bytes, pause_ms) = if running.is_empty() {
        (staging.pass(&planner, false).await?, None)
    } else {
        recovery::record(job, &staging.store, copy, &running).await?;
        let last_pass = async {
            time_ms = remuda_sys::clock::now_ms();
            staging.pass(&planner, false).await
        };
        let (sizes_bytes, length) = Pause::prepare(job, &running, limit).await?.during(last_pass).await?;
        (sizes_bytes, Some(u64::try_from(length.as_millis())?))
    };
    source::ensure_none_started(&before, &staging.containers(paused).await?)?;
    job.host.edit_report(|report| report.sizes_bytes.extend(sizes_bytes.clone()));
    let opened = staging.pairs.first().map(|pair| &pair.copy);
    staging.store.complete(job, copy, opened, Record::at(time_ms, sizes_bytes)).await?;
    Ok(pause_ms)
}

impl<'a> Staging<'a> {
    async fn open(job: &'a Job, id: &'a str, volumes: Vec<VolumeRef>) -> Result<Staging<'a>> {
        recover(job).await?;
        let opened = source::open(job, &Source::Live(volumes)).await?;
        let store = Store::create(job).await?;
        let copies = store.begin(job, id, &opened.names()).await?;
        job.edit(|state| state.partial_copy = Some(id.to_owned()));
        let scratch = job.volumes_directory().await?;
        let pair = move |((name, source), copy): ((String, Directory), Directory)| Pair {
            has_reflinks: mirror::has_reflinks(&source, &scratch),
            name,
            source,
            copy,
        };
        let pairs = job.blocking(move |_| Ok(opened.volumes.into_iter().zip(copies).map(pair).collect())).await?;
        Ok(Staging { job, store, id, pairs })
    }

    fn is_prepared(&self) -> bool {
        let history = &self.job.host.history;
        let baseline =
            |pair: &Pair| history.baseline(history.last_pass(self.id, &pair.name)?, pair.source.identity().ok()?);
        self.pairs.iter().all(|pair| baseline(pair).is_some())
    }

    /// Copies while the containers run.
    async fn catch_up(&self) -> Result<()> {
        let mut previous = Duration::MAX;
        for _ in 0..LIVE_PASSES_MAX {
            let began = Instant::now();
            self.pass(&Planner::new(self.job, false).await?, true).await?;
            // Unwritten data would slow down the writes of the last pass.
            if let Some(copy) = self.pairs.iter().find(|pair| !pair.has_reflinks).map(|pair| pair.copy.clone()) {
                self.job.blocking(move |_| copy.flush()).await?;
            }
            let length = began.elapsed();
            if length < SHORT_PASS || length > previous / 2 {
                break;
            }
            previous = length;
        }
        Ok(())
    }

    /// Copies all volumes at the same time, and returns their sizes.
    async fn pass(&self, planner: &Planner, is_live: bool) -> Result<BTreeMap<String, u64>> {
        self.job.set_progress(0, 0);
        // All clones end before rsync starts. It can write data, so it needs a true figure for the free space.
        let clones = self.pairs.iter().map(|pair| async move {
            if !pair.has_reflinks {
                return Ok(None);
            }
            let plan = space::guard_reflinks(&pair.copy, self.plan(pair, planner)).await;
            plan.map(Some).with_context(|| format!("copy volume {}", pair.name))
        });
        let plans = try_join_all(clones.collect::<Vec<_>>()).await?;
        let passes = self.pairs.iter().zip(plans).map(|(pair, plan)| async move {
            let copy = async {
                let plan = match plan {
                    Some(plan) => plan,
                    None => self.plan(pair, planner).await?,
                };
                self.copy(pair, plan, is_live).await
            };
            let copied = space::guard(&pair.copy, copy).await;
            anyhow::Ok((pair.name.clone(), copied.with_context(|| format!("copy volume {}", pair.name))?))
        });
        Ok(try_join_all(passes.collect::<Vec<_>>()).await?.into_iter().collect())
    }

    /// With reflinks, this also clones the changed files.
    async fn plan(&self, pair: &Pair, planner: &Planner) -> Result<Plan> {
        let contents = Contents::of(&pair.copy, &self.job.host.history, self.id, &pair.name)?;
        let reflinks = pair.has_reflinks.then(|| Mirror::new(pair.copy.clone()));
        planner.plan(self.job, &pair.source, contents, reflinks).await
    }

    async fn copy(&self, pair: &Pair, plan: Plan, is_live: bool) -> Result<u64> {
        let (job, history) = (self.job, &self.job.host.history);
        job.edit(|state| state.total_bytes += plan.summary.transfer_bytes);
        if plan.summary.method == Method::Everything && !pair.has_reflinks {
            space::require(&pair.copy, plan.summary.transfer_bytes)?;
        }
        let options: &[&str] = match (pair.has_reflinks, is_live) {
            // A file that has changed since it was cloned is cloned again by the next pass.
            (true, true) => &["--sparse", "--ignore-existing"],
            (true, false) => &["--sparse"],
            (false, _) => &[],
        };
        for (step, list) in plan.steps {
            let exit = rsync::local(step, list, &pair.source, &pair.copy, options).run(job).await?;
            rsync::check(&exit, is_live)?;
            if rsync::may_have_skipped(&exit, step) {
                history.remove_baseline(plan.summary.id);
            }
        }
        history.set_last_pass(self.id, &pair.name, plan.summary.id);
        job.edit(|state| state.done_bytes += plan.summary.transfer_bytes);
        Ok(plan.summary.size_bytes)
    }

    /// The containers in `paused` and the stopped writers. It fails if another container is writing to a volume.
    async fn containers(&self, paused: &[String]) -> Result<Vec<ContainerInfo>> {
        let mut all: Vec<ContainerInfo> = Vec::new();
        for Pair { name, .. } in &self.pairs {
            for user in source::users(self.job, name).await? {
                if !user.writes.contains(name) || all.iter().any(|known| known.name == user.name) {
                    continue;
                }
                if user.pid.is_some() && !(user.is_own && paused.contains(&user.name)) {
                    bail!(
                        "the running container {} can write to volume {name}, and is not paused for the copy",
                        user.name
                    );
                }
                all.push(user);
            }
        }
        for name in paused {
            if all.iter().all(|known| known.name != *name) {
                all.extend(self.job.host.storage.container(name).await?.filter(|found| found.is_own));
            }
        }
        Ok(all)
    }
}

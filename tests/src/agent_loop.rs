//! One agent's loop with its kernel part and its names, in a namespace of its own, told by the test itself: what is
//! between an assignment and the maps, without a server and without containers.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use remuda_abi::frontend::{Frontend, FrontendKey};
use remuda_abi::names::{PIN_MAPS, PIN_ROOT, map};
use remuda_agent::freshness::Freshness;
use remuda_agent::health::rota::Verdicts;
use remuda_agent::kernel::{Kernel, KernelOptions};
use remuda_agent::names::Names;
use remuda_agent::problems::Problems;
use remuda_agent::reconcile::{Parts, Reconciler, Shown};
use remuda_agent::runtime::Runtimes;
use remuda_agent::source::Held;
use remuda_api::assignment::{Assignment, Delta};
use remuda_lab::netns;
use tokio::sync::{Mutex, mpsc, watch};

/// The host's only uplink; the far end is in no namespace anybody uses.
pub const UPLINK: &str = "up0";
/// Its underlay address.
pub const UNDERLAY: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// What assignments of [`remuda_lab::assignment::bare`] call the first host.
const TOLD_NODE_ID: u16 = 1;
/// A loop that needs longer for what it was told is stuck.
const LIMIT: Duration = Duration::from_secs(60);

/// Runs until dropped; then nothing of it is left.
pub struct AgentLoop {
    netns: String,
    node_id: u16,
    data_dir: PathBuf,
    send: Option<watch::Sender<Option<Arc<Held>>>>,
    shown: watch::Receiver<Arc<Shown>>,
    problems: Problems,
    kernel: Arc<Mutex<Option<Kernel>>>,
    thread: Option<std::thread::JoinHandle<Result<()>>>,
}

impl AgentLoop {
    /// `node_id` names the pins alone: no other test that runs beside may use it.
    pub fn start(name: &str, node_id: u16) -> Result<AgentLoop> {
        let netns = format!("{name}{}", std::process::id());
        netns::add(&netns)?;
        netns::ip(&["-n", &netns, "link", "add", UPLINK, "type", "veth", "peer", "name", "far0"])?;
        for device in [UPLINK, "far0"] {
            netns::ip(&["-n", &netns, "link", "set", device, "up"])?;
        }
        netns::ip(&["-n", &netns, "addr", "add", &format!("{UNDERLAY}/24"), "dev", UPLINK])?;
        let data_dir = std::env::temp_dir().join(&netns);
        std::fs::create_dir_all(&data_dir)?;
        let (send, assignments) = watch::channel(None);
        let (ready, started) = std::sync::mpsc::channel();
        let problems = Problems::default();
        let thread = {
            let (netns, data_dir, problems) = (netns.clone(), data_dir.clone(), problems.clone());
            std::thread::spawn(move || {
                netns::inside(&netns, || {
                    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
                    runtime.block_on(async {
                        let parts = parts(node_id, data_dir, problems).await?;
                        // Nobody asks for anything; when the sender goes, the loop ends.
                        let (requests, asked) = mpsc::channel(1);
                        let (mut watched, kernel) = (assignments.clone(), parts.kernel.clone());
                        let (reconciler, shown) = Reconciler::new(parts, TOLD_NODE_ID, assignments, asked);
                        let _ = ready.send((shown, kernel));
                        let ended = tokio::spawn(reconciler.run());
                        while watched.changed().await.is_ok() {}
                        drop(requests);
                        ended.await.map(drop).context("the loop panicked")
                    })
                })?
            })
        };
        let Ok((shown, kernel)) = started.recv() else {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            anyhow::bail!("the loop ended at once");
        };
        Ok(AgentLoop { netns, node_id, data_dir, send: Some(send), shown, problems, kernel, thread: Some(thread) })
    }

    pub fn netns(&self) -> &str {
        &self.netns
    }

    /// Keeps the loop from its next step, as a long one would, until this is dropped.
    pub fn hold_up(&self) -> impl Drop {
        self.kernel.blocking_lock()
    }

    /// Tells it a whole assignment, as if it had just come.
    pub fn tell(&self, assignment: Assignment) -> Result<()> {
        let held = Held::whole(assignment, &[UPLINK.to_owned()], true).map_err(anyhow::Error::msg)?;
        self.send(held)
    }

    /// Tells it a change of what it was told.
    pub fn change(&self, delta: Delta) -> Result<()> {
        let held = self.send.as_ref().and_then(|send| send.borrow().clone()).context("it was told nothing yet")?;
        let next = held.after(delta, &[UPLINK.to_owned()]).map_err(anyhow::Error::msg)?;
        self.send(next)
    }

    fn send(&self, held: Held) -> Result<()> {
        self.send.as_ref().context("the loop is over")?.send_replace(Some(Arc::new(held)));
        Ok(())
    }

    /// Waits until every step of this generation is done, names included.
    pub fn reached(&mut self, generation: u64) -> Result<()> {
        let begin = Instant::now();
        while self.shown.borrow_and_update().generation != generation {
            let shown = self.shown.borrow().clone();
            let (reached, problems) = (shown.generation, self.problems.lines());
            ensure!(
                begin.elapsed() < LIMIT,
                "it is at {reached}, not at {generation}: {problems:?}, to do {:?}",
                shown.plan
            );
            std::thread::sleep(Duration::from_micros(200));
        }
        Ok(())
    }

    /// The map of frontends, as the programs see it.
    pub fn frontends(&self) -> Result<Frontends> {
        let pin = PathBuf::from(PIN_ROOT).join(self.node_id.to_string()).join(PIN_MAPS).join(map::FRONTENDS4);
        let data = aya::maps::MapData::from_pin(&pin).with_context(|| format!("opening {}", pin.display()))?;
        Ok(Frontends(aya::maps::HashMap::try_from(aya::maps::Map::HashMap(data))?))
    }
}

/// Read by the test itself.
pub struct Frontends(aya::maps::HashMap<aya::maps::MapData, Key, Value>);

type Key = [u32; size_of::<FrontendKey>() / 4];
type Value = [u32; size_of::<Frontend>() / 4];

impl Frontends {
    /// How many backends the list of a VIP has; none if nothing is there.
    pub fn list_count(&self, vni: u32, vip: Ipv4Addr) -> Option<u32> {
        /// Where [`Frontend::list_count`] is.
        const LIST_COUNT: usize = std::mem::offset_of!(Frontend, list_count) / 4;
        let key = [vni, u32::from_ne_bytes(vip.octets()), 0];
        self.0.get(&key, 0).ok().map(|value| value[LIST_COUNT])
    }

    pub fn len(&self) -> usize {
        self.0.keys().flatten().count()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Watches a VIP until its list has so many, looking again after each `pause`.
    pub fn await_list(
        &self,
        (vni, vip): (u32, Ipv4Addr),
        count: Option<u32>,
        pause: Duration,
        begin: Instant,
    ) -> Result<Duration> {
        while self.list_count(vni, vip) != count {
            if !pause.is_zero() {
                std::thread::sleep(pause);
            }
            ensure!(begin.elapsed() < LIMIT, "{vip} has {:?} backends, not {count:?}", self.list_count(vni, vip));
        }
        Ok(begin.elapsed())
    }
}

async fn parts(node_id: u16, data_dir: PathBuf, problems: Problems) -> Result<Parts> {
    let uplinks = vec![UPLINK.to_owned()];
    let kernel = KernelOptions {
        flows: Some(4096),
        flow_rates: remuda_agent::FlowRates::default(),
        node_id,
        uplinks: uplinks.clone(),
        ring_arena_bytes: Some(64 << 20),
        data_dir: data_dir.clone(),
        xdp: remuda_agent::Xdp::Off,
        xdp_local_only: false,
    };
    let (_, health) = watch::channel(Verdicts::default());
    Ok(Parts {
        kernel: Arc::new(Mutex::new(Some(Kernel::open(kernel).await.context("open the kernel part")?))),
        runtimes: Arc::new(Runtimes::open(&data_dir, None).await?),
        names: Arc::new(Mutex::new(Names::new(vec![IpAddr::V4(UNDERLAY)], node_id))),
        problems,
        freshness: Freshness::default(),
        uplinks,
        health,
        permits: None,
    })
}

impl Drop for AgentLoop {
    fn drop(&mut self) {
        self.send = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        let _ = std::fs::remove_dir_all(PathBuf::from(PIN_ROOT).join(self.node_id.to_string()));
        let _ = netns::delete(&self.netns);
        let _ = std::fs::remove_dir_all(&self.data_dir);
    }
}

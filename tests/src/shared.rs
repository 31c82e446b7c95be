//! Fleets that the tests of one process use in turn, because starting one costs more than many tests do.
//!
//! `cargo xtask test` runs the tests below a module named `shared_fleet` in one process. Such a test gets a fleet without
//! workloads, but with the events, counters, flows and images of earlier tests. If it changes anything else, it must undo
//! that or call [`Shared::into_inner`].

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::{any::Any, fs};

use anyhow::{Result, ensure};
use remuda_lab::{Lab, residue};

use crate::fleet::Assigned;
use crate::stack::{Fleet, text};

/// The fleets that no test is using.
static IDLE: Mutex<Vec<(String, Box<dyn Reusable>)>> = Mutex::new(Vec::new());

/// A fleet that can be prepared for another test.
pub trait Reusable: Any + Send {
    fn lab(&self) -> &Lab;
    /// Removes all workloads, and waits until they are gone.
    fn reset(&mut self) -> Result<()>;
}

impl Reusable for Fleet {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn reset(&mut self) -> Result<()> {
        let kinds: [(&[&str], &[&str]); 3] =
            [(&["stacks"], &["down"]), (&["volume", "ls"], &["volume", "rm"]), (&["secret", "ls"], &["secret", "rm"])];
        for (list, remove) in kinds {
            for object in self.list(list)? {
                self.remuda(&[remove, &[text(&object, "name")]].concat())?;
            }
        }
        self.wait("no container is left", |all| all.is_empty().then_some(()))
    }
}

impl Reusable for Assigned {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn reset(&mut self) -> Result<()> {
        self.clear()
    }
}

/// One test's exclusive use of a fleet. On drop, the fleet is reset for the next test, or ended if this one has panicked.
pub struct Shared<F: Reusable = Fleet> {
    pool: String,
    /// `None` only while this value is consumed.
    fleet: Option<Box<F>>,
    /// The entries of the lab's directory before the test.
    files: Vec<PathBuf>,
}

impl Shared {
    /// A fleet with a server and default options.
    pub fn up(hosts: usize) -> Result<Self> {
        Self::of(&format!("plain{hosts}"), |name| Fleet::up(name, hosts))
    }

    /// The same with Docker. `None`, and the test counts as skipped, if no engine can run.
    pub fn with_docker(hosts: usize) -> Result<Option<Self>> {
        let pool = format!("docker{hosts}");
        let fleet = match take_idle(&pool) {
            None => Fleet::with_docker(&lab_name(), hosts)?,
            idle => idle,
        };
        fleet.map(|fleet| Self::new(&pool, fleet)).transpose()
    }
}

impl<F: Reusable> Shared<F> {
    /// An idle fleet of `pool`, or else the one that `start` returns for a name. All users of a pool must pass the same `start`.
    pub fn of(pool: &str, start: impl FnOnce(&str) -> Result<F>) -> Result<Self> {
        Self::new(pool, take_idle(pool).map_or_else(|| start(&lab_name()), Ok)?)
    }

    fn new(pool: &str, fleet: F) -> Result<Self> {
        static EXIT_HANDLER: Once = Once::new();
        // SAFETY: the handler takes no arguments and cannot unwind into its caller.
        EXIT_HANDLER.call_once(|| assert_eq!(unsafe { libc::atexit(end_idle) }, 0));
        Ok(Self { pool: pool.to_owned(), files: files(fleet.lab())?, fleet: Some(Box::new(fleet)) })
    }

    /// Takes the fleet out of its pool, for a test that leaves it unfit for others.
    pub fn into_inner(mut self) -> F {
        *self.fleet.take().expect("the fleet is present")
    }

    fn release(&self, mut fleet: Box<F>) -> Result<()> {
        fleet.reset()?;
        for path in files(fleet.lab())?.iter().filter(|path| !self.files.contains(path)) {
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
        for host in fleet.lab().host_names() {
            ensure!(fleet.lab().ask(host, "status").is_ok(), "the agent of {host} does not respond");
        }
        idle().push((self.pool.clone(), fleet));
        Ok(())
    }
}

impl<F: Reusable> Drop for Shared<F> {
    fn drop(&mut self) {
        if let Some(fleet) = self.fleet.take().filter(|_| !std::thread::panicking()) {
            self.release(fleet).expect("cannot reset the shared fleet");
        }
    }
}

impl<F: Reusable> Deref for Shared<F> {
    type Target = F;

    fn deref(&self) -> &F {
        self.fleet.as_ref().expect("the fleet is present")
    }
}

impl<F: Reusable> DerefMut for Shared<F> {
    fn deref_mut(&mut self) -> &mut F {
        self.fleet.as_mut().expect("the fleet is present")
    }
}

fn idle() -> MutexGuard<'static, Vec<(String, Box<dyn Reusable>)>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn take_idle<F: Reusable>(pool: &str) -> Option<F> {
    let mut idle = idle();
    let index = idle.iter().position(|(name, _)| name == pool)?;
    let fleet: Box<dyn Any> = idle.remove(index).1;
    Some(*fleet.downcast().expect("a pool has one type of fleet"))
}

/// Tests that run concurrently each get a fleet, so the pool's name would not be unique.
fn lab_name() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("shared{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

fn files(lab: &Lab) -> Result<Vec<PathBuf>> {
    fs::read_dir(lab.dir())?.map(|entry| Ok(entry?.path())).collect()
}

/// Ends the idle fleets, because statics are never dropped. The process fails if they leave anything behind.
extern "C" fn end_idle() {
    let names: Vec<String> = idle().drain(..).map(|(_, fleet)| fleet.lab().name.clone()).collect();
    let left: Vec<String> = names.iter().flat_map(|name| residue(name)).collect();
    if !left.is_empty() {
        eprintln!("error: the shared fleets left this behind: {left:#?}");
        // SAFETY: unlike `exit`, `_exit` may be called from an exit handler.
        unsafe { libc::_exit(1) }
    }
}

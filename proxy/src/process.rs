//! The threads of a proxy, from start to graceful stop.

use std::io::{self, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal};
use remuda_sys::supervise;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::backend;
use crate::connection::Tls;
use crate::control::Controller;
use crate::listener::{Dispatcher, Listeners};
use crate::log::FLUSH_INTERVAL;
use crate::names::LOOKUP_THREADS;
use crate::options::Options;
use crate::shared::Shared;

/// How soon idle connections to a removed backend close.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// How long a stopping proxy waits for a blocked log reader.
const LAST_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the proxy until SIGTERM or SIGINT, and then drains it. It logs to standard output.
/// Call this before the process has other threads.
pub fn run(mut options: Options) -> io::Result<()> {
    let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, descriptors, descriptors)?;
    // Each client may also need a backend connection.
    let connections = usize::try_from(descriptors.saturating_sub(64) / 2).unwrap_or(usize::MAX);
    options.limits.connections = options.limits.connections.min(connections);
    options.limits.connections_per_client = options.limits.connections_per_client.min(connections * 3 / 4);
    // Keeps private keys out of core dumps, and away from other processes of the same user.
    nix::sys::prctl::set_dumpable(false)?;
    // Until a dispatcher is set, `tracing` prepares a `log` record for each of the many spans in h2.
    let _ = tracing::dispatcher::set_global_default(tracing::Dispatch::none());
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]);
    signals.thread_block()?;
    let proxy = Proxy::start(&options, Box::new(io::stdout()))?;
    signals.wait()?;
    proxy.stop();
    Ok(())
}

/// A running proxy. Dropping it closes all connections at once.
pub struct Proxy {
    shared: Arc<Shared>,
    controller: Arc<Controller>,
    control: Handle,
    /// Each runtime ends when its sender is dropped.
    runtimes: Vec<oneshot::Sender<()>>,
    stop_log: mpsc::Sender<()>,
    log_ended: mpsc::Receiver<()>,
}

impl Proxy {
    /// Starts a proxy inside this process. It writes JSON lines to `log`; a slow writer loses records and delays no request.
    /// A panic in a long-lived task of the proxy ends the process.
    pub fn start(options: &Options, mut log: Box<dyn Write + Send>) -> io::Result<Proxy> {
        let name = &options.control_socket;
        let socket = UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot listen on @{name}: {error}")))?;
        let shared = Arc::new(Shared::new(options));
        let (mut runtimes, mut workers) = (Vec::new(), Vec::new());
        for _ in &shared.loads {
            let worker = start_runtime("proxy-worker", 1, &mut runtimes)?;
            worker.spawn(supervise::task("idle connection sweep", sweep(shared.clone())));
            workers.push(worker);
        }
        let tls = Arc::new(Tls::new(shared.clone()).map_err(io::Error::other)?);
        let listeners = Listeners::new(Dispatcher { shared: shared.clone(), tls, workers });
        let controller = Arc::new(Controller::new(shared.clone(), listeners));
        let control = start_runtime("proxy-control", LOOKUP_THREADS, &mut runtimes)?;
        socket.set_nonblocking(true)?;
        let socket = {
            let _control = control.enter();
            tokio::net::UnixListener::from_std(socket)?
        };
        control.spawn(supervise::task("control socket", controller.clone().serve(socket)));
        control.spawn(supervise::task("DNS refresh", controller.clone().refresh_names()));

        let ((stop_log, stopped), (ended, log_ended), source) = (mpsc::channel(), mpsc::channel(), shared.clone());
        let write_log = move || {
            while stopped.recv_timeout(FLUSH_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                source.log.flush(&mut log);
            }
            source.log.flush(&mut log);
            drop(ended);
        };
        thread::Builder::new().name("proxy-log".into()).spawn(move || supervise::call("log writer", write_log))?;
        Ok(Proxy { shared, controller, control, runtimes, stop_log, log_ended })
    }

    /// Stops accepting, and blocks until every connection has ended or the drain timeout has passed.
    pub fn stop(self) {
        let began = Instant::now();
        // The setting can still change while the proxy drains.
        let has_time = || began.elapsed() < self.shared.current_limits().drain_timeout;
        self.shared.is_draining.store(true, Relaxed);
        let controller = self.controller;
        let closing = self.control.spawn(async move { controller.close_listeners().await });
        while (!closing.is_finished() || self.shared.connections() > 0) && has_time() {
            thread::sleep(Duration::from_millis(10));
        }
        drop((self.runtimes, self.stop_log));
        let _ = self.log_ended.recv_timeout(LAST_FLUSH_TIMEOUT);
    }
}

/// A single-threaded runtime: a connection, its streams and its backend connections never change threads.
fn start_runtime(name: &str, blocking_threads: usize, runtimes: &mut Vec<oneshot::Sender<()>>) -> io::Result<Handle> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().enable_time().max_blocking_threads(blocking_threads).build()?;
    let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
    thread::Builder::new().name(name.into()).spawn(move || runtime.block_on(stopped))?;
    runtimes.push(stop);
    Ok(handle)
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        backend::sweep(&shared.table().active_backends);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::process::Command;

    use super::*;
    use crate::metrics::Reason;

    const CHILD: &str = "REMUDA_TEST_CHILD";

    struct BrokenWriter;

    impl Write for BrokenWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            panic!("a bug");
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_panic_in_the_log_writer_ends_the_process() {
        if std::env::var_os(CHILD).is_some() {
            let control_socket = format!("remuda-proxy-panic-{}", std::process::id());
            let options = Options { control_socket, health_port: None, workers: 1, ..Options::default() };
            let proxy = Proxy::start(&options, Box::new(BrokenWriter)).unwrap();
            proxy.shared.log.error(Reason::TooManyConnections, Ipv4Addr::LOCALHOST.into(), "a record to write");
            // Only a failing test waits this long.
            thread::sleep(Duration::from_secs(60));
            return;
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_panic_in_the_log_writer").env(CHILD, "1").output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(errors.contains("error: the task `log writer` panicked: a bug"), "{errors}");
    }
}

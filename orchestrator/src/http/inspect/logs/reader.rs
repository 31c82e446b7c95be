//! One container's log, from its host to whoever reads it. Who follows goes on until the container is gone: its host's
//! agent may be restarted, or away for a while.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Bytes;
use remuda_api::link::{FrameKind, LogsOrder, OrderKind};
use remuda_api::moment::rfc3339;
use remuda_decide::state::{Container, Past, replica_name};
use remuda_throttle::Backoff;
use tokio::sync::mpsc;

use super::lines::{Line, Lines};
use crate::fleet::Fleet;
use crate::http::workloads::containers;
use crate::orders::Session;

/// A log that ended while its container is there is opened again after this, doubling up to the longest.
const RETRY: Backoff = Backoff::from_millis(250, 5_000);
/// The first failure in a row may be the container's own end, of which its host has not told yet.
const FAILURES_SAID: u32 = 2;

/// What is wanted of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub follow: bool,
    /// The last lines; 0 = all kept.
    pub tail: u32,
    /// Unix ms; 0 = from the beginning.
    pub since_ms: u64,
    /// Each line with its time.
    pub timestamps: bool,
    /// Each line with the name of its stream.
    pub streams: bool,
}

impl Options {
    pub fn order(self, container: String) -> OrderKind {
        let Options { follow, tail, since_ms, .. } = self;
        OrderKind::Logs(LogsOrder { container, follow, tail, since_ms, dated: true, ..Default::default() })
    }
}

pub type Out = mpsc::Sender<Result<Bytes, Infallible>>;

/// One message of an agent.
#[derive(Default)]
pub struct Piece {
    is_stderr: bool,
    bytes: Vec<u8>,
}

pub struct Reader {
    fleet: Arc<Fleet>,
    container: String,
    node_id: u32,
    /// Names are given again.
    created_ms: u64,
    /// The endpoint id and spec revision of a container that has been removed.
    past: Option<(u32, u64)>,
    options: Options,
    /// Lines begin with the container's name.
    is_named: bool,
    out: Out,
    lines: Lines,
}

/// How a session ended.
enum End {
    /// There is no more.
    Over,
    Failed(String),
    /// The reader went away.
    Unread,
}

impl Reader {
    pub fn new(fleet: Arc<Fleet>, container: &Container, options: Options, out: Out) -> Reader {
        let (node_id, created_ms, container) = (container.node_id, container.created_ms, container.name.clone());
        Reader {
            fleet,
            container,
            node_id,
            created_ms,
            past: None,
            options,
            is_named: false,
            out,
            lines: Lines::default(),
        }
    }

    /// Reads the log that a host kept of a removed container. Lines begin with the name of its replica.
    pub fn of_past(fleet: Arc<Fleet>, past: &Past, options: Options, out: Out) -> Reader {
        Reader {
            fleet,
            container: past.name.clone(),
            node_id: past.node_id,
            created_ms: past.created_ms,
            past: Some((past.endpoint_id, past.spec_revision)),
            options: Options { follow: false, ..options },
            is_named: true,
            out,
            lines: Lines::default(),
        }
    }

    pub fn named(self) -> Reader {
        Reader { is_named: true, ..self }
    }

    /// Reads all of it. `opened` is a session that was begun, with what came of it.
    pub async fn run(mut self, opened: Option<(Session, Piece)>) {
        let (mut failures, mut backoff) = (0, RETRY);
        let mut end = match opened {
            Some((session, first)) => self.copy(session, Some(first)).await,
            None => self.read().await,
        };
        loop {
            match end {
                End::Unread => return,
                End::Over => failures = 0,
                End::Failed(why) => {
                    failures += 1;
                    // One container that cannot answer does not hide the others' lines, and does not hide itself.
                    let is_said = !self.options.follow || failures == FAILURES_SAID;
                    if is_said && self.pass_on(&remark(&why)).await.is_err() {
                        return;
                    }
                }
            }
            if !self.options.follow || !self.is_there() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next_delay()) => {}
                () = self.out.closed() => return,
            }
            if !self.is_there() {
                return;
            }
            let last_ms = self.lines.last_ms;
            self.lines.begin_again();
            end = self.read().await;
            if self.lines.last_ms > last_ms {
                backoff.reset();
            }
        }
    }

    /// It itself, not another one that got its name.
    fn is_there(&self) -> bool {
        let is_it = |held: &Arc<Container>| held.node_id == self.node_id && held.created_ms == self.created_ms;
        self.fleet.state().containers.get(&self.container).is_some_and(is_it)
    }

    /// A session of its own, from the last line on.
    async fn read(&mut self) -> End {
        let options = match self.lines.last_ms {
            0 => self.options,
            last_ms => Options { tail: 0, since_ms: last_ms, ..self.options },
        };
        let mut order = options.order(self.container.clone());
        if let (OrderKind::Logs(order), Some(past)) = (&mut order, self.past) {
            (order.past_endpoint_id, order.past_spec_revision) = past;
        }
        match self.fleet.orders.open(self.node_id, order).await {
            Ok(session) => self.copy(session, None).await,
            Err(error) => End::Failed(format!("{}: {error}", containers::unreachable_host(&self.fleet, self.node_id))),
        }
    }

    async fn copy(&mut self, mut session: Session, first: Option<Piece>) -> End {
        let mut piece = Ok(Some(first.unwrap_or_default()));
        loop {
            let lines = match &piece {
                Ok(Some(piece)) => {
                    let mut lines = self.lines.switch(piece.is_stderr);
                    lines.append(&mut self.lines.push(&piece.bytes, false));
                    lines
                }
                _ => self.lines.push(&[], true),
            };
            for line in lines {
                if self.pass_on(&line).await.is_err() {
                    return End::Unread;
                }
            }
            match piece {
                Ok(Some(_)) => {}
                Ok(None) => return End::Over,
                Err(why) => return End::Failed(why),
            }
            piece = tokio::select! {
                piece = next(&mut session) => piece,
                () = self.out.closed() => return End::Unread,
            };
        }
    }

    /// Errors when nobody reads any more.
    async fn pass_on(&self, line: &Line) -> Result<(), ()> {
        let name = if self.is_named { format!("{} | ", replica_name(&self.container)) } else { String::new() };
        let time = line.time_ms.filter(|_| self.options.timestamps).map(|time_ms| rfc3339(time_ms) + " ");
        let stream = match (self.options.streams, line.is_stderr) {
            (false, _) => "",
            (true, false) => "stdout ",
            (true, true) => "stderr ",
        };
        let text =
            [name.as_bytes(), stream.as_bytes(), time.unwrap_or_default().as_bytes(), &line.text, b"\n"].concat();
        self.out.send(Ok(text.into())).await.map_err(drop)
    }
}

/// Said in the place of a log.
pub fn remark(why: &str) -> Line {
    Line { time_ms: None, is_stderr: true, text: format!("remuda: {why}").into_bytes() }
}

/// The next piece of a log; None at its end, an error in the host's words.
pub async fn next(session: &mut Session) -> Result<Option<Piece>, String> {
    loop {
        match session.next().await {
            Some(FrameKind::Stdout(bytes)) => return Ok(Some(Piece { is_stderr: false, bytes })),
            Some(FrameKind::Stderr(bytes)) => return Ok(Some(Piece { is_stderr: true, bytes })),
            Some(FrameKind::Error(why)) => return Err(why),
            Some(FrameKind::Exit(_)) => return Ok(None),
            Some(_) => {}
            None => return Err("the connection to its host was lost".into()),
        }
    }
}

//! Orders that the server sends to an agent for a waiting user, and the sessions that answer them.

#[derive(Clone, PartialEq, prost::Message)]
pub struct OrdersRequest {}

/// Something to do now for a waiting user; the agent answers by opening `Session`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Order {
    /// Names the session that answers it.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(oneof = "OrderKind", tags = "2, 3, 4, 5, 6, 7, 8, 9, 30, 31, 45, 46, 61")]
    pub kind: Option<OrderKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum OrderKind {
    #[prost(message, tag = "2")]
    Logs(LogsOrder),
    #[prost(message, tag = "3")]
    Exec(ExecOrder),
    #[prost(message, tag = "4")]
    Dns(DnsOrder),
    /// Leave the fleet: stop everything, remove everything.
    #[prost(message, tag = "5")]
    Leave(LeaveOrder),
    #[prost(message, tag = "6")]
    RemoveVolume(RemoveVolumeOrder),
    #[prost(message, tag = "7")]
    See(SeeOrder),
    #[prost(message, tag = "8")]
    Forward(ForwardOrder),
    #[prost(message, tag = "9")]
    Resolve(crate::image::ResolveOrder),
    #[prost(message, tag = "30")]
    Promote(crate::servers::PromoteOrder),
    /// Answered by a [`crate::image::LoginCheck`] as JSON in `Stdout`, or by `Error` if the registry is unreachable.
    #[prost(message, tag = "31")]
    CheckLogin(crate::assignment::Registry),
    /// A [`crate::volume::task::Request`] as JSON.
    #[prost(string, tag = "45")]
    Volume(String),
    /// A [`crate::swarm::Request`] as JSON.
    #[prost(string, tag = "46")]
    Swarm(String),
    /// A separate kind, so that an older agent rejects it instead of ignoring the settings.
    #[prost(message, tag = "61")]
    ExecWith(ExecWithOrder),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct LogsOrder {
    #[prost(string, tag = "1")]
    pub container: String,
    #[prost(bool, tag = "2")]
    pub follow: bool,
    /// Last n lines; 0 = all kept.
    #[prost(uint32, tag = "3")]
    pub tail: u32,
    /// None that was written before; unix ms, 0 = all.
    #[prost(uint64, tag = "4")]
    pub since_ms: u64,
    /// Each line begins with when it was written: unix ms and a blank.
    #[prost(bool, tag = "5")]
    pub dated: bool,
    /// Selects an ended container of the same replica by the endpoint id that it had. 0 selects the current one.
    #[prost(uint32, tag = "6")]
    pub past_endpoint_id: u32,
    /// If not 0, selects the ended container with this name, `past_endpoint_id` and spec revision.
    #[prost(uint64, tag = "7")]
    pub past_spec_revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecOrder {
    #[prost(string, tag = "1")]
    pub container: String,
    #[prost(string, repeated, tag = "2")]
    pub argv: Vec<String>,
    /// A terminal of this size; 0 = no terminal.
    #[prost(uint32, tag = "3")]
    pub rows: u32,
    #[prost(uint32, tag = "4")]
    pub columns: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecWithOrder {
    #[prost(message, required, tag = "1")]
    pub exec: ExecOrder,
    #[prost(message, required, tag = "2")]
    pub settings: ExecSettings,
}

/// Where a command differs from the container's own process. An empty field changes nothing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExecSettings {
    /// Additional variables, as `NAME=VALUE`.
    #[prost(string, repeated, tag = "1")]
    pub environment: Vec<String>,
    #[prost(string, tag = "2")]
    pub working_dir: String,
    #[prost(string, tag = "3")]
    pub user: String,
}

/// A TCP connection to a port of a container, as a program inside would make it to localhost. `Stdin` and `Stdout` carry its
/// bytes, `Exit` 0 ends it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ForwardOrder {
    #[prost(string, tag = "1")]
    pub container: String,
    /// 1 to 65535.
    #[prost(uint32, tag = "2")]
    pub port: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct DnsOrder {
    #[prost(string, tag = "1")]
    pub container: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Record type in words: `A`, `AAAA`, `SRV`, …
    #[prost(string, tag = "3")]
    pub kind: String,
    /// With who answers, and why each member is in the answer or not.
    #[prost(bool, tag = "4")]
    pub trace: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaveOrder {
    #[prost(bool, tag = "1")]
    pub force: bool,
}

/// Answered by `Exit` 0 when the volume is gone (or never was), by `Error` with the engine's words.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveVolumeOrder {
    /// Its full name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// About packets and flows. Answered by lines of JSON in `Stdout`, then `Exit` 0, or by `Error` with what is wrong.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SeeOrder {
    /// A [`crate::see::Question`] as JSON.
    #[prost(string, tag = "1")]
    pub question: String,
}

/// One piece of a session, either way. Flow control is HTTP/2's window.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Frame {
    /// First frame of the agent only: the order this session answers.
    #[prost(string, tag = "1")]
    pub order_id: String,
    #[prost(oneof = "FrameKind", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub kind: Option<FrameKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum FrameKind {
    #[prost(bytes = "vec", tag = "2")]
    Stdin(Vec<u8>),
    #[prost(bytes = "vec", tag = "3")]
    Stdout(Vec<u8>),
    #[prost(bytes = "vec", tag = "4")]
    Stderr(Vec<u8>),
    /// The other side will send no more input.
    #[prost(bool, tag = "5")]
    StdinEnd(bool),
    #[prost(message, tag = "6")]
    Resize(Resize),
    /// Last frame: exit code of the command (0 for logs and dns).
    #[prost(int32, tag = "7")]
    Exit(i32),
    /// Last frame: why there is nothing to give; DnsAnswer travels as JSON in Stdout.
    #[prost(string, tag = "8")]
    Error(String),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Resize {
    #[prost(uint32, tag = "1")]
    pub rows: u32,
    #[prost(uint32, tag = "2")]
    pub columns: u32,
}

//! The admin socket of the local agent. A client-only build has no agent, so every request fails there.

#[cfg(feature = "host")]
pub use remuda_agent::admin::{SOCKET, ask_about};

/// The name of the socket in the agent's data directory.
#[cfg(not(feature = "host"))]
pub const SOCKET: &str = "admin.sock";

#[cfg(not(feature = "host"))]
pub async fn ask_about(
    _socket: &std::path::Path,
    _question: &remuda_api::see::Question,
    _each: impl FnMut(&str) -> bool,
) -> std::io::Result<()> {
    Err(std::io::Error::new(std::io::ErrorKind::Unsupported, "--local is not available in this client-only build"))
}

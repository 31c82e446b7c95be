//! What went wrong between us and the kernel: the attempted step, the object, the cause.

use std::error::Error;
use std::fmt;

use remuda_abi::names::map;

/// An error of the kernel boundary. Its text is one line an operator can act on.
#[derive(Debug)]
pub enum KernelError {
    /// A step failed; `cause` is the kernel's or the tool's own answer.
    Step { attempt: String, cause: Box<dyn Error + Send + Sync> },
    /// A pinned map of a build that shares none with this one, and links still use it.
    ForeignLayout { path: String, found: String, expected: String },
    /// A map took no entry: full, or the kernel was busy or out of memory. What flows goes on.
    Refused { map: &'static str, what: String, cause: std::io::Error },
    /// The order of actions is wrong: the host's own settings come first.
    HostNotSet,
    /// The machine lacks something; the text says what, and what to do.
    Unusable(String),
}

impl fmt::Display for KernelError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step { attempt, cause } => {
                write!(f, "{attempt}: {cause}")?;
                let mut deeper = cause.source();
                while let Some(c) = deeper {
                    write!(f, ": {c}")?;
                    deeper = c.source();
                }
                Ok(())
            }
            Self::ForeignLayout { path, found, expected } => write!(
                f,
                "pinned map {path} is {found}, but this agent supports {expected}: reinstall the version that \
                 created it, or run `remuda leave --force` with that version (this deletes the containers and their \
                 anonymous volumes) and join the host again"
            ),
            Self::Refused { map, what, cause } => {
                write!(f, "{what}: cannot add an entry to map {map}: {cause}; {}", remedy(map, cause))
            }
            Self::HostNotSet => f.write_str("the host configuration must be applied first"),
            Self::Unusable(text) => f.write_str(text),
        }
    }
}

impl Error for KernelError {}

fn remedy(map: &str, cause: &std::io::Error) -> &'static str {
    match cause.raw_os_error() {
        Some(libc::ENOSPC) if map == map::RINGS => {
            "the ring arena is full: restart this host's agent with a larger `--ring-arena`. Until then traffic \
             continues, and published ports keep their current Maglev tables"
        }
        Some(libc::E2BIG | libc::ENOSPC) => {
            "the map is full: existing entries are kept; remove services or published ports to free space"
        }
        Some(libc::ENOMEM) => "the kernel is out of memory: free some memory; the agent will retry",
        _ => "the agent will retry",
    }
}

/// Says what was attempted when a step fails.
pub(crate) trait Attempt<T> {
    fn attempt<S: Into<String>>(self, what: impl FnOnce() -> S) -> Result<T, KernelError>;
}

impl<T, E: Into<Box<dyn Error + Send + Sync>>> Attempt<T> for Result<T, E> {
    fn attempt<S: Into<String>>(self, what: impl FnOnce() -> S) -> Result<T, KernelError> {
        self.map_err(|cause| KernelError::Step { attempt: what().into(), cause: cause.into() })
    }
}

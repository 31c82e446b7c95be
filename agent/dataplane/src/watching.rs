//! Switches the programs that follow connections to backends on and off.

use remuda_abi::outcome::HOST_EJECTS;

use crate::host::cgroup;
use crate::lb::outcomes::OutcomeMaps;
use crate::{Kernel, KernelError};

impl Kernel {
    pub fn outcome_maps(&self) -> Result<OutcomeMaps, KernelError> {
        OutcomeMaps::open(&self.pins)
    }

    /// Sets whether the handshakes of sockets are followed, and whether the connect hooks avoid failing backends.
    pub fn watch_backends(&mut self, follows_sockets: bool, ejects: bool) -> Result<(), KernelError> {
        self.maps.set_flag(HOST_EJECTS, ejects)?;
        if follows_sockets {
            self.programs.attach_handshakes(cgroup::v2_root()?)
        } else {
            self.programs.detach_handshakes()
        }
    }
}

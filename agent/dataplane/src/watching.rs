//! Switches the programs that follow connections to backends on and off.

use remuda_abi::names::program;
use remuda_abi::outcome::HOST_EJECTS;

use crate::lb::loads::LoadMaps;
use crate::lb::outcomes::OutcomeMaps;
use crate::{Kernel, KernelError};

impl Kernel {
    pub fn outcome_maps(&self) -> Result<OutcomeMaps, KernelError> {
        OutcomeMaps::open(&self.pins)
    }

    /// Sets whether the handshakes of sockets are followed, and whether the connect hooks avoid failing backends.
    pub fn watch_backends(&mut self, follows_sockets: bool, ejects: bool) -> Result<(), KernelError> {
        self.maps.set_flag(HOST_EJECTS, ejects)?;
        self.programs.switch_hooks(&[program::SOCK_HANDSHAKE], follows_sockets)
    }

    pub fn load_maps(&self) -> Result<LoadMaps, KernelError> {
        LoadMaps::open(&self.pins)
    }

    /// Sets whether the responses of backends are timed.
    pub fn time_responses(&mut self, is_on: bool) -> Result<(), KernelError> {
        self.programs.switch_hooks(&program::RESPONSES, is_on)
    }
}

//! The stages of native routing, which a host loads only when it is switched on.

use aya::maps::{HashMap, MapData};
use remuda_abi::names::map;
use remuda_abi::native::{HOST_NATIVE, NativePeer};
use remuda_abi::stage::Stage;

use super::{Programs, give_back_memory};
use crate::bpf::layout;
use crate::bpf::maps::Raw;
use crate::bpf::pins::remove_if_there;
use crate::error::{Attempt, KernelError};

impl Programs {
    /// Loads the stages that are missing. Call this before setting [`HOST_NATIVE`].
    pub(crate) fn serve_native(&mut self) -> Result<(), KernelError> {
        for stage in Stage::all().filter(|stage| stage.is_native()) {
            if self.is_loaded(stage.program()) || (stage.is_v6() && !self.has_v6) {
                continue;
            }
            self.load_program(stage.program())?;
            self.put_stages(|other| other == stage)?;
            give_back_memory();
        }
        Ok(())
    }

    /// Adds the IPv6 stages if native routing is in use. Call this before the programs get an IPv6 prefix.
    pub(super) fn extend_native(&mut self) -> Result<(), KernelError> {
        if self.is_loaded(Stage::NativeSend.program()) { self.serve_native() } else { Ok(()) }
    }

    /// Replaces the stages of an earlier agent if it left native routing on, and releases them otherwise.
    pub(super) fn adopt_native(&mut self) -> Result<(), KernelError> {
        if layout::pinned_host(&self.pins).is_some_and(|host| host.flags & HOST_NATIVE != 0) {
            return self.serve_native();
        }
        for stage in Stage::all().filter(|stage| stage.is_native()) {
            // It fails if the slot is empty.
            let _ = self.stages.clear_index(&stage.index());
            remove_if_there(&self.pins.program(stage.program()))?;
        }
        Ok(())
    }

    pub(crate) fn native_peers(&mut self) -> Result<HashMap<&mut MapData, u32, Raw<NativePeer>>, KernelError> {
        let name = map::NATIVE_PEERS;
        let missing = || KernelError::Unusable(format!("the embedded eBPF object has no map {name}"));
        HashMap::try_from(self.ebpf.map_mut(name).ok_or_else(missing)?).attempt(|| format!("open map {name}"))
    }
}

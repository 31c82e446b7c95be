//! Fills the tail-call map of a loaded object.

use anyhow::{Context, Result};
use aya::{Ebpf, maps::ProgramArray, programs::SchedClassifier};
use remuda_abi::{names::map, stage::Stage};

pub(crate) fn set_stages(ebpf: &mut Ebpf) -> Result<()> {
    for stage in Stage::ALL {
        let p: &SchedClassifier = ebpf.program(stage.program()).context(stage.program())?.try_into()?;
        let fd = p.fd()?.try_clone()?;
        ProgramArray::try_from(ebpf.map_mut(map::STAGES).context("STAGES")?)?.set(stage.index(), &fd, 0)?;
    }
    Ok(())
}

//! Loads the programs of an object, and fills its tail-call map.

use anyhow::{Context, Result, bail};
use aya::{
    Btf, Ebpf,
    maps::ProgramArray,
    programs::{Program, SchedClassifier},
};
use remuda_abi::{
    names::{map, program},
    stage::Stage,
};

/// Passes each selected program of the object to the verifier.
pub fn load_programs(ebpf: &mut Ebpf, is_selected: impl Fn(&str, &Program) -> bool) -> Result<()> {
    for (name, program) in ebpf.programs_mut().filter(|(name, program)| is_selected(name, program)) {
        let loaded = match program {
            Program::SchedClassifier(program) => program.load(),
            Program::Xdp(program) => program.load(),
            Program::CgroupSockAddr(program) => program.load(),
            Program::CgroupSock(program) => program.load(),
            Program::SockOps(program) => program.load(),
            Program::CgroupSkb(program) => program.load(),
            Program::BtfTracePoint(hook) => hook.load(program::TCP_RECEIVE_RESET, &Btf::from_sys_fs()?),
            _ => bail!("the harness cannot load programs of the type of {name}"),
        };
        loaded.with_context(|| format!("the verifier rejected {name}"))?;
    }
    Ok(())
}

pub(crate) fn set_stages(ebpf: &mut Ebpf) -> Result<()> {
    for stage in Stage::all() {
        let p: &SchedClassifier = ebpf.program(stage.program()).context(stage.program())?.try_into()?;
        let fd = p.fd()?.try_clone()?;
        ProgramArray::try_from(ebpf.map_mut(map::STAGES).context("STAGES")?)?.set(stage.index(), &fd, 0)?;
    }
    Ok(())
}

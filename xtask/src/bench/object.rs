//! The programs of an eBPF object, by name.

use anyhow::{Context, Result};
use aya::Ebpf;
use aya::programs::{Program, SchedClassifier, Xdp};

pub fn xdp<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut Xdp> {
    Ok(program(object, name)?.try_into()?)
}

pub fn classifier<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut SchedClassifier> {
    Ok(program(object, name)?.try_into()?)
}

fn program<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut Program> {
    object.program_mut(name).with_context(|| format!("no program {name} in the object"))
}

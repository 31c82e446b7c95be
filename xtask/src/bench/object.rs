//! The programs of an eBPF object, by name.

use anyhow::{Context, Result};
use aya::Ebpf;
use aya::programs::{Program, SchedClassifier, Xdp};

use crate::{build_ebpf, cargo};

/// The benchmark object, with its tc program `name` loaded into the kernel.
pub fn with_classifier(name: &str) -> Result<Ebpf> {
    build_ebpf::build_bench()?;
    let mut object = Ebpf::load_file(cargo::at(build_ebpf::BENCH_OBJECT)).context("loading the benchmark object")?;
    classifier(&mut object, name)?.load().with_context(|| format!("loading benchmark program {name}"))?;
    Ok(object)
}

pub fn xdp<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut Xdp> {
    Ok(program(object, name)?.try_into()?)
}

pub fn classifier<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut SchedClassifier> {
    Ok(program(object, name)?.try_into()?)
}

fn program<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut Program> {
    object.program_mut(name).with_context(|| format!("no program {name} in the object"))
}

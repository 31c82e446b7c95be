//! Removes DWARF from an eBPF object.
//!
//! The linker needs DWARF to generate BTF, but the loader and the kernel read only BTF. DWARF is three quarters of the
//! object, which is embedded in the binary and parsed at every start of the agent.

use anyhow::{Result, anyhow};
use object::build::elf::{Builder, SectionData};
use object::elf::SHT_STRTAB;

/// Returns `elf` without its `.debug_*` sections and their relocations.
pub fn without_dwarf(elf: &[u8]) -> Result<Vec<u8>> {
    let mut builder = Builder::read(elf).map_err(|error| anyhow!("cannot read the eBPF object: {error}"))?;
    for section in &mut builder.sections {
        section.delete = [&b".debug_"[..], b".rel.debug_"].iter().any(|prefix| section.name.starts_with(prefix));
    }
    builder.delete_orphans();
    // LLVM keeps section names in the symbols' string table, but the writer needs a separate one.
    let names = builder.sections.add();
    (names.name, names.sh_type, names.data) = (b".shstrtab"[..].into(), SHT_STRTAB, SectionData::SectionString);
    let mut stripped = Vec::new();
    builder.write(&mut stripped).map_err(|error| anyhow!("cannot write the eBPF object: {error}"))?;
    Ok(stripped)
}

//! Adapts the eBPF object to kernels that are built without `CONFIG_DEBUG_INFO_BTF`.
//!
//! The verifier needs the kernel's BTF to recognise the context among the arguments of a global function
//! (`btf_prepare_func_args`). Without it, such functions are declared static, so that each is verified with its caller.
//! The others must stay global, or the socket hooks exceed the verifier's limit. The instructions stay the same.

use std::path::Path;

use object::{Object as _, ObjectSection as _};

use crate::error::KernelError;

/// `struct btf_type`: name, info, and size or type (linux/btf.h).
const TYPE_BYTES: usize = 12;
const KIND_POINTER: u32 = 2;
const KIND_FUNC: u32 = 12;
const KIND_PROTOTYPE: u32 = 13;
/// The starts of the names of the context types.
const CONTEXTS: [&[u8]; 3] = [b"__sk_buff\0", b"xdp_md\0", b"bpf_"];

/// One record of the BTF section.
struct Type {
    offset_bytes: usize,
    kind: u32,
    is_context: bool,
    /// The id of a function's prototype, or of a pointer's target. Ids start at 1.
    target: usize,
    /// The ids of the types of a prototype's parameters.
    parameters: Vec<usize>,
}

/// The embedded object, in the form that the running kernel accepts.
pub(super) fn object() -> Result<Vec<u8>, KernelError> {
    if Path::new("/sys/kernel/btf/vmlinux").exists() {
        return Ok(remuda_ebpf_object::decompress());
    }
    object_without_kernel_btf()
}

/// The embedded object, in which no function that takes the context is global.
pub fn object_without_kernel_btf() -> Result<Vec<u8>, KernelError> {
    let mut object = remuda_ebpf_object::decompress();
    let types = types(&object).ok_or_else(|| KernelError::Unusable("the eBPF object has invalid BTF".into()))?;
    let find = |id: usize| types.get(id.wrapping_sub(1));
    let points_to_context = |id: &usize| {
        let pointer = find(*id).filter(|found| found.kind == KIND_POINTER);
        pointer.and_then(|pointer| find(pointer.target)).is_some_and(|target| target.is_context)
    };
    for function in types.iter().filter(|found| found.kind == KIND_FUNC) {
        if find(function.target).is_some_and(|prototype| prototype.parameters.iter().any(points_to_context)) {
            // The linkage `BTF_FUNC_STATIC` is 0.
            object[function.offset_bytes + 4..][..4].copy_from_slice(&(KIND_FUNC << 24).to_ne_bytes());
        }
    }
    Ok(object)
}

/// The types in the order of their ids, with their offsets in the ELF file.
fn types(object: &[u8]) -> Option<Vec<Type>> {
    let word = |at: usize| Some(u32::from_ne_bytes(*object.get(at..)?.first_chunk()?) as usize);
    let header = object::File::parse(object).ok()?.section_by_name(".BTF")?.file_range()?.0 as usize;
    // `struct btf_header` has `hdr_len`, `type_off`, `type_len` and `str_off` after its first four bytes.
    let names = header + word(header + 4)? + word(header + 16)?;
    let mut at = header + word(header + 4)? + word(header + 8)?;
    let (end, mut types) = (at + word(header + 12)?, Vec::new());
    while at < end {
        let info = word(at + 4)?;
        let (kind, vlen) = ((info >> 24 & 0x1f) as u32, info & 0xffff);
        let name = object.get(names + word(at)?..)?;
        let is_context = CONTEXTS.iter().any(|start| name.starts_with(start));
        // `struct btf_param` has a name and a type.
        let count = if kind == KIND_PROTOTYPE { vlen } else { 0 };
        let parameters = (0..count).map(|index| word(at + TYPE_BYTES + 8 * index + 4)).collect::<Option<_>>()?;
        types.push(Type { offset_bytes: at, kind, is_context, target: word(at + 8)?, parameters });
        at += TYPE_BYTES + trailer_bytes(kind, vlen)?;
    }
    Some(types)
}

/// The size of the data that follows a type of this kind.
fn trailer_bytes(kind: u32, vlen: usize) -> Option<usize> {
    match kind {
        // INT, VAR, DECL_TAG
        1 | 14 | 17 => Some(4),
        // ARRAY
        3 => Some(12),
        // STRUCT, UNION, DATASEC, ENUM64
        4 | 5 | 15 | 19 => Some(12 * vlen),
        // ENUM, FUNC_PROTO
        6 | 13 => Some(8 * vlen),
        // PTR, FWD to FUNC, FLOAT, TYPE_TAG
        2 | 7..=12 | 16 | 18 => Some(0),
        _ => None,
    }
}

//! The compiled eBPF object. The build script of this crate compiles it from `ebpf/`.

/// The ELF parser reads the object in place, so its start must be aligned.
#[repr(C, align(32))]
struct Aligned<Bytes: ?Sized>(Bytes);

static ALIGNED: &Aligned<[u8]> = &Aligned(*include_bytes!(env!("REMUDA_EBPF_OBJECT")));

/// [`OBJECT`] as a zlib stream, followed by padding.
pub static COMPRESSED: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/object.zlib"));

/// A copy of [`OBJECT`]. The product uses only this function, so the linker leaves the uncompressed object out.
pub fn decompress() -> Vec<u8> {
    miniz_oxide::inflate::decompress_to_vec_zlib(COMPRESSED).expect("the build script wrote a valid stream")
}

/// The ELF object with all programs and maps.
pub static OBJECT: &[u8] = &ALIGNED.0;

/// The file that [`OBJECT`] was read from. It exists only on the build machine.
pub const PATH: &str = env!("REMUDA_EBPF_OBJECT");

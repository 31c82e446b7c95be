//! The harness of the packet tests and fuzz targets.
//!
//! [`frame`] and [`frame6`] build packets, and [`world`] describes the fleet that they are sent in. [`datapath`] runs
//! each packet through the loaded programs and through the user-space build of the pipeline, and compares the results.
//! Loading the programs needs root. `REMUDA_EBPF_OBJECT` selects an object other than the one built from `ebpf/`.

mod again;
mod case;
pub mod datapath;
pub mod frame;
pub mod frame6;
pub mod named;
pub mod raw;
pub mod scratch;
pub mod stages;
mod tables;
pub mod traffic;
pub mod world;

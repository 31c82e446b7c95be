//! Packets through the loaded programs (BPF_PROG_TEST_RUN) and, each one, through the library on the
//! host as well: verdict, every byte and every counter must agree. Needs root and a built object
//! (`cargo xtask build-ebpf`, or `REMUDA_EBPF_OBJECT`).
//!
//! Each test thread makes a network namespace of its own that ends with the thread; maps are not pinned.

mod admission;
mod again;
mod arp;
mod backend;
mod chance;
mod chance6;
mod crowd;
mod datapath;
mod differential;
mod events;
mod explained;
mod fragment;
mod fragment6;
mod frame;
mod frame6;
mod icmp;
mod icmp6;
mod ipv6;
mod load;
mod named;
mod names;
mod options;
mod overlay;
mod place;
mod policy;
mod published;
mod raw;
mod reasons;
mod reference;
mod refuse;
mod refuse6;
mod scratch;
mod socket;
mod spoof;
mod tables;
mod traffic;
mod tunnel;
mod uplink;
mod vip;
mod world;
mod xdp;

//! Packets through the loaded programs (BPF_PROG_TEST_RUN) and, each one, through the library on the
//! host as well: verdict, every byte and every counter must agree. Needs root.
//!
//! Each test thread makes a network namespace of its own that ends with the thread; maps are not pinned.

mod cluster_dns;
mod differential;
mod events;
mod explained;
mod ip;
mod lb;
mod load;
mod log;
mod long_names;
mod names;
mod netpolicy;
mod network;
mod reasons;
mod reference;

use remuda_packet_harness::{datapath, frame, frame6, named, raw, scratch, traffic, world};

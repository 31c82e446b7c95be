//! The kernel side: maps, and the contexts of the tc, XDP and socket hooks. It is part of the binary, not the library.

pub mod connections;
pub mod failed;
pub mod fib;
pub mod handover;
pub mod handshakes;
pub mod log;
pub mod lru;
pub mod maps;
pub mod maps6;
pub mod names;
pub mod native;
pub mod netpolicy;
pub mod open;
pub mod outcomes;
pub mod policy_cache;
pub mod pop6;
pub mod remembered;
pub mod skb;
pub mod sock;
pub mod sock_tuple;
pub mod tell;
pub mod told;
pub mod tunnel6;
pub mod ways;
pub mod xdp_md;

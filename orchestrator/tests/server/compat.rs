//! Compatibility with earlier releases: their data opens unchanged, and their interface only grows.

mod credentials;
mod data_dir;
mod e108c77f;
mod interface;
mod records;
mod served;

//! Compatibility with earlier releases: their data opens unchanged, and their interface only grows.

mod credentials;
mod data_dir;
mod interface;
mod records;
mod served;
mod stores;

//! Everything that the server keeps on disk or in etcd.
//!
//! - [`store`]: the records of an environment; [`clock`]: the time that they contain
//! - [`vault`]: encryption of secrets; [`passwords`]: registry credentials; [`catalogs`]: catalog credentials and answers
//! - [`images`]: pushed images
//! - [`data_dir`]: the layout and lock of the data directory; [`recover`]: local repairs

pub mod catalogs;
pub mod clock;
pub mod data_dir;
pub mod images;
pub mod passwords;
pub mod recover;
pub mod store;
pub mod vault;

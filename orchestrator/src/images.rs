//! Images on the server: pinning tags to digests, and storing the images that users push.
//!
//! [`pin`] decides which content each service gets, and [`resolve`] asks the registries through the hosts' engines.
//! [`store`] keeps pushed images: their files in [`blobs`], and their names in [`catalog`].

pub use remuda_dispatch::images::{pin, resolve};
pub use remuda_storage::images::{blobs, catalog, error, store};

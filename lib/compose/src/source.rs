//! A stack's inputs in the form that the server stores, and the loader for that form.
//!
//! A source has no content of a secret, a config file or a copied mount. When it is loaded, those keep their deployed
//! versions.

mod capture;
mod reload;

pub(crate) use capture::capture;
pub use reload::{Deployed, Reloaded, locate_rejection, reload};

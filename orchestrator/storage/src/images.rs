//! Pushed images. [`store`] keeps their files in [`blobs`], and their names in [`catalog`].

pub mod blobs;
pub mod catalog;
pub mod error;
pub mod store;

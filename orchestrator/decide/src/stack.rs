//! Validation of a stack spec, and the changes that applying it makes to the state.

pub mod accept;
pub mod declare;
pub mod difference;
pub mod edits;
pub mod partial;
pub mod policy;
pub mod rotations;
pub mod undo;

//! What the server sends to agents, independent of the connection that carries it.
//!
//! - [`publisher`]: assignments and deltas; [`streams`]: the open report streams
//! - [`orders`]: requests such as logs and exec; [`images`]: the resolution of image tags

pub mod images;
pub mod orders;
pub mod publisher;
pub mod streams;

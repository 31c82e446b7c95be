//! Variables: interpolation, dotenv files, and the keys that hold `NAME=value` pairs.

pub mod dotenv;
pub(crate) mod env_file;
pub(crate) mod environment;
pub(crate) mod interpolate;
pub(crate) mod templates;

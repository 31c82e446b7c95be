//! Compiles the JSON decoders and encoders of the largest types once, for all crates that use them.
//!
//! Below `opt-level = 2`, the compiler reuses an instance of a generic function that a dependency already has.
//! Decode these types, and those within them, with `serde_json::from_slice`: `from_str` and `from_value` would each
//! compile the whole decoder again.

use std::hint::black_box;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::resource::{Container, Event, Host, Service, Stack};
use crate::spec::StackSpec;

/// Never called. It only makes the compiler generate the instances in this crate.
#[used]
static INSTANCES: [fn(&[u8]); 6] =
    [codec::<StackSpec>, codec::<Stack>, codec::<Service>, codec::<Container>, codec::<Host>, codec::<Event>];

fn codec<T: Serialize + DeserializeOwned>(json: &[u8]) {
    if let Ok(value) = serde_json::from_slice::<T>(json) {
        black_box(&(serde_json::to_vec(&value), serde_json::to_value(&value)));
    }
}

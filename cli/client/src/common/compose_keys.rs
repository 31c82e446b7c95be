//! Translation of the API's field paths to the keys of a Compose file.

pub use remuda_compose::fields::{of_service_field, of_stack_field};

//! A stack as a Compose file that says everything: [`print()`], the opposite of [`crate::load`].
//!
//! What is printed means the same when it is read again, and prints the same then. Reading order: `stack`,
//! `service`, `engine` (what only an engine gives), `deploy`, `extension` (what Compose has no key for), `rancher` (the same as two files), `words` (values
//! as the readers take them). Every default that a reader of the file may want to know is written out.

mod brief;
mod deploy;
mod engine;
mod extension;
mod http;
mod protection;
mod rancher;
mod scaling;
mod service;
mod stack;
mod text;
mod words;

pub use brief::print_brief;
pub use rancher::print_two;
pub use stack::print;
pub use text::to_yaml;

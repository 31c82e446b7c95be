//! Real containers of a real engine: run with `cargo xtask test engine` (root).

mod adopt;
mod copies;
mod daemon_settings;
mod docker_run;
mod exec;
mod exits;
mod gate;
mod hands;
mod host;
mod logs;
mod pull;
mod run;
mod secrets;
mod trouble;
mod unwell;
mod volumes;

//! Generates the client of `remuda.v1.AgentLink`.

#[path = "../lib/api/grpc/service.rs"]
mod service;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=../lib/api/grpc/service.rs");
    tonic_build::manual::Builder::new().build_server(false).compile(&[service::agent_link(&[])]);
}

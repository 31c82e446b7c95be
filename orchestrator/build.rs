//! Generates the server stubs of `remuda.v1.AgentLink`.

#[path = "../lib/api/grpc/service.rs"]
mod service;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=../lib/api/grpc/service.rs");
    // src/link/assignments.rs and src/link/discovery.rs serve these routes without stubs.
    let link = service::agent_link(&["Assign", "Discover"]);
    tonic_build::manual::Builder::new().build_client(false).compile(&[link]);
}

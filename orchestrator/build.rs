//! Server stubs of `remuda.v1.AgentLink`, from the messages in `remuda_api::link`: no .proto file, no protoc.

use tonic_build::manual::{Builder, Method, Service};

fn method(name: &str, route: &str, input: &str, output: &str) -> tonic_build::manual::MethodBuilder {
    Method::builder()
        .name(name)
        .route_name(route)
        .input_type(format!("remuda_api::link::{input}"))
        .output_type(format!("remuda_api::link::{output}"))
        .codec_path("tonic_prost::ProstCodec")
}

fn main() {
    let link = Service::builder()
        .name("AgentLink")
        .package("remuda.v1")
        .method(method("join", "Join", "JoinRequest", "Credentials").build())
        .method(method("renew", "Renew", "RenewRequest", "Credentials").build())
        .method(method("leave", "Leave", "LeaveRequest", "LeaveReply").build())
        .method(method("permit", "Permit", "PermitRequest", "Permits").build())
        .method(method("docker_api", "DockerApi", "docker_api::ApiRequest", "docker_api::ApiResponse").build())
        .method(method("metadata", "Metadata", "metadata::MetadataRequest", "docker_api::ApiResponse").build())
        .method(method("resync", "Resync", "ResyncRequest", "ResyncReply").build())
        .method(method("manifest", "Manifest", "ContentRequest", "ImageManifest").build())
        .method(method("download", "Download", "ContentRequest", "Chunk").server_streaming().build())
        // `Assign` is served by src/link/assignments.rs.
        .method(method("report", "Report", "Report", "ReportEnd").client_streaming().build())
        .method(method("orders", "Orders", "OrdersRequest", "Order").server_streaming().build())
        .method(method("session", "Session", "Frame", "Frame").client_streaming().server_streaming().build())
        .build();
    Builder::new().build_client(false).compile(&[link]);
    println!("cargo:rerun-if-changed=build.rs");
}

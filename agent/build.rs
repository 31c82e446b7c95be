//! Generates the client of `remuda.v1.AgentLink`.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    generate_client();
}

fn generate_client() {
    let link = "remuda_api::link";
    let response = format!("{link}::docker_api::ApiResponse");
    let service = tonic_build::manual::Service::builder()
        .package("remuda.v1")
        .name("AgentLink")
        .method(method("join", "Join", &format!("{link}::JoinRequest"), &format!("{link}::Credentials")).build())
        .method(method("renew", "Renew", &format!("{link}::RenewRequest"), &format!("{link}::Credentials")).build())
        .method(method("leave", "Leave", &format!("{link}::LeaveRequest"), &format!("{link}::LeaveReply")).build())
        .method(method("permit", "Permit", &format!("{link}::PermitRequest"), &format!("{link}::Permits")).build())
        .method(method("docker_api", "DockerApi", &format!("{link}::docker_api::ApiRequest"), &response).build())
        .method(method("metadata", "Metadata", &format!("{link}::metadata::MetadataRequest"), &response).build())
        .method(method("resync", "Resync", &format!("{link}::ResyncRequest"), &format!("{link}::ResyncReply")).build())
        .method(
            method(
                "discover",
                "Discover",
                &format!("{link}::discovery::DiscoverRequest"),
                &format!("{link}::discovery::Directory"),
            )
            .server_streaming()
            .build(),
        )
        .method(
            method("assign", "Assign", &format!("{link}::AssignRequest"), "crate::link::packed::Packed")
                .server_streaming()
                .build(),
        )
        .method(
            method("assign_skimmed", "Assign", &format!("{link}::AssignRequest"), "crate::link::skimmed::Skimmed")
                .server_streaming()
                .build(),
        )
        .method(
            method("report", "Report", &format!("{link}::Report"), &format!("{link}::ReportEnd"))
                .client_streaming()
                .build(),
        )
        .method(
            method("orders", "Orders", &format!("{link}::OrdersRequest"), &format!("{link}::Order"))
                .server_streaming()
                .build(),
        )
        .method(
            method("session", "Session", &format!("{link}::Frame"), &format!("{link}::Frame"))
                .client_streaming()
                .server_streaming()
                .build(),
        )
        .method(
            method("manifest", "Manifest", &format!("{link}::ContentRequest"), &format!("{link}::ImageManifest"))
                .build(),
        )
        .method(
            method("download", "Download", &format!("{link}::ContentRequest"), &format!("{link}::Chunk"))
                .server_streaming()
                .build(),
        )
        .build();
    tonic_build::manual::Builder::new().build_server(false).compile(&[service]);
}

fn method(name: &str, route: &str, input: &str, output: &str) -> tonic_build::manual::MethodBuilder {
    tonic_build::manual::Method::builder()
        .name(name)
        .route_name(route)
        .input_type(input)
        .output_type(output)
        .codec_path("tonic_prost::ProstCodec")
}

//! The methods of the gRPC service `remuda.v1.AgentLink`. The build scripts of the agent and the server include this
//! file. The messages are Rust types, so there is no .proto file and no protoc.

use tonic_build::manual::{Method, Service};

#[derive(Clone, Copy)]
enum Streaming {
    Unary,
    Client,
    Server,
    Both,
}

/// Function name, route, request, response and streaming mode. Types are in `remuda_api::link`, except that the agent
/// decodes assignments with its own.
const METHODS: &[(&str, &str, &str, &str, Streaming)] = &[
    ("join", "Join", "JoinRequest", "Credentials", Streaming::Unary),
    ("renew", "Renew", "RenewRequest", "Credentials", Streaming::Unary),
    ("leave", "Leave", "LeaveRequest", "LeaveReply", Streaming::Unary),
    ("permit", "Permit", "PermitRequest", "Permits", Streaming::Unary),
    ("docker_api", "DockerApi", "docker_api::ApiRequest", "docker_api::ApiResponse", Streaming::Unary),
    ("metadata", "Metadata", "metadata::MetadataRequest", "docker_api::ApiResponse", Streaming::Unary),
    ("resync", "Resync", "ResyncRequest", "ResyncReply", Streaming::Unary),
    ("discover", "Discover", "discovery::DiscoverRequest", "discovery::Directory", Streaming::Server),
    ("assign", "Assign", "ResumeRequest", "crate::link::packed::Packed", Streaming::Server),
    ("assign_skimmed", "Assign", "ResumeRequest", "crate::link::skimmed::Skimmed", Streaming::Server),
    ("report", "Report", "Report", "ReportEnd", Streaming::Client),
    ("orders", "Orders", "OrdersRequest", "Order", Streaming::Server),
    ("slow_backends", "SlowBackends", "SlowBackendsRequest", "SlowBackends", Streaming::Server),
    ("session", "Session", "Frame", "Frame", Streaming::Both),
    ("manifest", "Manifest", "ContentRequest", "ImageManifest", Streaming::Unary),
    ("download", "Download", "ContentRequest", "Chunk", Streaming::Server),
];

/// The service without the methods of `omitted_routes`.
pub fn agent_link(omitted_routes: &[&str]) -> Service {
    let mut service = Service::builder().package("remuda.v1").name("AgentLink");
    for &(name, route, request, response, streaming) in METHODS {
        if omitted_routes.contains(&route) {
            continue;
        }
        let method = Method::builder()
            .name(name)
            .route_name(route)
            .input_type(type_path(request))
            .output_type(type_path(response))
            .codec_path("tonic_prost::ProstCodec");
        let method = match streaming {
            Streaming::Unary => method,
            Streaming::Client => method.client_streaming(),
            Streaming::Server => method.server_streaming(),
            Streaming::Both => method.client_streaming().server_streaming(),
        };
        service = service.method(method.build());
    }
    service.build()
}

fn type_path(name: &str) -> String {
    if name.starts_with("crate::") { name.to_owned() } else { format!("remuda_api::link::{name}") }
}

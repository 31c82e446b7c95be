//! Requests to Rancher's metadata API, which an agent relays to the server. The reply is a
//! [`super::docker_api::ApiResponse`].

#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MetadataRequest {
    /// The container that has the request's source address. Empty for a client in the host's network namespace.
    #[prost(string, tag = "1")]
    pub container: String,
    /// The percent-encoded path, without the query.
    #[prost(string, tag = "2")]
    pub path: String,
    /// Whether the client wants JSON instead of plain text.
    #[prost(bool, tag = "3")]
    pub is_json: bool,
}

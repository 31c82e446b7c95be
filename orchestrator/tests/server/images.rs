//! Pushed images: the upload through the API, and the download by the hosts of one environment.

use remuda_api::image::{Chunk, ContentRequest, Image, ImageManifest};
use remuda_api::spec::ServiceSpec;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::common::{Api, Fleet, facts, server_stream, unary};

const PATH: &str = "/v1/images/localhost%2Fapp";

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

fn blob(content: &[u8]) -> Value {
    json!({"digest": digest(content), "size_bytes": content.len()})
}

async fn upload(api: &Api, digest: &str, content: &[u8]) -> u16 {
    let request = api.client.put(format!("{}/v1/image-blobs/{digest}", api.base)).bearer_auth(&api.key);
    request.body(content.to_vec()).send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pushed_image_survives_a_restart_and_reaches_only_the_hosts_of_its_environment() {
    let mut fleet = Fleet::start().await;
    // Larger than the limit for JSON bodies.
    let layer = vec![7; 5 << 20];
    let config = json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": [digest(&layer)]}});
    let config = config.to_string().into_bytes();
    let manifest = json!({"config": blob(&config), "layers": [blob(&layer)]});
    assert_eq!(upload(&fleet.api, &digest(&layer), b"damaged").await, 422);
    assert_eq!(upload(&fleet.api, &digest(&config), &config).await, 204);
    let incomplete = fleet.api.send("PUT", PATH, Some(manifest.clone())).await;
    assert_eq!(incomplete, (200, json!({"missing": [digest(&layer)]})));
    assert_eq!(fleet.api.get::<Vec<Image>>("/v1/images").await, []);
    assert_eq!(upload(&fleet.api, &digest(&layer), &layer).await, 204);
    assert_eq!(fleet.api.send("PUT", PATH, Some(manifest.clone())).await, (200, json!({"missing": []})));

    fleet.restart().await;
    let api = Api::new(fleet.server());
    api.up("shop", json!({"web": {"image": "localhost/app"}})).await;
    let spec: ServiceSpec = api.get("/v1/services/shop/web/spec").await;
    assert_eq!((spec.image_digest, spec.image_is_pushed), (Some(digest(&config)), true));
    assert_eq!(api.send("DELETE", PATH, None).await.0, 204);
    assert_eq!(api.send("DELETE", PATH, None).await.0, 404);

    let request = |content: &[u8]| ContentRequest { digest: digest(content) };
    let mut host = fleet.client(&fleet.join(&fleet.token(), facts()).await.unwrap()).await;
    let served: ImageManifest = unary(&mut host, "Manifest", request(&config)).await.unwrap();
    assert_eq!(json!(served), manifest);
    let mut chunks = server_stream::<_, Chunk>(&mut host, "Download", request(&layer)).await.unwrap();
    let mut downloaded = Vec::new();
    while let Some(chunk) = chunks.message().await.unwrap() {
        downloaded.extend(chunk.data);
    }
    assert_eq!(digest(&downloaded), digest(&layer));

    assert_eq!(api.send("POST", "/v1/environments", Some(json!({"name": "staging"}))).await.0, 200);
    let staging = Api::in_environment(fleet.server(), "staging");
    assert_eq!(staging.send("PUT", PATH, Some(manifest)).await.1["missing"].as_array().map(Vec::len), Some(2));
    let (_, token) = staging.send("POST", "/v1/tokens", Some(json!({"uses": 1, "ttl_s": 600}))).await;
    let mut other = fleet.client(&fleet.join(token["token"].as_str().unwrap(), facts()).await.unwrap()).await;
    let refused = server_stream::<_, Chunk>(&mut other, "Download", request(&layer)).await;
    assert_eq!(refused.err().map(|status| status.code()), Some(tonic::Code::NotFound));
}

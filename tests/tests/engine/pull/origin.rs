//! Which image a name refers to, and whether credentials are valid, on both of Docker's image stores.

use std::net::TcpListener;

use remuda_agent::runtime::docker::ImageRequest;
use remuda_api::image::{LoginCheck, Resolution, ResolveOrder, pinned};
use remuda_lab::engine::release::ENGINE_26;
use remuda_tests::engine::{Engine, Options};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_images_and_credentials_are_recognised_on_the_classic_store() -> Result<()> {
    let engine = shared().await?;
    a_local_image_takes_precedence(&engine).await?;
    wrong_credentials_are_rejected(&engine).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs --full"]
async fn local_images_and_credentials_are_recognised_on_the_containerd_store() -> Result<()> {
    // The lock keeps the other test off the registry's port.
    let _shared = shared().await?;
    let engine =
        Engine::start(Options { release: Some(&ENGINE_26), has_containerd_store: true, ..Options::default() })?;
    assert!(engine.docker(&["info", "--format", "{{.DriverStatus}}"])?.contains("io.containerd.snapshotter"));
    a_local_image_takes_precedence(&engine).await?;
    wrong_credentials_are_rejected(&engine).await
}

async fn a_local_image_takes_precedence(engine: &Engine) -> Result<()> {
    // The containerd store falls back to HTTP only if the HTTPS port answers in plain text.
    let registry =
        Registry::serve(vec![TcpListener::bind("127.0.0.1:80")?, TcpListener::bind("127.0.0.1:443")?], None)?;
    let host = Host::of(engine)?;
    let runtimes = host.runtimes().await?;
    let images = runtimes.images().context("no engine")?;
    let resolve = async |name: &str, ignores_local| {
        let order = ResolveOrder { image: format!("localhost/{name}:1"), ignores_local, ..ResolveOrder::default() };
        images.resolve(&order).await.map_err(anyhow::Error::msg)
    };
    for name in ["built", "pulled"] {
        registry.put(name, "1", image::busybox()?)?;
    }
    engine.import("localhost/built:1", &["ENV BUILT=here"])?;
    assert_eq!((resolve("built", false).await?, registry.asked()), (Resolution::Local, 0));
    assert!(matches!(resolve("built", true).await?, Resolution::Found(_)));

    let Resolution::Found(found) = resolve("pulled", false).await? else { anyhow::bail!("the tag is not resolved") };
    let image = pinned("localhost/pulled:1", &found.digest, false);
    images.prefetch(ImageRequest { image: &image, platform: "", pull: "" }).await.map_err(anyhow::Error::msg)?;
    assert_eq!(resolve("pulled", false).await?, Resolution::Found(found), "a pulled image is not a local build");
    engine.import("localhost/pulled:1", &["ENV BUILT=later"])?;
    assert_eq!(resolve("pulled", false).await?, Resolution::Local);
    Ok(())
}

async fn wrong_credentials_are_rejected(engine: &Engine) -> Result<()> {
    let registry = Registry::start(Some("reader:right")).await?;
    let image = registry.put("private", "1", image::busybox()?)?;
    let host = Host::of(engine)?;
    let runtimes = host.runtimes().await?;
    let images = runtimes.images().context("no engine")?;
    let (right, wrong) = (login(&registry, "right").remove(0), login(&registry, "wrong").remove(0));
    assert_eq!(images.check_login(&right).await, Ok(LoginCheck::Accepted));
    let check = images.check_login(&wrong).await;
    assert!(matches!(check, Ok(LoginCheck::Rejected(_))), "{check:?}");

    runtimes.log_in(&[wrong]);
    let order = ResolveOrder { image, accepts_unauthorized: true, ..ResolveOrder::default() };
    assert!(matches!(images.resolve(&order).await, Ok(Resolution::Unauthorized(_))));
    let of_old_server = ResolveOrder { accepts_unauthorized: false, ..order.clone() };
    assert!(matches!(images.resolve(&of_old_server).await, Ok(Resolution::Rejected(_))));
    let just_logged_in = ResolveOrder { login: Some(right.clone()), ..order };
    assert!(matches!(images.resolve(&just_logged_in).await, Ok(Resolution::Found(_))));
    registry.fail_with(Some(503));
    assert!(images.check_login(&right).await.is_err(), "an outage is no rejection");
    Ok(())
}

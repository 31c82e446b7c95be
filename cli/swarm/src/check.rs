//! Requests published ports and sites, to compare what answers before and after an import.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http_body_util::Empty;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::record::{Site, Target};

/// A slower site counts as not answering.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A firewall that drops packets makes every request wait for its timeout.
const REQUESTS_AT_ONCE: usize = 64;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The targets that answer now.
pub async fn answering(mut targets: BTreeSet<Target>) -> BTreeSet<Target> {
    for (target, _) in failures(targets.clone()).await {
        targets.remove(&target);
    }
    targets
}

/// Repeats the requests until each target has answered once. Returns the errors of those that have not within `limit`.
pub async fn await_all(mut targets: BTreeSet<Target>, limit: Duration) -> Vec<String> {
    let deadline = Instant::now() + limit;
    loop {
        let failed = failures(targets).await;
        if failed.is_empty() || Instant::now() > deadline {
            return failed.into_iter().map(|(target, why)| format!("{target}: {why}")).collect();
        }
        targets = failed.into_iter().map(|(target, _)| target).collect();
        sleep(RETRY_INTERVAL).await;
    }
}

async fn failures(targets: BTreeSet<Target>) -> Vec<(Target, String)> {
    let attempt = |target: Target| async move {
        match timeout(REQUEST_TIMEOUT, request(&target)).await {
            Ok(answer) => answer.err().map(|error| (target, error.to_string())),
            Err(_) => Some((target, format!("no response within {} s", REQUEST_TIMEOUT.as_secs()))),
        }
    };
    let results: Vec<_> = futures::stream::iter(targets).map(attempt).buffered(REQUESTS_AT_ONCE).collect().await;
    results.into_iter().flatten().collect()
}

async fn request(target: &Target) -> Fallible<()> {
    let stream = TcpStream::connect(target.address).await?;
    let Some(site) = &target.site else { return Ok(()) };
    let status = match site.is_tls {
        true => get(connector()?.connect(site.host.clone().try_into()?, stream).await?, site).await?,
        false => get(stream, site).await?,
    };
    // A proxy answers with these if it has no route or no backend.
    match status == StatusCode::NOT_FOUND || status.is_server_error() {
        true => Err(format!("status {status}").into()),
        false => Ok(()),
    }
}

/// The request carries no credentials, and the site may have a private authority.
fn connector() -> Fallible<TlsConnector> {
    let builder = ClientConfig::builder_with_provider(Arc::new(remuda_tls::provider()));
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(remuda_tls::AcceptAny::default()));
    Ok(Arc::new(builder.with_no_client_auth()).into())
}

async fn get(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, site: &Site) -> Fallible<StatusCode> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let request = Request::get(&site.path).header("Host", &site.host).header("User-Agent", "remuda-import");
    Ok(sender.send_request(request.body(Empty::<Bytes>::new())?).await?.status())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A server whose status is the first label of the requested host name.
    async fn serve(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut buffer = [0; 4096];
            let length = stream.read(&mut buffer).await.unwrap_or(0);
            let head = String::from_utf8_lossy(&buffer[..length]).into_owned();
            let status = head.split_once("host: ").map_or("400", |(_, rest)| &rest[..3]);
            let _ = stream.write_all(format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n").as_bytes()).await;
        }
    }

    #[tokio::test]
    async fn a_login_or_a_redirect_is_an_answer_but_the_error_of_a_proxy_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(serve(listener));
        let site = |status, is_tls| Target {
            address,
            site: Some(Site { host: format!("{status}.test"), path: "/".into(), is_tls }),
        };
        let good =
            BTreeSet::from([Target { address, site: None }, site(200, false), site(302, false), site(401, false)]);
        let all = good.iter().cloned().chain([site(404, false), site(502, false), site(200, true)]).collect();
        assert_eq!(answering(all).await, good);
        let errors = await_all([site(200, false), site(404, false)].into(), Duration::ZERO).await;
        assert_eq!(errors, [format!("http://404.test/ at {address}: status 404 Not Found")]);
        server.abort();
    }
}

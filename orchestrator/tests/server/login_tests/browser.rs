//! As much of a browser as a login needs: cookies and redirects, on loopback only.

use std::collections::BTreeMap;

use reqwest::{RequestBuilder, Url};
use serde_json::Value;

use super::world::World;

pub struct Browser {
    pub client: reqwest::Client,
    /// By origin and name.
    pub cookies: BTreeMap<(String, String), String>,
}

pub struct Page {
    pub status: u16,
    pub text: String,
    /// The target of a redirect.
    pub location: Option<Url>,
}

impl Browser {
    pub fn new(world: &World, provider_ca: &str) -> Browser {
        let roots = [&world.fleet.ca(), provider_ca].map(|pem| reqwest::Certificate::from_pem(pem.as_bytes()).unwrap());
        let builder = reqwest::Client::builder().tls_certs_only(roots).redirect(reqwest::redirect::Policy::none());
        Browser { client: builder.no_proxy().build().unwrap(), cookies: BTreeMap::new() }
    }

    /// Sends one request.
    pub async fn send(&mut self, request: RequestBuilder) -> Page {
        let mut request = request.build().unwrap();
        let (url, origin) = (request.url().clone(), request.url().origin().ascii_serialization());
        assert!(origin.starts_with("https://127."), "{url}");
        let own = self.cookies.iter().filter(|((of, _), value)| *of == origin && !value.is_empty());
        let cookies: Vec<String> = own.map(|((_, name), value)| format!("{name}={value}")).collect();
        request.headers_mut().insert("cookie", cookies.join("; ").parse().unwrap());
        let response = self.client.execute(request).await.unwrap();
        for line in response.headers().get_all("set-cookie") {
            let (name, value) = line.to_str().unwrap().split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.insert((origin.clone(), name.to_owned()), value.to_owned());
        }
        let location = response.headers().get("location").map(|target| url.join(target.to_str().unwrap()).unwrap());
        Page { status: response.status().as_u16(), location, text: response.text().await.unwrap() }
    }

    pub async fn get(&mut self, url: &str) -> Page {
        self.send(self.client.get(url)).await
    }

    /// Follows redirects, but not to a URL whose path starts with `stop`.
    pub async fn follow(&mut self, mut page: Page, stop: &str) -> Page {
        while let Some(url) = page.location.clone().filter(|url| !url.path().starts_with(stop)) {
            page = self.get(url.as_str()).await;
        }
        page
    }

    /// Logs in at the provider. Returns the callback URL, which it has not opened yet.
    pub async fn authorize(&mut self, world: &World, provider: &str) -> Url {
        let first = self.get(&format!("{}/v1/login/browser/{provider}", world.fleet.api.base)).await;
        let page = self.follow(first, "/v1/login/callback/").await;
        let callback = page.location.unwrap_or_else(|| panic!("no callback: {} {}", page.status, page.text));
        if let Some((_, code)) = callback.query_pairs().find(|(name, _)| name == "code") {
            world.secret(&code);
        }
        callback
    }

    /// Returns the status and body of the last page, which is `/v1/whoami` after a success.
    pub async fn finish(&mut self, world: &World, callback: &Url) -> (u16, Value) {
        let page = self.get(callback.as_str()).await;
        let page = self.follow(page, "/nowhere").await;
        for (_, token) in self.cookies.iter().filter(|((_, name), _)| name == remuda_login::cookie::SESSION) {
            world.secret(token);
        }
        (page.status, serde_json::from_str(&page.text).unwrap_or_default())
    }

    pub async fn log_in(&mut self, world: &World, provider: &str) -> (u16, Value) {
        let callback = self.authorize(world, provider).await;
        self.finish(world, &callback).await
    }
}

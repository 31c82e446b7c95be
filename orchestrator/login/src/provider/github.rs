//! GitHub and GitHub Enterprise Server. An organisation is the group `ORG`, and a team is `ORG/SLUG`.

use http::{HeaderMap, header};
use remuda_api::login::GitHubSettings;
use reqwest::Url;
use serde_json::{Value, json};

use super::client::{self, Reply, text};
use crate::Error;
use crate::sessions::Account;
use crate::users::GROUPS_MAX;

pub(super) const SCOPE: &str = "read:org";
/// The largest page size that GitHub offers.
const PAGE_ROWS: usize = 100;
/// Enough for [`GROUPS_MAX`] rows at GitHub's default page size of 30.
const PAGES_MAX: usize = GROUPS_MAX.div_ceil(30);

pub(super) fn metadata(settings: &GitHubSettings) -> Value {
    let base = settings.url.trim_end_matches('/');
    json!({
        "authorization_endpoint": format!("{base}/login/oauth/authorize"),
        "device_authorization_endpoint": format!("{base}/login/device/code"),
        "token_endpoint": format!("{base}/login/oauth/access_token"),
        "token_endpoint_auth_methods_supported": ["client_secret_post"],
    })
}

fn api_url(settings: &GitHubSettings) -> String {
    let base = settings.url.trim_end_matches('/');
    match base.strip_prefix("https://") {
        Some(host) if host == "github.com" || host.ends_with(".ghe.com") => format!("https://api.{host}"),
        _ => format!("{base}/api/v3"),
    }
}

pub(super) async fn account(http: &reqwest::Client, settings: &GitHubSettings, token: &str) -> Result<Account, Error> {
    let api = api_url(settings);
    let user = get(http, &format!("{api}/user"), token).await?.json;
    let subject = user["id"].as_u64().ok_or_else(|| Error::provider("its response has no `id`"))?.to_string();
    let mut groups = Vec::new();
    for organisation in list(http, &format!("{api}/user/orgs"), token).await? {
        groups.push(text(&organisation, "login")?.to_lowercase());
    }
    for team in list(http, &format!("{api}/user/teams"), token).await? {
        groups.push(format!("{}/{}", text(&team["organization"], "login")?, text(&team, "slug")?).to_lowercase());
    }
    Ok(Account { name: text(&user, "login")?.to_lowercase(), subject, groups, ..Account::default() })
}

async fn get(http: &reqwest::Client, url: &str, token: &str) -> Result<Reply, Error> {
    let reply = client::send(http.get(url).bearer_auth(token)).await?;
    // A rate limit also has status 403.
    let is_suspended = reply.json["message"].as_str().is_some_and(|text| text.contains("account was suspended"));
    let is_rejected = reply.status == 401 || reply.status == 403 && is_suspended;
    reply.successful(&[token]).map_err(|error| if is_rejected { Error::rejected(error.message) } else { error })
}

/// The rows of all pages.
async fn list(http: &reqwest::Client, first: &str, token: &str) -> Result<Vec<Value>, Error> {
    let origin = |url: &str| Url::parse(url).ok().map(|url| url.origin());
    let (mut url, mut rows) = (format!("{first}?per_page={PAGE_ROWS}"), Vec::new());
    for _ in 0..PAGES_MAX {
        let reply = get(http, &url, token).await?;
        let Value::Array(page) = reply.json else { return Err(Error::provider(format!("{first} returned no list"))) };
        rows.extend(page);
        match next_page(&reply.headers) {
            None => return Ok(rows),
            Some(_) if rows.len() > GROUPS_MAX => break,
            Some(next) if origin(next) == origin(first) => url = next.to_owned(),
            Some(_) => return Err(Error::provider(format!("{first} links to a page on another server"))),
        }
    }
    Err(Error::forbidden(format!("the user is in more than {GROUPS_MAX} organisations or teams")))
}

/// From `Link: <URL>; rel="prev", <URL>; rel="next"`.
fn next_page(headers: &HeaderMap) -> Option<&str> {
    let mut links = headers.get(header::LINK)?.to_str().ok()?.split('<').filter_map(|link| link.split_once('>'));
    links.find(|(_, parameters)| parameters.contains("rel=\"next\"")).map(|(url, _)| url)
}

#[cfg(test)]
mod login_tests {
    use super::*;

    #[test]
    fn the_api_address_follows_from_the_web_address() {
        let api = |url: &str| api_url(&GitHubSettings { url: url.into(), client_id: String::new() });
        assert_eq!(api("https://github.com/"), "https://api.github.com");
        assert_eq!(api("https://git.example.com"), "https://git.example.com/api/v3");
    }
}

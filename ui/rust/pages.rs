//! The pages that work without the UI's files.

use bytes::Bytes;
use http::header::{ACCEPT, CACHE_CONTROL};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::{Files, INDEX, headers};

const HOW_TO_ADD: &str = "<p>The API and the <code>remuda</code> command work without it. \
    To add it, build it in a checkout of the same version, on any machine with Node.js 26 or later and npm:</p>
<pre>cd ui &amp;&amp; npm ci &amp;&amp; npm run build</pre>
<p>Copy <code>ui/dist</code> to each server, for example to <code>/usr/local/share/remuda/ui</code>, \
    and restart the server with this variable in its environment:</p>
<pre>REMUDA_UI_DIR=/usr/local/share/remuda/ui</pre>
<p>To embed the UI instead, install npm and build Remuda again:</p>
<pre>REMUDA_UI_REQUIRED=1 cargo install --locked --force --path cli</pre>";

/// The response to a login link that is not valid.
pub fn link_rejected() -> Response<Bytes> {
    let body = "<p>A link works once, and for a few minutes. Run <code>remuda ui</code> to get a new one.</p>
<p><a href=\"/\">Open Remuda</a> if this browser is already logged in, or to log in another way.</p>";
    page(StatusCode::UNAUTHORIZED, "This login link was already used or has expired", body)
}

/// The response to a failed login at a provider, if the client accepts HTML. `message` may contain the provider's text.
pub fn login_failed(request: &HeaderMap, status: StatusCode, message: &str) -> Option<Response<Bytes>> {
    let text = message.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let body = format!("<p>Error: {text}</p>\n<p><a href=\"/\">Back to the login page</a></p>");
    crate::lists(request, ACCEPT, "text/html").then(|| page(status, "The login failed", &body))
}

pub(crate) fn not_installed(files: &Files) -> Response<Bytes> {
    let cause = match files {
        Files::Embedded(_) => "This server was built without it, because npm was missing or failed.",
        Files::Directory(_) => "The directory in <code>REMUDA_UI_DIR</code> has no readable <code>index.html</code>.",
    };
    page(StatusCode::OK, "The web UI is not installed", &format!("<p>{cause}</p>\n{HOW_TO_ADD}"))
}

fn page(status: StatusCode, title: &str, body: &str) -> Response<Bytes> {
    let text = format!(
        "<!doctype html>
<html lang=\"en\">
<meta charset=\"utf-8\">
<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">
<meta name=\"color-scheme\" content=\"light dark\">
<link rel=\"icon\" href=\"data:,\">
<title>Remuda</title>
<main>
<h1>{title}</h1>
{body}
</main>
</html>
"
    );
    html(status, text)
}

pub(crate) fn html(status: StatusCode, text: String) -> Response<Bytes> {
    let mut response = headers::response(status, INDEX, text.into());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

//! The routes for logins, sessions, users, members and providers. Their logic is in [`remuda_login`].

mod entry;
pub(super) mod limits;
mod link;
mod members;
mod outcome;
mod providers;
mod sessions;
mod users;

use remuda_access::Permission::{Admin, Identity, Own, Public, Read};
use utoipa::OpenApi;

use super::route::{Route, delete, get, patch, post, put};

#[derive(OpenApi)]
#[openapi(paths(
    entry::methods,
    entry::with_password,
    entry::begin_on_device,
    entry::poll_device,
    entry::begin_in_browser,
    entry::finish_in_browser,
    link::create,
    link::redeem,
    sessions::whoami,
    sessions::log_out,
    sessions::list,
    sessions::revoke,
    users::change_password,
    users::list,
    users::show,
    users::create,
    users::change,
    users::remove,
    members::list,
    members::set,
    members::remove,
    providers::list,
    providers::show,
    providers::set,
    providers::remove,
))]
pub(super) struct Doc;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get("/v1/login/providers", "login.methods", Public, entry::methods),
        post("/v1/login", "user.login", Public, entry::with_password),
        post("/v1/login/device", "user.login", Public, entry::begin_on_device),
        post("/v1/login/device/token", "user.login", Public, entry::poll_device),
        get("/v1/login/browser/{provider}", "user.login", Public, entry::begin_in_browser),
        get("/v1/login/callback/{provider}", "user.login", Public, entry::finish_in_browser).audited(),
        get("/v1/login/link", "user.login", Public, link::redeem).audited(),
        post("/v1/ui/links", "session.link", Identity, link::create),
        get("/v1/whoami", "identity.read", Identity, sessions::whoami),
        post("/v1/logout", "user.logout", Identity, sessions::log_out),
        get("/v1/sessions", "session.list", Identity, sessions::list),
        delete("/v1/sessions/{id}", "session.revoke", Identity, sessions::revoke),
        put("/v1/password", "user.password", Identity, users::change_password),
        get("/v1/users", "user.list", Admin, users::list),
        get("/v1/users/{name}", "user.read", Admin, users::show),
        put("/v1/users/{name}", "user.create", Admin, users::create),
        patch("/v1/users/{name}", "user.change", Admin, users::change),
        delete("/v1/users/{name}", "user.remove", Admin, users::remove),
        get("/v1/members", "member.list", Read, members::list),
        put("/v1/members/{kind}/{name}", "member.set", Own, members::set),
        delete("/v1/members/{kind}/{name}", "member.remove", Own, members::remove),
        get("/v1/providers", "provider.list", Admin, providers::list),
        get("/v1/providers/{name}", "provider.read", Admin, providers::show),
        put("/v1/providers/{name}", "provider.set", Admin, providers::set),
        delete("/v1/providers/{name}", "provider.remove", Admin, providers::remove),
    ]
}

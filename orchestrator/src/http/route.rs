//! The declaration of a route. There is no way to declare one without a permission.

use std::sync::Arc;

use axum::handler::Handler;
use axum::routing::{MethodFilter, MethodRouter, on};
use remuda_access::Permission;

use super::request::guard::{Rule, Scope};
use crate::environments::Environments;

type All = Arc<Environments>;

pub(super) struct Route {
    /// In lower case, or `*` for all.
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) rule: Rule,
    pub(super) handler: MethodRouter<All>,
}

impl Route {
    fn new(
        method: &'static str,
        path: &'static str,
        action: &'static str,
        permission: Permission,
        handler: MethodRouter<All>,
    ) -> Route {
        let scope = match path {
            _ if path.contains("{stack}") => Scope::Stack,
            _ if path.starts_with("/v1/containers/{name}") => Scope::Container,
            _ if permission <= Permission::Identity => Scope::Open,
            _ => Scope::Environment,
        };
        let is_audited = !matches!(method, "get" | "*");
        Route { method, path, rule: Rule { action, permission, scope, is_audited }, handler }
    }

    /// Records successful requests although the method is GET.
    pub(super) fn audited(mut self) -> Route {
        self.rule.is_audited = true;
        self
    }

    /// Sets what a key that is limited to stacks may do. By default, it may use only paths that name its own objects.
    pub(super) fn scope(mut self, scope: Scope) -> Route {
        self.rule.scope = scope;
        self
    }
}

macro_rules! methods {
    ($($name:ident: $method:literal, $filter:expr;)*) => {$(
        /// `action` is the name of the operation in the audit log.
        pub(super) fn $name<H: Handler<T, All>, T: 'static>(
            path: &'static str,
            action: &'static str,
            permission: Permission,
            handler: H,
        ) -> Route {
            Route::new($method, path, action, permission, on($filter, handler))
        }
    )*};
}

const ANY: MethodFilter =
    MethodFilter::GET.or(MethodFilter::PUT).or(MethodFilter::POST).or(MethodFilter::PATCH).or(MethodFilter::DELETE);

methods! {
    get: "get", MethodFilter::GET;
    put: "put", MethodFilter::PUT;
    post: "post", MethodFilter::POST;
    patch: "patch", MethodFilter::PATCH;
    delete: "delete", MethodFilter::DELETE;
    any: "*", ANY;
}

//! Every route of the API with its name in the audit log and its permission.
//!
//! Keys that are limited to stacks can use a route with [`Scope::Open`]. Its handler must therefore filter or check what
//! belongs to a stack.

use remuda_access::Permission::{Admin, Block, Deploy, HostAccess, Identity, Manage, Own, Public, Read, ReadBlocks};

use super::access::{audit, hooks, quotas};
use super::admin::{
    addresses, backup, encryption, environment, environments, hosts, keys, metrics, notifiers, resync, rotation,
    servers, system,
};
use super::data::{blob_update, configs, images, networks, policy, registries, secrets, volumes};
use super::inspect::{doctor, events, exec, forward, logs, see};
use super::request::guard::Scope;
use super::route::{Route, any, delete, get, patch, post, put};
use super::workloads::{catalog, containers, placement, rebalance, rollout, services, stacks};
use super::{blocks, docker, ingress, login, openapi};

pub(super) fn all() -> impl Iterator<Item = Route> {
    let groups = [
        server(),
        access_control(),
        login::routes(),
        workloads(),
        data(),
        volume_data(),
        infrastructure(),
        observation(),
    ];
    groups.into_iter().flatten()
}

fn server() -> Vec<Route> {
    vec![
        get("/openapi.json", "openapi.read", Public, openapi::serve),
        get("/healthz", "health.read", Public, system::healthz),
        get("/readyz", "health.read", Public, system::readyz),
        get("/metrics", "metrics.read", Public, metrics::read),
        get("/v1/version", "version.read", Identity, system::version),
        get("/v1/ca", "ca.read", Identity, rotation::show),
        post("/v1/ca/rotate", "ca.rotate", HostAccess, rotation::rotate),
        get("/v1/environments", "environment.list", Identity, environments::list),
        post("/v1/environments", "environment.create", Admin, environments::create),
        delete("/v1/environments/{name}", "environment.remove", Admin, environments::remove),
        get("/v1/environment", "environment.read", Read, environment::show).scope(Scope::Open),
        patch("/v1/environment", "environment.change", Manage, environment::change),
        get("/v1/servers", "server.list", Read, servers::list),
        delete("/v1/servers/{name}", "server.remove", Admin, servers::remove),
        get("/v1/backup", "backup.create", Admin, backup::download).audited(),
        get("/v1/resync", "resync.read", Read, resync::show),
        post("/v1/resync", "resync.control", Manage, resync::order),
        get("/v1/encryption", "encryption.read", Read, encryption::show),
        post("/v1/encryption/rotate", "encryption.rotate", Manage, encryption::rotate),
        any("/v1/docker/{*path}", "docker.request", Read, docker::serve).scope(Scope::Open),
    ]
}

fn access_control() -> Vec<Route> {
    vec![
        get("/v1/keys", "key.list", Manage, keys::list),
        post("/v1/keys", "key.create", Own, keys::create),
        delete("/v1/keys/{name}", "key.revoke", Own, keys::revoke),
        get("/v1/audit", "audit.read", Own, audit::list),
        get("/v1/audit/retention", "audit.read", Own, audit::retention),
        put("/v1/audit/retention", "audit.configure", Admin, audit::set_retention),
        get("/v1/former-names", "former-name.list", Read, super::access::former_names::list).scope(Scope::Open),
        get("/v1/quotas", "quota.list", Read, quotas::list).scope(Scope::Open),
        put("/v1/quotas", "quota.set", Admin, quotas::set_environment),
        put("/v1/quotas/{stack}", "quota.set", Own, quotas::set_stack),
        get("/v1/hooks", "hook.list", Read, hooks::list).scope(Scope::Open),
        post("/v1/hooks", "hook.create", Deploy, hooks::create).scope(Scope::Open),
        delete("/v1/hooks/{name}", "hook.remove", Deploy, hooks::remove).scope(Scope::Open),
        post("/hooks/{secret}", "hook.trigger", Public, hooks::trigger),
    ]
}

fn workloads() -> Vec<Route> {
    vec![
        get("/v1/stacks", "stack.list", Read, stacks::list).scope(Scope::Open),
        get("/v1/stacks/{stack}", "stack.read", Read, stacks::show),
        put("/v1/stacks/{stack}", "stack.apply", Deploy, stacks::apply),
        delete("/v1/stacks/{stack}", "stack.remove", Deploy, stacks::remove),
        get("/v1/stacks/{stack}/spec", "stack.read", Read, stacks::spec),
        get("/v1/stacks/{stack}/compose", "stack.read", Read, super::workloads::compose::stack),
        get("/v1/stacks/{stack}/source", "stack.source", Deploy, super::workloads::source::show),
        delete("/v1/stacks/{stack}/source", "stack.remove-source", Deploy, super::workloads::source::remove),
        post("/v1/stacks/{stack}/plan", "stack.plan", Deploy, super::workloads::compose::plan),
        post("/v1/stacks/{stack}/undo", "stack.undo", Deploy, stacks::undo::undo),
        post("/v1/stacks/{stack}/install", "stack.install", Deploy, catalog::install),
        post("/v1/stacks/{stack}/upgrade", "stack.upgrade", Deploy, catalog::upgrade),
        get("/v1/catalogs", "catalog.list", Read, catalog::list).scope(Scope::Open),
        put("/v1/catalogs/{name}", "catalog.add", Manage, catalog::add),
        delete("/v1/catalogs/{name}", "catalog.remove", Manage, catalog::remove),
        post("/v1/catalogs/{name}/refresh", "catalog.refresh", Manage, catalog::refresh),
        get("/v1/catalog-entries", "catalog.read", Read, catalog::entries).scope(Scope::Open),
        get("/v1/catalog-entries/{catalog}/{entry}", "catalog.read", Read, catalog::entry).scope(Scope::Open),
        get("/v1/catalog-stacks", "stack.list", Read, catalog::installed).scope(Scope::Open),
        get("/v1/stacks/{stack}/logs", "stack.logs", Read, logs::stack),
        get("/v1/services", "service.list", Read, services::list).scope(Scope::Open),
        get("/v1/services/{stack}/{service}", "service.read", Read, services::show),
        patch("/v1/services/{stack}/{service}", "service.change", Deploy, super::workloads::service_patch::change),
        delete("/v1/services/{stack}/{service}", "service.remove", Deploy, services::remove),
        get("/v1/services/{stack}/{service}/spec", "service.read", Read, services::spec),
        get("/v1/services/{stack}/{service}/logs", "service.logs", Read, logs::service),
        get("/v1/services/{stack}/{service}/history", "service.read", Read, services::history),
        get("/v1/services/{stack}/{service}/why", "service.read", Read, placement::service),
        post("/v1/services/{stack}/{service}/start", "service.start", Deploy, services::start),
        post("/v1/services/{stack}/{service}/stop", "service.stop", Deploy, services::stop),
        post("/v1/services/{stack}/{service}/restart", "service.restart", Deploy, services::restart),
        get("/v1/services/{stack}/{service}/revisions", "service.read", Read, rollout::revisions),
        get(
            "/v1/services/{stack}/{service}/revisions/{revision}/compose",
            "service.read",
            Read,
            super::workloads::compose::revision,
        ),
        post("/v1/services/{stack}/{service}/rollout", "service.rollout", Deploy, rollout::order),
        get("/v1/services/{stack}/{service}/scaling", "service.read", Read, super::workloads::scaling::show),
        post("/v1/services/{stack}/{service}/run", "service.run", Deploy, super::workloads::scaling::run),
        delete(
            "/v1/services/{stack}/{service}/data/{host}",
            "service.abandon-data",
            Deploy,
            super::data::unnamed::abandon,
        ),
        post("/v1/scale", "service.scale", Deploy, services::scale).scope(Scope::Open),
        put("/v1/port-handover", "service.port-handover", HostAccess, super::workloads::port_handover::set),
        post("/v1/rebalance", "container.rebalance", Manage, rebalance::rebalance),
        get("/v1/containers", "container.list", Read, containers::list).scope(Scope::Open),
        get("/v1/containers/{name}", "container.read", Read, containers::show),
        post("/v1/containers/{name}/restart", "container.restart", Deploy, containers::restart),
        get("/v1/containers/{name}/why", "container.read", Read, placement::container),
        get("/v1/containers/{name}/logs", "container.logs", Read, logs::container),
        get("/v1/containers/{name}/exec", "container.exec", Deploy, exec::open).audited(),
        get("/v1/containers/{name}/forward", "container.forward", Deploy, forward::open).audited(),
        get("/v1/containers/{name}/dns", "container.dns", Read, containers::dns),
    ]
}

fn data() -> Vec<Route> {
    vec![
        get("/v1/volumes", "volume.list", Read, volumes::list).scope(Scope::Open),
        post("/v1/volumes", "volume.create", Deploy, volumes::create),
        get("/v1/volumes/{name}", "volume.read", Read, volumes::show).scope(Scope::Open),
        delete("/v1/volumes/{name}", "volume.remove", Deploy, volumes::remove),
        post("/v1/volumes/{name}/adopt", "volume.adopt", Manage, volumes::adopt),
        get("/v1/networks", "network.list", Read, networks::list).scope(Scope::Open),
        post("/v1/networks", "network.create", Deploy, networks::create),
        get("/v1/networks/{name}", "network.read", Read, networks::show),
        delete("/v1/networks/{name}", "network.remove", Deploy, networks::remove),
        get("/v1/registries", "registry.list", Read, registries::list),
        get("/v1/registries/{address}", "registry.read", Read, registries::show),
        put("/v1/registries/{address}", "registry.login", Manage, registries::login),
        delete("/v1/registries/{address}", "registry.logout", Manage, registries::logout),
        get("/v1/images", "image.list", Read, images::list).scope(Scope::Open),
        put("/v1/images/{name}", "image.push", Deploy, images::push).scope(Scope::Open),
        delete("/v1/images/{name}", "image.remove", Deploy, images::remove),
        put("/v1/image-blobs/{digest}", "image.upload", Deploy, images::upload).scope(Scope::Open),
        get("/v1/secrets", "secret.list", Read, secrets::list),
        post("/v1/secrets", "secret.create", Deploy, secrets::create),
        get("/v1/secrets/{name}", "secret.read", Read, secrets::show),
        put("/v1/secrets/{name}", "secret.update", Deploy, super::data::blob_value::secret),
        patch("/v1/secrets/{name}", "secret.change", Deploy, blob_update::secret),
        delete("/v1/secrets/{name}", "secret.remove", Deploy, secrets::remove),
        get("/v1/configs", "config.list", Read, configs::list),
        post("/v1/configs", "config.create", Deploy, configs::create),
        get("/v1/configs/{name}", "config.read", Read, configs::show),
        put("/v1/configs/{name}", "config.update", Deploy, super::data::blob_value::config),
        patch("/v1/configs/{name}", "config.change", Deploy, blob_update::config),
        delete("/v1/configs/{name}", "config.remove", Deploy, configs::remove),
    ]
}

fn volume_data() -> Vec<Route> {
    use volumes::{archive, copies, operations, snapshots, targets};
    let checked_by_handler = [
        post("/v1/volumes/{name}/move", "volume.move", Deploy, operations::relocate),
        post("/v1/volumes/{name}/backup", "volume.backup", Deploy, operations::backup),
        post("/v1/volumes/{name}/restore", "volume.restore", Deploy, operations::restore),
        post("/v1/volumes/{name}/export", "volume.export", Deploy, operations::export),
        post("/v1/volumes/{name}/import", "volume.import", Deploy, operations::import),
        post("/v1/volumes/{name}/failover", "volume.failover", Deploy, operations::failover),
        post("/v1/volumes/{name}/verify", "volume.verify", Deploy, operations::verify),
        post("/v1/volumes/{name}/revert", "volume.revert", Deploy, operations::revert),
        get("/v1/volumes/{name}/snapshots", "volume.snapshots", Deploy, snapshots::of_volume),
        delete("/v1/volumes/{name}/copies", "volume.remove-copies", Deploy, copies::remove),
        get("/v1/volume-operations", "volume.operations", Read, operations::list),
        get("/v1/volume-operations/{id}", "volume.operations", Read, operations::show),
        delete("/v1/volume-operations/{id}", "volume.cancel", Deploy, operations::cancel),
        get("/v1/volume-operations/{id}/archive", "volume.download", Deploy, archive::download).audited(),
        put("/v1/volume-operations/{id}/archive", "volume.upload", Deploy, archive::upload),
        get("/v1/volume-targets", "target.list", Deploy, targets::list),
        get("/v1/volume-targets/{name}/snapshots", "volume.snapshots", Deploy, snapshots::of_target),
    ];
    let administered = [
        post("/v1/volume-targets", "target.add", Admin, targets::add),
        delete("/v1/volume-targets/{name}", "target.remove", Admin, targets::remove),
        post("/v1/volume-targets/{name}/check", "target.check", Admin, targets::check),
        post("/v1/volume-targets/{name}/forget", "target.forget", Admin, targets::forget),
    ];
    checked_by_handler.into_iter().map(|route| route.scope(Scope::Open)).chain(administered).collect()
}

fn infrastructure() -> Vec<Route> {
    vec![
        get("/v1/hosts", "host.list", Read, hosts::list).scope(Scope::Open),
        get("/v1/hosts/{name}", "host.read", Read, hosts::show),
        patch("/v1/hosts/{name}", "host.change", Manage, hosts::change),
        delete("/v1/hosts/{name}", "host.remove", Manage, hosts::remove),
        get("/v1/hosts/{name}/drain-plan", "host.read", Read, hosts::drain_plan),
        post("/v1/hosts/{name}/promote", "host.promote", Admin, servers::promote),
        get("/v1/hosts/{name}/swarm", "swarm.read", Admin, super::data::swarm::show),
        post("/v1/hosts/{name}/swarm/secrets", "swarm.import-secret", Admin, super::data::swarm::import_secret),
        post("/v1/hosts/{name}/swarm/prepare", "swarm.prepare", Admin, super::data::swarm::prepare),
        delete("/v1/path-mtu", "host.reset-mtu", Manage, hosts::reset_path_mtu),
        post("/v1/tokens", "token.create", HostAccess, system::create_token),
        get("/v1/policy", "policy.read", Read, policy::show),
        put("/v1/policy", "policy.set", Manage, policy::set),
        post("/v1/policy/allow", "policy.allow", Deploy, super::data::policy_rules::allow),
        get("/v1/policy/suggestions/{name}", "policy.read", Read, super::data::policy_rules::suggest),
        post("/v1/policy/suggestions/{name}", "policy.adopt", Deploy, super::data::policy_rules::adopt),
        get("/v1/ingress", "ingress.read", Read, ingress::show),
        put("/v1/ingress", "ingress.enable", HostAccess, ingress::enable),
        delete("/v1/ingress", "ingress.disable", HostAccess, ingress::disable),
        get("/v1/ingress/trace", "ingress.read", Read, ingress::trace),
        get("/v1/certificates", "certificate.list", Read, ingress::list_certificates),
        post("/v1/certificates", "certificate.import", Manage, ingress::import_certificates),
        put("/v1/certificates/{name}", "certificate.store", Manage, ingress::store_certificate),
        delete("/v1/certificates/{name}", "certificate.remove", Manage, ingress::remove_certificate),
        put("/v1/server-certificates/{name}", "certificate.server", Admin, ingress::set_server_certificate),
        get("/v1/addresses", "address.list", Read, addresses::list),
        post("/v1/addresses", "address.add", Manage, addresses::add),
        delete("/v1/addresses/{address}", "address.remove", Manage, addresses::remove),
        get("/v1/blocks", "block.list", ReadBlocks, blocks::list),
        post("/v1/blocks", "block.add", Block, blocks::add),
        delete("/v1/blocks", "block.remove", Block, blocks::remove),
        put("/v1/block-lists/{name}", "block.import", Block, blocks::replace_list),
        delete("/v1/block-lists/{name}", "block.remove-list", Block, blocks::remove_list),
    ]
}

fn observation() -> Vec<Route> {
    vec![
        get("/v1/status", "status.read", Read, super::inspect::status::show).scope(Scope::Open),
        get("/v1/problems", "status.read", Read, super::inspect::status::problems).scope(Scope::Open),
        get("/v1/notifiers", "notifier.list", Read, notifiers::list),
        put("/v1/notifiers/{name}", "notifier.set", Admin, notifiers::set),
        delete("/v1/notifiers/{name}", "notifier.remove", Admin, notifiers::remove),
        post("/v1/notifiers/{name}/test", "notifier.test", Admin, notifiers::test),
        get("/v1/hosts/{name}/why", "host.read", Read, super::inspect::status::host_impact),
        get("/v1/events", "event.list", Read, events::list).scope(Scope::Open),
        get("/v1/watch", "event.watch", Read, events::watch).scope(Scope::Open),
        get("/v1/doctor", "host.check", Read, doctor::check),
        get("/v1/connections", "traffic.read", Read, policy::connections),
        get("/v1/trace", "traffic.trace", Read, see::trace),
        get("/v1/flows", "traffic.read", Read, see::flows),
        get("/v1/drops", "traffic.read", Read, see::drops),
        get("/v1/traffic", "traffic.read", Read, see::traffic).scope(Scope::StackInQuery),
        get("/v1/clients", "traffic.read", Read, blocks::clients),
        get("/v1/backends", "traffic.read", Read, super::inspect::backends::list).scope(Scope::StackInQuery),
        get("/v1/map", "traffic.read", Read, super::inspect::stats::service_map),
        get("/v1/stats", "stats.read", Read, super::inspect::stats::show).scope(Scope::Open),
        get("/v1/stats/history", "stats.read", Read, super::inspect::stats::history).scope(Scope::Open),
        get("/v1/metrics", "metrics.read", Read, super::inspect::prometheus::environment),
        get("/v1/hosts/{name}/metrics", "metrics.read", Read, super::inspect::prometheus::host),
        get("/v1/prometheus/targets", "metrics.read", Read, super::inspect::prometheus::targets),
        get("/v1/names", "traffic.read", Read, see::names),
    ]
}

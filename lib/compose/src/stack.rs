//! The file as a whole: sections, services, networks, and what must hold between services. Begin at [`read`].

pub(crate) mod contents;
mod extension;
pub(crate) mod identity;
mod service;

use std::collections::{BTreeMap, HashMap};

use remuda_api::blob::BlobKind;
use remuda_api::names;
use remuda_api::spec::{Protocol, StackSpec};

use crate::container::build::Build;
use crate::document::context::{Context, Dependency, Published};
use crate::document::field::Field;
use crate::document::limits::{FILE_MAX_BYTES, FILES_MAX, FILES_MAX_BYTES};
use crate::document::problem::{Problem, shown};
use crate::document::report::Place;
use crate::document::sources::{Dialect, SourceFile};
use crate::document::value::Node;
use crate::network::{links, networks, ports};
use crate::project::format::Format;
use crate::project::{self, Project};
use crate::project::{profiles, project_name};
use crate::scheduling::{depends_on, sidekicks};
use crate::storage::{blobs, volumes, volumes_from};
use crate::variables::templates;
use crate::yaml::parse;
use crate::{catalog, keys, rancher};

/// The stack the files describe, and how to build its images; what is wrong goes to the report, and the result then
/// means nothing.
pub(crate) fn read(context: &mut Context) -> (StackSpec, Vec<Build>) {
    let mut builds = Vec::new();
    context.report.is_lenient = context.is_entry;
    let (files, rancher) = (context.sources.files, context.sources.rancher);
    let is_readable = check_files(files, rancher, context)
        && (rancher.is_none() || rancher::questions::answer(files.len() as u32, context));
    let mut spec = StackSpec { name: context.stack.to_owned(), ..StackSpec::default() };
    let project = if is_readable { project::read(files.len() as u32, context) } else { None };
    check_name(project.as_ref(), context);
    if !is_readable {
        return (spec, builds);
    }
    let mut rancher = rancher.and_then(|_| parse::parse(files.len() as u32, context));
    if let Some(mut project) = project {
        if let Some(rancher) = rancher.as_mut().filter(|_| context.is_entry) {
            catalog::repair::run(&mut project.root, project.format, rancher, &mut context.report);
        }
        read_project(&project, rancher.as_deref(), &mut spec, &mut builds, context);
    }
    (spec, builds)
}

/// True if the files are few and small enough to be read; reported if not.
fn check_files(files: &[SourceFile], rancher: Option<&SourceFile>, context: &mut Context) -> bool {
    if files.is_empty() {
        context.report.problem(Place::start_of(0), "no Compose file: pass one with `-f FILE`");
    }
    if files.len() > FILES_MAX {
        let message =
            format!("{} Compose files exceed the limit of {FILES_MAX} per stack: combine some of them", files.len());
        context.report.problem(Place::start_of(FILES_MAX as u32), message);
        return false;
    }
    let mut sum_bytes = 0;
    for (index, file) in (0u32..).zip(files.iter().chain(rancher)) {
        sum_bytes += file.text.len();
        let problem = match () {
            () if file.text.len() > FILE_MAX_BYTES => Problem::too_large(&file.path),
            () if sum_bytes > FILES_MAX_BYTES => Problem::too_large_together(&file.path),
            () => continue,
        };
        context.report.problem(Place::start_of(index), problem.message);
        return false;
    }
    true
}

fn read_project(
    project: &Project,
    rancher: Option<&Node>,
    spec: &mut StackSpec,
    builds: &mut Vec<Build>,
    context: &mut Context,
) {
    let (root, format) = (Field::root(&project.root), project.format);
    let rancher = rancher.map(Field::root);
    let section = rancher.as_ref().and_then(|rancher| rancher::section(rancher, &mut context.report));
    let overlays = section.as_ref().map(|section| rancher::services(section, &mut context.report)).unwrap_or_default();
    let known_before = context.report.has_problems();
    if format == Format::V1 {
        read_services(&root, format, &overlays, spec, builds, context);
    } else {
        for section in keys::acted(&root, &keys::FILE, &mut context.report) {
            match section.key() {
                "services" => read_services(&section, format, &overlays, spec, builds, context),
                "networks" => networks::read_all(&section, &mut spec.networks, context),
                "volumes" => volumes::read_all(&section, &mut spec.volumes, context),
                "secrets" => spec.secrets = blobs::read_all(BlobKind::Secret, &section, context),
                "configs" => spec.configs = blobs::read_all(BlobKind::Config, &section, context),
                _ => {}
            }
        }
    }
    if spec.services.is_empty() && !known_before && !context.report.has_problems() {
        let message = match context.left_out.is_empty() {
            true => "no services: expected `services:` with at least one service, such as `web: {image: nginx}`",
            false => "no services: every service has `profiles`, and none is active (enable one with `--profile`)",
        };
        // Docker prints a file that has sections and no active service, and rejects one that has nothing.
        match root.members().is_empty() {
            true => root.problem(message, &mut context.report),
            false => root.deploy_problem(message, &mut context.report),
        }
    }
    if !spec.services.is_empty() {
        let names = spec.services.keys().chain(&context.left_out).map(String::as_str);
        rancher::check_names(&overlays, names, &mut context.report);
    }
    if context.is_entry {
        catalog::references::repair(spec, context);
    }
    rancher::balancer::check_targets(spec, context);
    check_networks(spec, context);
    networks::use_host_network(spec);
    crate::network::policy::check_peers(spec, context);
    ports::keep_private_without_address(spec);
    volumes::check_uses(spec, format, context);
    blobs::check_uses(spec, context);
    links::check(spec, rancher::is_alias, context);
    sidekicks::resolve(spec, context);
    volumes_from::resolve(spec, context);
    for service in spec.services.values_mut() {
        // This is the order in which they are printed.
        service.engine.mounts.sort_by_key(|mount| !mount.tmpfs_options.is_empty());
    }
    check_published(context);
    check_dependencies(spec, context);
    depends_on::run_one_shots_once(spec, &context.references.without_restart);
    templates::mark(spec, context);
}

/// The stack's name is one, and the files have no other.
fn check_name(project: Option<&Project>, context: &mut Context) {
    let root = project.filter(|project| project.format == Format::Sections).map(|project| Field::root(&project.root));
    let members = root.as_ref().map(Field::members).unwrap_or_default();
    let mut place = Place::start_of(0);
    if let Some(field) = members.iter().find(|field| field.key() == "name" && !field.node.is_blank())
        && let Some(name) = field.text("the name of the stack", &mut context.report)
    {
        if project_name::normalised(name) == context.stack || name == context.stack {
            place = field.place();
        } else {
            let message = "the stack name from `-s` or COMPOSE_PROJECT_NAME takes precedence";
            keys::not_yet(field.key_place(), "name", message, &mut context.report);
        }
    }
    if let Err(error) = names::check_label(context.stack) {
        context.report.problem(place, format!("stack name {} {error}", shown(context.stack)));
    }
}

fn read_services(
    section: &Field,
    format: Format,
    overlays: &BTreeMap<&str, Field>,
    spec: &mut StackSpec,
    builds: &mut Vec<Build>,
    context: &mut Context,
) {
    let mut names_lower = HashMap::new();
    for entry in section.entries("a map from service names to services", &mut context.report) {
        let name = entry.key();
        if format == Format::V1 && (name == "version" || name.starts_with("x-")) {
            continue;
        }
        // A service that is not deployed needs no DNS name. Files use names such as `_base` for templates.
        if format == Format::Sections && !profiles::is_active(&entry, context) {
            continue;
        }
        if let Err(error) = names::check_service(context.stack, name) {
            entry.problem_at_key(format!("service name {} {error}", shown(name)), &mut context.report);
        }
        if let Some(first) = names_lower.insert(name.to_ascii_lowercase(), entry.key_span) {
            let line = context.line(first, entry.key_span);
            let message = format!(
                "service {} differs only in case from the one at {line}: service names are case-insensitive, so \
                 rename one",
                shown(name)
            );
            entry.problem_at_key(message, &mut context.report);
        }
        let overlay = overlays.get(name);
        let merged = rancher::merge(&entry, overlay, format, &mut context.report);
        let mut service = service::read(&entry.over(&merged.read), format, builds, context);
        rancher::complete(&entry, &merged, overlay, &mut service, context);
        crate::scheduling::schedule::complete(&entry, &mut service, context);
        crate::scheduling::scaling::complete(&entry, &mut service, &mut context.report);
        spec.services.insert(name.to_owned(), service);
    }
}

/// Networks that services name exist.
fn check_networks(spec: &StackSpec, context: &mut Context) {
    for (name, place) in context.references.networks.clone() {
        if name == "default" || spec.networks.contains_key(&name) || context.report.is_full() {
            continue;
        }
        let advice = match keys::nearest(&name, spec.networks.keys().map(String::as_str)) {
            Some(near) => format!("did you mean {}?", shown(near)),
            None => "add it under the top-level `networks:`".to_owned(),
        };
        context.undefined(place, format!("unknown network {}: {advice}", shown(&name)));
    }
}

/// No port is published twice.
fn check_published(context: &mut Context) {
    let mut published = std::mem::take(&mut context.references.published);
    published.sort_by(|one, other| one.place.cmp(&other.place));
    let mut by_port: HashMap<(u16, Protocol), Vec<&Published>> = HashMap::new();
    for port in &published {
        let earlier = by_port.entry((port.port, port.protocol)).or_default();
        let Some(first) = earlier.iter().find(|other| conflict(port, other)) else {
            earlier.push(port);
            continue;
        };
        let message = format!(
            "port {}/{} is already published by service {} at {}: publish another port",
            port.port,
            port.protocol.name(),
            shown(&first.service),
            context.line(first.place.span, port.place.span),
        );
        context.report.deploy_problem(port.place.clone(), message);
    }
}

/// Whether two uses of one port exclude each other. The scheduler keeps services with the same `mode: host` port apart.
fn conflict(one: &Published, other: &Published) -> bool {
    let is_same_address = one.host_ip.zip(other.host_ip).is_none_or(|(one, other)| one == other);
    is_same_address && !(one.is_host_mode && other.is_host_mode && one.service != other.service)
}

/// Services that others depend on exist, and no service waits for itself.
fn check_dependencies(spec: &mut StackSpec, context: &mut Context) {
    let mut dependencies = std::mem::take(&mut context.references.depends_on);
    // `docker stack` does not check `depends_on`, so its files may have entries that cannot be met.
    let is_swarm = context.dialect == Dialect::Swarm;
    dependencies.iter_mut().for_each(|dependency| dependency.is_required &= !is_swarm);
    let mut edges: BTreeMap<&str, Vec<&Dependency>> = BTreeMap::new();
    for dependency in &dependencies {
        if spec.services.contains_key(&dependency.to) {
            edges.entry(&dependency.from).or_default().push(dependency);
        } else if !context.report.is_full() {
            depends_on::report_unknown(dependency, spec, &context.left_out, &mut context.report);
        }
    }
    for (dependency, circle) in depends_on::circles(&edges) {
        if is_swarm && let Some(service) = spec.services.get_mut(&dependency.from) {
            service.depends_on.remove(&dependency.to);
            context.report.notice(dependency.place.clone(), format!("this circular dependency is ignored: {circle}"));
            continue;
        }
        context.report.problem(
            dependency.place.clone(),
            format!("circular dependency: {circle}: remove one of these `depends_on`"),
        );
    }
    for dependency in dependencies.iter().filter(|dependency| !dependency.is_required) {
        if !spec.services.contains_key(&dependency.to)
            && let Some(service) = spec.services.get_mut(&dependency.from)
        {
            service.depends_on.remove(&dependency.to);
        }
    }
}

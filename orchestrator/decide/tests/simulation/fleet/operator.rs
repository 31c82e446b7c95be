//! What people order, through the same functions as the API does it.

use std::sync::Arc;

use remuda_api::access::{HookAction, Role};
use remuda_api::blob::{BlobKind, Content};
use remuda_api::block::NewBlock;
use remuda_api::encryption::Encryption;
use remuda_api::ingress::{AcmeSettings, IngressSettings};
use remuda_api::spec::StackSpec;
use remuda_decide::network::blocks;
use remuda_decide::state::{Blob, Certificate, Grant, Hook, Rest, Service, State};
use remuda_decide::{accept, blobs, declare, encryption, rebalance, reconcile, revisions};
use remuda_ingress::{renewal, service};

use super::platform::API_ADDRESS;
use super::wish::STACK;

const ACME_DIRECTORY: &str = "https://acme.example/directory";
const CERTIFICATE_LIFETIME_MS: u64 = 90 * 24 * 3_600_000;

/// `--prune`, `-u`, `--force-recreate`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Up {
    pub is_pruned: bool,
    pub is_upgrade: bool,
    pub is_forced: bool,
}

/// `remuda up`.
pub fn up(
    state: &mut State,
    file: &StackSpec,
    Up { is_pruned, is_upgrade, is_forced }: Up,
    now_ms: u64,
) -> Result<String, String> {
    let before = state.clone();
    let mut file = file.clone();
    let mut faults = blobs::resolve(state, &offered(&file, now_ms), &mut file);
    let file = &file;
    faults.extend(accept::stack(state, STACK, file, is_pruned));
    faults.extend(accept::unconfirmed(state, file));
    if let Some(fault) = faults.first() {
        return Err(format!("{}: {}", fault.field, fault.message));
    }
    let declared = declare::stack(state, file, is_pruned).map_err(|faults| format!("{faults:?}"))?;
    if is_forced {
        revisions::force(state, file).map_err(|faults| format!("{faults:?}"))?;
    }
    revisions::remember(&before, state, STACK, "admin", "", now_ms);
    revisions::keep_old(&before, state, STACK, is_upgrade);
    Ok(declared.changes.join("; "))
}

/// The file's secrets and configs. Their contents serve as their versions, and are not encrypted.
fn offered(file: &StackSpec, created_ms: u64) -> blobs::Offered {
    let mut offered = blobs::Offered::new();
    for (kind, section) in [(BlobKind::Secret, &file.secrets), (BlobKind::Config, &file.configs)] {
        for (key, spec) in section {
            let sealed = spec.content.clone().unwrap_or_default();
            let (name, version) = (spec.full_name(STACK, key), String::from_utf8_lossy(&sealed.0).into_owned());
            let blob = Blob { kind, name, version, stack: STACK.into(), created_ms, sealed, ..Blob::default() };
            offered.insert((kind, key.clone()), blob);
        }
    }
    offered
}

pub fn run_job(state: &mut State, service: &Service, now_ms: u64) -> Result<String, String> {
    remuda_decide::jobs::cron::request(state, service, now_ms).map(|run| format!("run {}", run.number))
}

pub fn restart(state: &mut State, service: &Service, _now_ms: u64) -> Result<String, String> {
    revisions::restart(state, service)
}

pub fn switch_encryption(state: &mut State, _now_ms: u64) -> Result<String, String> {
    let setting = &mut Arc::make_mut(&mut state.fleet).settings.encryption;
    *setting = if *setting == Encryption::Off { Encryption::Wireguard } else { Encryption::Off };
    Ok(setting.name().into())
}

pub fn rotate_keys(state: &mut State, now_ms: u64) -> Result<String, String> {
    encryption::rotate(state, now_ms).map(|()| "rotating".into())
}

pub fn add_floating_address(state: &mut State, _now_ms: u64) -> Result<String, String> {
    let fleet = Arc::make_mut(&mut state.fleet);
    let address = std::net::IpAddr::from([192, 0, 2, 100 + fleet.floating_ips.len() as u8]);
    fleet.external_ips.insert(address);
    fleet.floating_ips.insert(address);
    Ok(address.to_string())
}

/// The revision stands for its key.
fn certificate(state: &State, host: &str, now_ms: u64) -> Certificate {
    let key = format!("{:016x}", state.revision);
    Certificate {
        hosts: vec![host.to_owned()],
        chain_pem: key.clone(),
        encrypted_key: Content(key.into()),
        not_before_ms: now_ms,
        not_after_ms: now_ms + CERTIFICATE_LIFETIME_MS,
        ..Certificate::default()
    }
}

/// Uploads or replaces one of two certificates.
pub fn upload_certificate(state: &mut State, now_ms: u64) -> Result<String, String> {
    let name = ["shop", "blog"][now_ms as usize % 2];
    let certificate = certificate(state, &format!("{name}.example"), now_ms);
    state.certificates.insert(name.into(), Arc::new(certificate));
    Ok(name.into())
}

/// The ACME server rejects one order in four.
pub fn answer_order(state: &mut State, host: &str, now_ms: u64) -> Result<(), String> {
    match now_ms % 4 {
        0 => renewal::fail(state, host, "rejected", false, now_ms),
        _ => renewal::complete(state, host, ACME_DIRECTORY, certificate(state, host, now_ms), now_ms),
    }
    Ok(())
}

pub fn enable_ingress(state: &mut State, now_ms: u64) -> Result<String, String> {
    let acme = Some(AcmeSettings { directory: ACME_DIRECTORY.into(), ..AcmeSettings::default() });
    let settings = IngressSettings { acme, ..state.ingress.settings.clone() };
    let enabled = service::enable(state, settings, service::Context { api_address: API_ADDRESS, now_ms });
    enabled.map(|_| "enabled".into()).map_err(|errors| format!("{errors:?}"))
}

/// If the ingress is enabled, its controller has to move the proxy to the new port.
pub fn configure_ingress(state: &mut State, _now_ms: u64) -> Result<String, String> {
    let settings = &mut Arc::make_mut(&mut state.ingress).settings;
    settings.https_port += 1;
    Ok(format!("port {}", settings.https_port))
}

pub fn rotate_gossip_key(state: &mut State, _now_ms: u64) -> Result<String, String> {
    Arc::make_mut(&mut state.fleet).gossip_rotation.is_requested = true;
    Ok("requested".into())
}

/// The block expires soon, so its controller has to remove it.
pub fn block_client(state: &mut State, now_ms: u64) -> Result<String, String> {
    let request = NewBlock::new("203.0.113.7".into(), Some(10), String::new());
    blocks::add(state, request, "key admin", now_ms).map(|block| block.network).map_err(|error| error.message)
}

/// Gives every service a hook, which has to go when its service does.
pub fn add_hooks(state: &mut State, created_ms: u64) -> Result<String, String> {
    for service in state.services.values() {
        let (name, author) = (service.name.clone(), "admin".into());
        let grant = Grant { role: Role::Member, host_access: false, stacks: None };
        let hook = Hook { name, service_id: service.id, action: HookAction::Redeploy, created_ms, author, grant };
        Arc::make_mut(&mut state.access).hooks.insert(service.id.to_string(), Arc::new(hook));
    }
    Ok("added".into())
}

pub fn scale(state: &mut State, service: &Service, to: u32) -> Result<String, String> {
    let faults = accept::scale(state, &[(service.path(), to)].into());
    match faults.first() {
        Some(fault) => Err(fault.message.clone()),
        None => Ok(declare::scale(state, service.id, to).unwrap_or_default()),
    }
}

pub fn rest(state: &mut State, service: &Service, rest: Option<Rest>) -> Result<String, String> {
    Ok(declare::rest(state, living(service)?.id, rest).unwrap_or_default())
}

pub fn undo(state: &mut State, service: &Service, now_ms: u64) -> Result<String, String> {
    let service = &revisions::leader(state, living(service)?).clone();
    let revision = revisions::wanted(service, None)?.clone();
    let declared = reconcile::go_back(state, service, &revision, "admin", "undone", now_ms);
    let declared = declared.map_err(|faults| format!("{faults:?}"))?;
    Ok(format!("to revision {}: {}", revision.about.number, declared.changes.join("; ")))
}

pub fn confirm(state: &mut State, service: &Service, now_ms: u64) -> Result<String, String> {
    reconcile::confirm(state, living(service)?.id, now_ms).ok_or_else(|| "there is nothing to confirm".to_owned())
}

pub fn pause(state: &mut State, service: &Service, _now_ms: u64) -> Result<String, String> {
    let is_paused = reconcile::pause(state, living(service)?.id, "by hand".into());
    if is_paused { Ok("paused".into()) } else { Err("no change is under way".into()) }
}

pub fn resume(state: &mut State, service: &Service, _now_ms: u64) -> Result<String, String> {
    let is_resumed = reconcile::resume(state, living(service)?.id);
    if is_resumed { Ok("it goes on".into()) } else { Err("no change is paused".into()) }
}

pub fn rebalance(state: &mut State, now_ms: u64) -> String {
    let moves = rebalance::plan(state);
    let begun = rebalance::begin(state, moves, now_ms);
    begun.iter().map(|step| format!("{} to {}", step.container, step.to)).collect::<Vec<_>>().join(", ")
}

fn living(service: &Service) -> Result<&Service, String> {
    if service.removing { Err("it is being removed".into()) } else { Ok(service) }
}

/// A service by its place among those there are.
pub fn chosen(state: &State, at: usize) -> Result<Arc<Service>, String> {
    let count = state.services_of(STACK).count().max(1);
    state.services_of(STACK).nth(at % count).cloned().ok_or_else(|| "there is no service".into())
}

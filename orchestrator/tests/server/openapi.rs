//! The API's description: complete, and true.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::Fleet;
use remuda_api::access::*;
use remuda_api::apply::{StackApplied, StackApply};
use remuda_api::blob::{Blob, BlobCreate};
use remuda_api::environment::*;
use remuda_api::image::{Image, ImageManifest, ImagePushed, RegistryLoggedIn};
use remuda_api::network::{Network, NetworkCreate};
use remuda_api::placement::{Rebalance, Rebalanced, Why};
use remuda_api::resource::*;
use remuda_api::see::doctor::Checkup;
use remuda_api::see::{Answers, AskedName, Drop, Flow, Trace, Traffic};
use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_api::update::{Revision, RolloutOrder};
use remuda_api::volume::operation::*;
use remuda_api::volume::target::{Snapshot, Target, TargetAdd, TargetCheck, TargetForget};
use remuda_orchestrator::http::{document, paths};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Everything an example says is read, and said again.
fn check<T: DeserializeOwned + Serialize>(example: &Value) -> Result<(), String> {
    let read: T = serde_json::from_value(example.clone()).map_err(|why| why.to_string())?;
    missing(example, &serde_json::to_value(read).map_err(|why| why.to_string())?)
}

fn missing(said: &Value, read: &Value) -> Result<(), String> {
    match (said, read) {
        (Value::Object(said), Value::Object(read)) => said.iter().try_for_each(|(key, value)| {
            let read = read.get(key).ok_or_else(|| format!("there is no field `{key}`"))?;
            missing(value, read).map_err(|why| format!("{key}: {why}"))
        }),
        (Value::Array(said), Value::Array(read)) if said.len() == read.len() => {
            said.iter().zip(read).try_for_each(|(said, read)| missing(said, read))
        }
        (said, read) if said == read => Ok(()),
        _ => Err(format!("{said} is read as {read}")),
    }
}

#[derive(Serialize, serde::Deserialize)]
struct DockerError {
    message: String,
}

type Check = fn(&Value) -> Result<(), String>;

/// Every type that is sent or answered, by its name in the document.
const TYPES: &[(&str, Check)] = &[
    ("Address", check::<Address>),
    ("AddressAdd", check::<AddressAdd>),
    ("Answers_AskedName", check::<Answers<AskedName>>),
    ("Answers_Checkup", check::<Answers<Checkup>>),
    ("Answers_Drop", check::<Answers<Drop>>),
    ("Answers_Flow", check::<Answers<Flow>>),
    ("BackendTraffic", check::<remuda_api::traffic::BackendTraffic>),
    ("Answers_Traffic", check::<Answers<Traffic>>),
    ("ApiKey", check::<ApiKey>),
    ("AuditEntry", check::<AuditEntry>),
    ("AuditRetention", check::<AuditRetention>),
    ("FormerNames", check::<remuda_api::former_names::FormerNames>),
    ("Hook", check::<Hook>),
    ("HookCreate", check::<HookCreate>),
    ("HookCreated", check::<HookCreated>),
    ("Quota", check::<Quota>),
    ("QuotaLimits", check::<QuotaLimits>),
    ("Blob", check::<Blob>),
    ("Block", check::<remuda_api::block::Block>),
    ("BlockList", check::<remuda_api::block::BlockList>),
    ("Blocks", check::<remuda_api::block::Blocks>),
    ("Clients", check::<remuda_api::block::Clients>),
    ("NewBlock", check::<remuda_api::block::NewBlock>),
    ("NewBlockList", check::<remuda_api::block::NewBlockList>),
    ("BlobValue", check::<remuda_orchestrator::http::BlobValue>),
    ("BlobCreate", check::<BlobCreate>),
    ("BlobUpdate", check::<remuda_api::blob::BlobUpdate>),
    ("CaStatus", check::<remuda_api::rotation::CaStatus>),
    ("Rotate", check::<remuda_api::rotation::Rotate>),
    ("Container", check::<Container>),
    ("Certificate", check::<remuda_api::ingress::Certificate>),
    ("ServerCertificate", check::<remuda_api::ingress::ServerCertificate>),
    ("CertificateUpload", check::<remuda_api::ingress::CertificateUpload>),
    ("CertificateImport", check::<remuda_api::ingress::CertificateImport>),
    ("ImportedCertificate", check::<remuda_api::ingress::ImportedCertificate>),
    ("IngressEnable", check::<remuda_api::ingress::IngressEnable>),
    ("IngressStatus", check::<remuda_api::ingress::IngressStatus>),
    ("RouteTrace", check::<remuda_api::ingress::RouteTrace>),
    ("DnsAnswer", check::<DnsAnswer>),
    ("DockerError", check::<DockerError>),
    ("DrainPlan", check::<DrainPlan>),
    ("Environment", check::<Environment>),
    ("EncryptionStatus", check::<remuda_api::encryption::EncryptionStatus>),
    ("EnvironmentCreate", check::<EnvironmentCreate>),
    ("EnvironmentChange", check::<EnvironmentChange>),
    ("EnvironmentSettings", check::<EnvironmentSettings>),
    ("Event", check::<Event>),
    ("Server", check::<remuda_api::servers::Server>),
    ("Host", check::<Host>),
    ("HostPatch", check::<HostPatch>),
    ("HostImpact", check::<remuda_api::resource::status::HostImpact>),
    ("FleetStatus", check::<remuda_api::resource::status::FleetStatus>),
    ("StatusProblem", check::<remuda_api::resource::status::StatusProblem>),
    ("Notifier", check::<remuda_api::notify::Notifier>),
    ("NotifierSet", check::<remuda_api::notify::NotifierSet>),
    ("LoginLink", check::<remuda_api::resource::ui::LoginLink>),
    ("LoginLinkCreate", check::<remuda_api::resource::ui::LoginLinkCreate>),
    ("ComposeText", check::<remuda_api::resource::ui::ComposeText>),
    ("StoredSource", check::<remuda_api::source::StoredSource>),
    ("ComposeDraft", check::<remuda_api::resource::ui::ComposeDraft>),
    ("ComposePlan", check::<remuda_api::resource::ui::ComposePlan>),
    ("Image", check::<Image>),
    ("ImageManifest", check::<ImageManifest>),
    ("ImagePushed", check::<ImagePushed>),
    ("JobRun", check::<remuda_api::scaling::JobRun>),
    ("ScalingDetails", check::<remuda_api::scaling::ScalingDetails>),
    ("KeyCreate", check::<KeyCreate>),
    ("KeyCreated", check::<KeyCreated>),
    ("Connections", check::<remuda_api::policy::Connections>),
    ("EnvironmentPolicy", check::<remuda_api::policy::EnvironmentPolicy>),
    ("ListedRule", check::<remuda_api::policy::ListedRule>),
    ("PolicyAdopt", check::<remuda_orchestrator::http::PolicyAdopt>),
    ("PolicyAllow", check::<remuda_orchestrator::http::PolicyAllow>),
    ("PolicyOverview", check::<remuda_api::policy::PolicyOverview>),
    ("LoginMethod", check::<remuda_api::login::LoginMethod>),
    ("PasswordLogin", check::<remuda_api::login::PasswordLogin>),
    ("LoggedIn", check::<remuda_api::login::LoggedIn>),
    ("DeviceStart", check::<remuda_api::login::DeviceStart>),
    ("DeviceLogin", check::<remuda_api::login::DeviceLogin>),
    ("DevicePoll", check::<remuda_api::login::DevicePoll>),
    ("DeviceStatus", check::<remuda_api::login::DeviceStatus>),
    ("Whoami", check::<remuda_api::login::Whoami>),
    ("Session", check::<remuda_api::login::Session>),
    ("PasswordChange", check::<remuda_api::login::PasswordChange>),
    ("User", check::<remuda_api::login::User>),
    ("UserChange", check::<remuda_api::login::UserChange>),
    ("Provider", check::<remuda_api::login::Provider>),
    ("ProviderSet", check::<remuda_api::login::ProviderSet>),
    ("Member", check::<remuda_api::access::Member>),
    ("MemberSet", check::<remuda_api::access::MemberSet>),
    ("Network", check::<Network>),
    ("NetworkCreate", check::<NetworkCreate>),
    ("PastContainer", check::<PastContainer>),
    ("Problem", check::<Problem>),
    ("Rebalance", check::<Rebalance>),
    ("Rebalanced", check::<Rebalanced>),
    ("Catalog", check::<remuda_api::catalog::Catalog>),
    ("CatalogAdd", check::<remuda_api::catalog::CatalogAdd>),
    ("CatalogEntry", check::<remuda_api::catalog::CatalogEntry>),
    ("CatalogInstall", check::<remuda_api::catalog::CatalogInstall>),
    ("CatalogStack", check::<remuda_api::catalog::CatalogStack>),
    ("CatalogVersion", check::<remuda_api::catalog::CatalogVersion>),
    ("Registry", check::<Registry>),
    ("RegistryLoggedIn", check::<RegistryLoggedIn>),
    ("RegistryLogin", check::<RegistryLogin>),
    ("Resync", check::<Resync>),
    ("ResyncApplied", check::<ResyncApplied>),
    ("ResyncOrder", check::<ResyncOrder>),
    ("Revision", check::<Revision>),
    ("RolloutOrder", check::<RolloutOrder>),
    ("StackUndo", check::<remuda_api::apply::StackUndo>),
    ("Scale", check::<Scale>),
    ("Service", check::<Service>),
    ("ServicePatch", check::<remuda_orchestrator::http::ServicePatch>),
    ("ServiceSpec", check::<ServiceSpec>),
    ("Stack", check::<Stack>),
    ("StackApplied", check::<StackApplied>),
    ("StackApply", check::<StackApply>),
    ("StackSpec", check::<StackSpec>),
    ("PortHandoverSet", check::<remuda_api::traffic::PortHandoverSet>),
    ("SwarmNode", check::<remuda_api::swarm::SwarmNode>),
    ("SwarmPrepare", check::<remuda_api::swarm::SwarmPrepare>),
    ("SwarmSecretImport", check::<remuda_api::swarm::SwarmSecretImport>),
    ("TokenCreate", check::<TokenCreate>),
    ("TokenCreated", check::<TokenCreated>),
    ("Trace", check::<Trace>),
    ("Stats", check::<remuda_api::stats::Stats>),
    ("UsageHistory", check::<remuda_stats::history::UsageHistory>),
    ("ServiceMap", check::<remuda_stats::map::ServiceMap>),
    ("TargetGroup", check::<remuda_stats::discovery::TargetGroup>),
    ("Version", check::<Version>),
    ("Volume", check::<Volume>),
    ("VolumeAdopt", check::<VolumeAdopt>),
    ("VolumeCreate", check::<VolumeCreate>),
    ("VolumeDetails", check::<VolumeDetails>),
    ("VolumeBackup", check::<VolumeBackup>),
    ("VolumeCopy", check::<VolumeCopy>),
    ("VolumeExport", check::<VolumeExport>),
    ("VolumeFailover", check::<VolumeFailover>),
    ("VolumeImport", check::<VolumeImport>),
    ("VolumeMove", check::<VolumeMove>),
    ("VolumeOperation", check::<VolumeOperation>),
    ("VolumeRestore", check::<VolumeRestore>),
    ("Snapshot", check::<Snapshot>),
    ("Target", check::<Target>),
    ("TargetAdd", check::<TargetAdd>),
    ("TargetCheck", check::<TargetCheck>),
    ("TargetForget", check::<TargetForget>),
    ("VolumeRevert", check::<VolumeRevert>),
    ("VolumeVerify", check::<VolumeVerify>),
    ("Why", check::<Why>),
];

const METHODS: [&str; 5] = ["GET", "PUT", "POST", "PATCH", "DELETE"];

/// Method, path and description of every operation.
pub fn operations() -> impl Iterator<Item = (String, &'static str, &'static Value)> {
    let paths = document()["paths"].as_object().expect("paths");
    paths.iter().flat_map(|(path, item)| {
        let methods = item.as_object().expect("methods").iter();
        methods.map(move |(method, operation)| (method.to_uppercase(), path.as_str(), operation))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_described_with_the_methods_it_takes() {
    let fleet = Fleet::start().await;
    let mut described: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (method, path, _) in operations() {
        described.entry(path).or_default().insert(method);
    }
    // It takes every method, and the Docker API defines the paths below it.
    assert!(described.remove("/v1/docker/{path}").is_some());
    for path in paths().into_iter().filter(|path| !["/openapi.json", "/v1/docker/{*path}"].contains(path)) {
        let methods =
            described.remove(path).unwrap_or_else(|| panic!("{path} is not described: add it to `openapi.rs`"));
        let names = path.split('/').map(|part| if part.starts_with('{') { "x" } else { part });
        let url = format!("{}{}", fleet.api.base, names.collect::<Vec<_>>().join("/"));
        for method in METHODS {
            // Without a body and of nothing that there is: none of these changes anything.
            let request = fleet.api.client.request(method.parse().expect("a method"), &url);
            let response = request.bearer_auth(&fleet.api.key).send().await.expect("an answer");
            let is_taken = response.status().as_u16() != 405;
            assert_eq!(is_taken, methods.contains(method), "{method} {path}: {}", response.status());
            if !is_taken {
                let allowed = response.headers()["allow"].to_str().expect("text").split(", ").map(str::to_owned);
                assert_eq!(allowed.collect::<BTreeSet<_>>(), methods, "{path}");
            }
        }
    }
    assert!(described.is_empty(), "described, and not there: {described:?}");
}

#[test]
fn every_operation_has_a_name_of_its_own_words_and_examples_that_are_what_they_say() {
    let mut ids = BTreeSet::new();
    for (method, path, operation) in operations() {
        let id = operation["operationId"].as_str().unwrap_or_default();
        assert!(!id.is_empty() && ids.insert(id), "{method} {path}: `{id}` is no name of its own");
        assert!(operation["summary"].is_string(), "{method} {path} says nothing about itself");
        let responses = operation["responses"].as_object().expect("responses").iter();
        let contents = responses.map(|(status, response)| (status.as_str(), &response["content"]));
        for (what, content) in contents.chain([("request", &operation["requestBody"]["content"])]) {
            for (kind, content) in content.as_object().into_iter().flatten() {
                let example = content.get("example").unwrap_or_else(|| {
                    panic!("{method} {path}, {what}: no example of {}: add it to `examples.json`", content["schema"])
                });
                if kind.ends_with("json") {
                    let why = fits(&content["schema"], example);
                    assert_eq!(why, Ok(()), "{method} {path}, {what}: {example}");
                }
            }
        }
    }
}

fn fits(schema: &Value, example: &Value) -> Result<(), String> {
    if schema["type"] == "string" {
        return check::<String>(example);
    }
    let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) else {
        return fits(&schema["items"], &example[0]);
    };
    let known = TYPES.iter().find(|(known, _)| *known == name);
    known.ok_or_else(|| format!("{name} is not in TYPES"))?.1(example)
}

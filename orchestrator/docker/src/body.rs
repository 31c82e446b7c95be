//! Reads request bodies as Docker's Go decoder does: field names match in any case, and null is an absent value.

use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::json::is_empty;

/// A service's spec is stored, and its networks are looked up, while other changes wait.
const SERVICE_MAX_BYTES: usize = 256 << 10;
const NETWORKS_MAX: usize = 256;

/// The fields whose keys are chosen by the user, if they are objects.
const MAPS: [&str; 5] = ["Labels", "Options", "Sysctls", "DriverOpts", "AuxiliaryAddresses"];

/// The fields of all request bodies, in Docker's spelling. No two of them differ only in case.
const FIELDS: &str = "\
    Aliases AppArmor Architecture Args Attachable AttachStderr AttachStdin AttachStdout AuxiliaryAddresses Availability \
    BindOptions CapabilityAdd CapabilityDrop CheckDuplicate ClusterOptions Cmd Command Condition Config ConfigFrom \
    ConfigID ConfigName ConfigOnly Configs Consistency ConsoleSize Constraints ContainerSpec CreateMountpoint \
    CredentialSpec Data Delay Detach DetachKeys Dir Disable DiscreteResourceSpec DNSConfig Driver DriverConfig DriverOpts \
    EnableIPv4 EnableIPv6 EndpointSpec Env FailureAction File ForceUpdate Gateway GenericResources GID Global GlobalJob \
    Groups Hard Healthcheck Hostname Hosts Image ImageOptions Ingress Init Internal Interval IPAM IPRange Isolation Kind \
    Labels Level Limits LogDriver MaxAttempts MaxConcurrent MaxFailureRatio MaxReplicas MemoryBytes Mode Monitor Mounts \
    Name NamedResourceSpec Nameservers NanoCPUs Network Networks NoCopy NoNewPrivileges NonRecursive OomScoreAdj \
    OpenStdin Options Order OS Parallelism Pids Placement Platforms Ports Preferences Privileged Privileges Profile \
    Propagation Protocol PublishedPort PublishMode ReadOnly ReadOnlyForceRecursive ReadOnlyNonRecursive Registry \
    Replicas Replicated ReplicatedJob Reservations Resources RestartPolicy Retries Role RollbackConfig Runtime Scope \
    Search Seccomp SecretID SecretName Secrets SELinuxContext SizeBytes Soft Source Spread SpreadDescriptor \
    StartInterval StartPeriod StopGracePeriod StopSignal Subnet Subpath Sysctls Target TargetPort TaskTemplate \
    Templating Test Timeout TmpfsOptions TotalCompletions TTY Type UID Ulimits UpdateConfig User Value VolumeOptions \
    Window WorkingDir identitytoken password registrytoken username";

pub(crate) fn is_map(field: &str) -> bool {
    MAPS.contains(&field)
}

/// An object without nulls, whose known fields have Docker's spelling.
pub(crate) fn parse(bytes: &[u8]) -> Result<Value> {
    let mut object = Map::new();
    match serde_json::from_slice(bytes) {
        Ok(Value::Object(fields)) => decode_into(&mut object, fields),
        Ok(Value::Null) => {}
        Ok(_) => return Err(Error::invalid("the request body must be a JSON object")),
        Err(why) => return Err(Error::invalid(format!("the request body is not valid JSON: {why}"))),
    }
    Ok(object.into())
}

/// Like [`parse`], for a service spec.
pub(crate) fn parse_service(bytes: &[u8]) -> Result<Value> {
    if bytes.len() > SERVICE_MAX_BYTES {
        let max_kib = SERVICE_MAX_BYTES >> 10;
        return Err(Error::invalid(format!(
            "the service spec is larger than {max_kib} KiB: move large values to configs"
        )));
    }
    let docker = parse(bytes)?;
    let lists = [&docker["Networks"], &docker["TaskTemplate"]["Networks"]];
    if lists.into_iter().filter_map(Value::as_array).any(|list| list.len() > NETWORKS_MAX) {
        return Err(Error::invalid(format!("a service can have at most {NETWORKS_MAX} networks")));
    }
    if !docker["Labels"].is_object() && !is_empty(&docker["Labels"]) {
        return Err(Error::invalid("Labels must be an object"));
    }
    Ok(docker)
}

/// If a field is given in two spellings, objects are merged, and otherwise the later value wins.
fn decode_into(object: &mut Map<String, Value>, fields: Map<String, Value>) {
    for (key, value) in fields {
        let known = FIELDS.split(' ').find(|field| field.eq_ignore_ascii_case(&key));
        let key = known.map_or(key, str::to_owned);
        let value = match (object.shift_remove(&key), value) {
            (_, Value::Null) => continue,
            (earlier, Value::Object(fields)) => {
                let mut merged = if let Some(Value::Object(earlier)) = earlier { earlier } else { Map::new() };
                match is_map(&key) {
                    true => merged.extend(fields.into_iter().map(|(name, value)| (name, item(value)))),
                    false => decode_into(&mut merged, fields),
                }
                merged.into()
            }
            (_, value) => item(value),
        };
        object.insert(key, value);
    }
}

/// An element of a list or map, where null is the empty string.
fn item(value: Value) -> Value {
    match value {
        Value::Null => "".into(),
        Value::Array(items) => items.into_iter().map(item).collect(),
        Value::Object(fields) => {
            let mut object = Map::new();
            decode_into(&mut object, fields);
            object.into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parsed(body: &Value) -> Value {
        parse(body.to_string().as_bytes()).expect("an object")
    }

    #[test]
    fn a_service_spec_that_is_too_large_or_has_a_list_of_labels_is_rejected() {
        for (body, expected) in [
            (json!({"Name": "a".repeat(SERVICE_MAX_BYTES)}), "256 KiB"),
            (json!({"Networks": vec![json!({}); NETWORKS_MAX + 1]}), "256 networks"),
            (json!({"Labels": [null]}), "Labels"),
        ] {
            let error = parse_service(body.to_string().as_bytes()).expect_err("invalid");
            assert!(error.status == 400 && error.message.contains(expected), "{error:?}");
        }
        parse_service(br#"{"Labels": [], "Networks": [{}]}"#).expect("valid");
    }

    #[test]
    fn fields_match_in_any_case_and_the_keys_of_maps_keep_theirs() {
        let mount = json!({"TARGET": "/a", "volumeoptions": {"driverconfig": {"options": {"type": "nfs"}}}});
        let container = json!({"mounts": [mount], "dnsconfig": {"options": ["a"]}, "sysctls": {"mode": "1"}});
        let sent = json!({"labels": {"name": "a", "NAME": null}, "taskTemplate": {"containerspec": container}});
        let mount = json!({"Target": "/a", "VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs"}}}});
        let container = json!({"Mounts": [mount], "DNSConfig": {"Options": ["a"]}, "Sysctls": {"mode": "1"}});
        let expected = json!({"Labels": {"name": "a", "NAME": ""}, "TaskTemplate": {"ContainerSpec": container}});
        assert_eq!(parsed(&sent), expected);
    }

    #[test]
    fn two_spellings_of_a_field_are_merged_in_order() {
        let mode = json!({"Replicated": {"Replicas": 3}, "replicated": {"replicas": 0}, "Global": {}, "global": null});
        let sent = json!({"Mode": mode, "Labels": {"a": "1"}, "labels": {"b": "2"}, "Networks": null, "future": 1});
        let expected = json!({"Mode": {"Replicated": {"Replicas": 0}}, "Labels": {"a": "1", "b": "2"}, "future": 1});
        assert_eq!(parsed(&sent), expected);
    }
}

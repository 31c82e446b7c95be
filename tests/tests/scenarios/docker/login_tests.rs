//! A service's identity in containers of both runtimes, on the host of the server.

use std::path::Path;
use std::process::Command;

use remuda_lab::wait_for;
use remuda_tests::shared::Shared;
use serde_json::Value;

use super::LIMIT;

const FILE: &str = "services:
  web: {image: some/web, x-remuda: {identity: {role: ROLE}}}
  tool: {command: [sleep, '86400'], x-remuda: {identity: {role: ROLE}}}
";

/// Calls the API from the container's network, with the files that it sees. Returns the key and the response.
fn whoami(pid: u64) -> (String, Value) {
    let path = |name: &str| format!("/proc/{pid}/root/run/secrets/{name}");
    let read = |name: &str| std::fs::read_to_string(path(name)).unwrap();
    let (key, mut curl) = (read("remuda_key"), Command::new("nsenter"));
    curl.args([&format!("--net=/proc/{pid}/ns/net"), "curl", "-sS", "--noproxy", "*", "--max-time", "5"]);
    curl.args(["--cacert", &path("remuda_ca.pem"), "-H", &format!("Authorization: Bearer {key}")]);
    let output = curl.arg(format!("{}/v1/whoami", read("remuda_api"))).output().unwrap();
    (key, serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}")))
}

#[test]
fn containers_reach_the_api_with_a_key_that_is_replaced_while_they_run() {
    let Some(fleet) = Shared::with_docker(1).unwrap() else { return };
    let had_folder = Path::new("/run/secrets").exists();
    fleet.lab.load_image("some/web", 80).unwrap();
    let pids = || -> Vec<u64> { fleet.containers().unwrap().iter().filter_map(|c| c["pid"].as_u64()).collect() };
    fleet.deploy("ops", &FILE.replace("ROLE", "read-only")).unwrap();
    let (first_pids, mut keys) = (pids(), Vec::new());
    assert_eq!(first_pids.len(), 2);
    for pid in &first_pids {
        let (key, me) = whoami(*pid);
        assert!(me["kind"] == "service" && me["environments"][0]["role"] == "read-only", "{me}");
        let environment = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
        assert!(environment.contains("REMUDA_KEY_FILE=/run/secrets/remuda_key") && !environment.contains(&key));
        keys.push(key);
    }

    fleet.deploy("ops", &FILE.replace("ROLE", "restricted")).unwrap();
    assert_eq!(pids(), first_pids);
    for (pid, old) in first_pids.into_iter().zip(keys) {
        let (key, _) = wait_for("the file has the new key", LIMIT, || {
            Ok(Some(whoami(pid)).filter(|(_, me)| me["environments"][0]["role"] == "restricted"))
        })
        .unwrap();
        assert_ne!(key, old);
    }
    drop(fleet);
    if !had_folder {
        let _ = std::fs::remove_dir("/run/secrets");
    }
}

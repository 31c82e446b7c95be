//! The plugin's protocol, the address store and the installer, without an agent.

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::path::Path;

use remuda_cni::install::Directories;
use remuda_cni::message::{Connection, Container, Key, PortMapping, Request};
use remuda_cni::plugin::{Host, run};
use remuda_cni::store::{Attachment, Store};
use serde_json::{Value, json};

fn connection() -> Connection {
    Connection {
        host_interface: "rmf40002".into(),
        host_mac: [2, 0, 0, 0, 0, 1],
        mac: [2, 0, 10, 244, 0, 2],
        mtu_bytes: 1450,
        ip: [10, 244, 0, 2].into(),
        gateway: [169, 254, 1, 1].into(),
        ipv6: None,
        nameserver: [10, 96, 0, 10].into(),
    }
}

/// Runs the plugin with `fields` added to a minimal configuration. Returns its output and its requests to the agent.
fn invoke(verb: &str, fields: &Value, variables: &[(&str, &str)]) -> (Result<Option<Value>, Value>, Vec<Request>) {
    let mut config = json!({ "cniVersion": "1.1.0", "name": "remuda", "type": "remuda" });
    for (name, value) in fields.as_object().into_iter().flatten() {
        config[name] = value.clone();
    }
    let defaults =
        [("CNI_COMMAND", verb), ("CNI_CONTAINERID", "c1"), ("CNI_IFNAME", "eth0"), ("CNI_NETNS", "/run/netns/c1")];
    let variable = |name: &str| {
        let found = variables.iter().chain(&defaults).find(|(key, _)| *key == name);
        found.map_or_else(String::new, |(_, value)| (*value).to_owned())
    };
    let requests = RefCell::new(Vec::new());
    let agent = |_: &Path, request: &Request| {
        requests.borrow_mut().push(request.clone());
        Ok(Some(connection()))
    };
    let output = run(&variable, config.to_string().as_bytes(), &Host { agent: &agent, raise_loopback: &|_| Ok(()) });
    (output, requests.take())
}

fn key(id: &str) -> Key {
    Key { container_id: id.into(), ifname: "eth0".into() }
}

fn attachment(ip: Ipv4Addr) -> Attachment {
    let (key, netns) = (key(&ip.to_string()), "/run/netns/a".into());
    let container = Container { network: "remuda".into(), key, netns, pod: None, service: None, ports: Vec::new() };
    Attachment { container, ip, netns_cookie: 1 }
}

mod cni_plugin {
    use super::*;

    #[test]
    fn add_returns_the_format_of_the_requested_version() {
        let result = |version: &str| invoke("ADD", &json!({ "cniVersion": version }), &[]).0.unwrap().unwrap();
        let expected = json!({
            "cniVersion": "1.1.0",
            "interfaces": [
                { "name": "rmf40002", "mac": "02:00:00:00:00:01" },
                { "name": "eth0", "mac": "02:00:0a:f4:00:02", "mtu": 1450, "sandbox": "/run/netns/c1" },
            ],
            "ips": [{ "address": "10.244.0.2/32", "gateway": "169.254.1.1", "interface": 1 }],
            "routes": [{ "dst": "0.0.0.0/0", "gw": "169.254.1.1" }],
            "dns": { "nameservers": ["10.96.0.10"] },
        });
        assert_eq!(result("1.1.0"), expected);
        assert_eq!(result("1.0.0")["interfaces"][1].get("mtu"), None);
        assert_eq!(result("0.4.0")["ips"][0]["version"], "4");
    }

    #[test]
    fn add_keeps_the_result_of_an_earlier_plugin() {
        let earlier = json!({ "prevResult": { "interfaces": [{ "name": "lo" }] } });
        let result = invoke("ADD", &earlier, &[]).0.unwrap().unwrap();
        assert_eq!((&result["interfaces"][0]["name"], &result["ips"][0]["interface"]), (&json!("lo"), &json!(2)));
    }

    #[test]
    fn host_ports_are_read_in_both_spellings() {
        let mappings = json!([
            { "hostPort": 80, "containerPort": 8080, "protocol": "tcp", "hostIP": "0.0.0.0" },
            { "HostPort": 53, "ContainerPort": 5353, "Protocol": "UDP", "HostIP": "192.0.2.1" },
        ]);
        let (_, requests) = invoke("ADD", &json!({ "runtimeConfig": { "portMappings": mappings } }), &[]);
        let [Request::Add(container)] = requests.as_slice() else { panic!("{requests:?}") };
        let tcp = PortMapping { protocol: 6, host_port: 80, container_port: 8080, host_ip: None };
        let udp =
            PortMapping { protocol: 17, host_port: 53, container_port: 5353, host_ip: Some([192, 0, 2, 1].into()) };
        assert_eq!(container.ports, [tcp, udp]);
    }

    #[test]
    fn unsupported_host_ports_are_skipped_only_on_kubernetes() {
        let add = |is_primary: bool, file: &str| {
            let root = tempfile::tempdir().unwrap();
            let (bin, conf, program) =
                (root.path().join("bin"), root.path().join("net.d"), root.path().join("program"));
            std::fs::write(&program, "plugin").unwrap();
            Directories { bin: &bin, conf: &conf }.install(&program, Path::new("/data"), is_primary).unwrap();
            let installed: Value = serde_json::from_slice(&std::fs::read(conf.join(file)).unwrap()).unwrap();
            let mut fields = installed["plugins"][0].clone();
            fields["runtimeConfig"] = json!({ "portMappings": [
                { "hostPort": 9, "containerPort": 9, "protocol": "sctp" },
                { "hostPort": 80, "containerPort": 8080, "protocol": "tcp", "hostIP": "2001:db8::1" },
                { "hostPort": 80, "containerPort": 8080, "protocol": "tcp" },
            ] });
            invoke("ADD", &fields, &[])
        };
        let (output, requests) = add(true, "05-remuda.conflist");
        let [Request::Add(container)] = requests.as_slice() else { panic!("{output:?}") };
        assert_eq!(container.ports, [PortMapping { protocol: 6, host_port: 80, container_port: 8080, host_ip: None }]);
        assert_eq!(add(false, "95-remuda.conflist").0.unwrap_err()["code"], 2);
    }

    #[test]
    fn bad_input_gets_the_code_of_the_specification_and_never_reaches_the_agent() {
        let sctp =
            json!({ "runtimeConfig": { "portMappings": [{ "hostPort": 1, "containerPort": 1, "protocol": "sctp" }] } });
        let none = ("", "");
        for (verb, fields, variable, code) in [
            ("ADD", json!({ "cniVersion": "0.2.0" }), none, 1),
            ("GC", json!({ "cniVersion": "1.0.0" }), none, 1),
            ("ADD", json!({ "ipam": { "type": "host-local" } }), none, 2),
            ("ADD", sctp, none, 2),
            ("ADD", json!({}), ("CNI_CONTAINERID", "../c"), 4),
            ("ADD", json!({}), ("CNI_IFNAME", "eth1"), 4),
            ("ADD", json!({}), ("CNI_NETNS", ""), 4),
            ("ADD", json!({}), ("CNI_ARGS", "IP=10.244.0.9"), 4),
            ("ADD", json!({}), ("CNI_ARGS", "K8S_POD_NAME=a\u{1b}[2J"), 4),
            ("PING", json!({}), none, 4),
            ("ADD", json!({ "name": 7 }), none, 6),
            ("ADD", json!({ "service": "web" }), none, 7),
        ] {
            let (output, requests) = invoke(verb, &fields, &[variable]);
            assert_eq!(output.unwrap_err()["code"], code, "{verb} {fields} {variable:?}");
            assert_eq!(requests, []);
        }
    }

    #[test]
    fn del_needs_no_namespace_and_accepts_what_add_rejects() {
        let (output, requests) = invoke("DEL", &json!({ "ipam": { "type": "dhcp" } }), &[("CNI_NETNS", "")]);
        assert_eq!((output, requests), (Ok(None), vec![Request::Del { network: "remuda".into(), key: key("c1") }]));
    }

    #[test]
    fn check_compares_the_address_with_the_previous_result() {
        let check =
            |address: &str| invoke("CHECK", &json!({ "prevResult": { "ips": [{ "address": address }] } }), &[]).0;
        assert_eq!(check("10.244.0.2/32"), Ok(None));
        assert!(check("10.244.0.3/32").is_err());
    }

    #[test]
    fn gc_passes_on_the_valid_attachments_and_version_needs_no_agent() {
        let valid = json!({ "cni.dev/valid-attachments": [{ "containerID": "c2", "ifname": "eth0" }] });
        assert_eq!(invoke("GC", &valid, &[]).1, [Request::Gc { network: "remuda".into(), valid: vec![key("c2")] }]);
        let (output, requests) = invoke("VERSION", &json!({}), &[]);
        assert!(output.unwrap().unwrap()["supportedVersions"].as_array().unwrap().contains(&json!("1.1.0")));
        assert_eq!(requests, []);
    }

    #[test]
    fn addresses_are_allocated_in_a_cycle_that_survives_a_restart_but_not_a_reboot() {
        let (directory, block) = (tempfile::tempdir().unwrap(), "10.244.0.0/29".parse().unwrap());
        let open = |boot_id| Store::open(directory.path(), boot_id).unwrap();
        let allocate = || {
            let mut store = open("first");
            let ip = store.next_address(block, |ip| ip.octets()[3] == 4)?;
            store.insert(attachment(ip)).unwrap();
            Some(ip.octets()[3])
        };
        assert_eq!([allocate(), allocate()], [Some(2), Some(3)]);
        open("first").remove([10, 244, 0, 2].into()).unwrap();
        assert_eq!([allocate(), allocate(), allocate(), allocate()], [Some(5), Some(6), Some(2), None]);
        assert_eq!(open("second").attachments(), []);
    }

    #[test]
    fn installing_again_keeps_the_chained_plugins() {
        let root = tempfile::tempdir().unwrap();
        let (bin, conf, program) = (root.path().join("bin"), root.path().join("net.d"), root.path().join("program"));
        let directories = Directories { bin: &bin, conf: &conf };
        std::fs::write(&program, "plugin").unwrap();
        directories.install(&program, Path::new("/data"), true).unwrap();
        let path = conf.join("05-remuda.conflist");
        let read = || serde_json::from_slice::<Value>(&std::fs::read(&path).unwrap()).unwrap();
        let mut expected = read();
        expected["plugins"].as_array_mut().unwrap().push(json!({ "type": "istio-cni", "log_level": "info" }));
        std::fs::write(&path, expected.to_string()).unwrap();
        directories.install(&program, Path::new("/moved"), true).unwrap();
        expected["plugins"][0]["dataDir"] = json!("/moved");
        assert_eq!(read(), expected);
    }

    #[test]
    fn a_configuration_that_delegates_to_the_plugin_does_not_override_it() {
        let root = tempfile::tempdir().unwrap();
        let (bin, conf, program) = (root.path().join("bin"), root.path().join("net.d"), root.path().join("program"));
        let directories = Directories { bin: &bin, conf: &conf };
        std::fs::write(&program, "plugin").unwrap();
        directories.install(&program, Path::new("/data"), true).unwrap();
        for (configuration, is_overriding) in [
            (json!({ "type": "multus", "delegates": [{ "plugins": [{ "type": "remuda" }] }] }), false),
            (json!({ "type": "multus-shim", "clusterNetwork": "/host/etc/cni/net.d/05-remuda.conflist" }), false),
            (json!({ "type": "multus", "delegates": [{ "plugins": [{ "type": "flannel" }] }] }), true),
        ] {
            std::fs::write(conf.join("00-multus.conf"), configuration.to_string()).unwrap();
            assert_eq!(directories.overriding_configuration().is_some(), is_overriding, "{configuration}");
        }
    }

    #[test]
    fn uninstalling_removes_what_was_installed_and_nothing_else() {
        let root = tempfile::tempdir().unwrap();
        let (bin, conf, program) = (root.path().join("bin"), root.path().join("net.d"), root.path().join("program"));
        let directories = Directories { bin: &bin, conf: &conf };
        for contents in ["old", "new"] {
            std::fs::write(&program, contents).unwrap();
            directories.install(&program, Path::new("/data"), true).unwrap();
            assert_eq!(std::fs::read_to_string(bin.join("loopback")).unwrap(), contents);
        }
        assert_eq!(directories.overriding_configuration(), None);
        std::fs::write(conf.join("00-other.conf"), "{}").unwrap();
        assert_eq!(directories.overriding_configuration(), Some(conf.join("00-other.conf")));
        assert_eq!(directories.uninstall().unwrap().len(), 3);

        std::fs::write(bin.join("loopback"), "another").unwrap();
        directories.install(&program, Path::new("/data"), true).unwrap();
        assert_eq!(directories.uninstall().unwrap().len(), 2);
        assert_eq!(std::fs::read_to_string(bin.join("loopback")).unwrap(), "another");
        assert!(conf.join("00-other.conf").exists());
    }
}

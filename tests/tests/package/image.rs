//! The image archive, run as docs/guides/operate/run-in-a-container.md describes.

use crate::site::Site;

const IMAGE: &str = concat!("localhost/remuda:", env!("CARGO_PKG_VERSION"));
/// `--privileged` is spelled out, because it fails on machines that lack CAP_SYS_RESOURCE.
const RUN: &str = "docker run -d --name remuda --network host --pid host --cgroupns host --uts host \
    --cap-add ALL --cap-drop SYS_RESOURCE --security-opt seccomp=unconfined --security-opt systempaths=unconfined \
    -v /sys/fs/bpf:/sys/fs/bpf -v /sys/fs/cgroup:/sys/fs/cgroup \
    -v /var/run/docker.sock:/var/run/docker.sock -v /var/lib/remuda:/var/lib/remuda";
const STACK: &str = r#"
services:
  web:
    image: localhost/nginx:1.27
    ports: ["8080:80"]
    healthcheck: {test: "curl -fsS http://127.0.0.1/", interval: 1s}
    deploy: {placement: {constraints: ["node.hostname == h2"]}}
"#;

#[test]
#[ignore = "needs --full"]
fn the_image_runs_the_server_and_an_agent() {
    let archive = std::fs::read(std::env::var_os("REMUDA_TEST_IMAGE").expect("`--full` builds the image")).unwrap();
    let site = Site::boot(2).unwrap();
    let [h1, h2] = &site.hosts[..] else { unreachable!() };
    site.load_images().unwrap();
    for host in [h1, h2] {
        host.pipe("docker load", &archive).unwrap();
    }
    h1.write("/usr/local/bin/remuda", b"#!/bin/sh\nexec docker exec -i remuda remuda \"$@\"\n").unwrap();
    h1.sh(&format!("chmod +x /usr/local/bin/remuda; {RUN} {IMAGE} server")).unwrap();
    site.wait_ready(1).unwrap();
    h2.write("/var/lib/remuda/token", site.token().unwrap().as_bytes()).unwrap();
    h2.sh(&format!("{RUN} {IMAGE} agent --server 192.0.2.1:8443 --token-file /var/lib/remuda/token")).unwrap();
    site.wait_ready(2).unwrap();

    h1.pipe("remuda up -f - -s app --timeout 2m", STACK.as_bytes()).unwrap();
    for host in [h1, h2] {
        assert!(site.get(&format!("http://{}:8080/", host.ip)).unwrap().contains("Welcome to nginx"));
    }
    h2.sh("docker exec remuda remuda doctor").unwrap();
    h2.sh("docker exec remuda ip6tables -S").unwrap();
    let roots = h1.sh("docker exec remuda openssl storeutl -noout -text /etc/ssl/certs/ca-certificates.crt").unwrap();
    assert!(roots.contains("ISRG Root X1"), "the image lacks the root certificate of Let's Encrypt");
}

//! The real Traefik on the loopback address. It reads the labels through its Docker provider, from a stand-in for the API.

use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use super::generate::{Case, READY_HOST};
use super::wire::{self, PATIENCE, Request};

pub struct Traefik {
    process: Child,
    /// For HTTP and HTTPS.
    pub addresses: [SocketAddr; 2],
}

impl Drop for Traefik {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Traefik {
    pub fn start(program: &Path, case: &Case) -> Traefik {
        let container = |(name, labels): &(String, _)| {
            json!({"Id": name, "Name": format!("/{name}"), "State": {"Status": "running", "Running": true},
                "Config": {"Labels": labels}, "HostConfig": {"NetworkMode": "bridge"},
                "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "127.0.0.1"}}}})
        };
        let containers: Vec<Value> = case.services.iter().map(container).collect();
        let docker = wire::serve(move |stream| answer(stream, &containers));
        let addresses =
            [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()).map(|free| free.local_addr().unwrap());
        let mut command = Command::new(program);
        command.env_clear().stdin(Stdio::null()).args(&case.flags).args([
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            "--providers.docker.watch=false",
            "--providers.providersThrottleDuration=10ms",
            &format!("--providers.docker.endpoint=tcp://127.0.0.1:{docker}"),
            &format!("--entryPoints.web.address={}", addresses[0]),
            &format!("--entryPoints.websecure.address={}", addresses[1]),
        ]);
        let traefik = Traefik { process: command.stdout(Stdio::null()).spawn().unwrap(), addresses };
        let probe = Request {
            is_tls: true,
            method: "GET",
            host: READY_HOST.into(),
            target: "/".into(),
            headers: vec![],
            body_bytes: 0,
        };
        let is_ready = || wire::send(addresses, &probe).contains("status: 200");
        remuda_lab::wait_until("Traefik has its routes", PATIENCE, is_ready).unwrap();
        traefik
    }
}

fn answer(mut stream: TcpStream, containers: &[Value]) -> std::io::Result<()> {
    let (line, _) = wire::read_head(&mut BufReader::new(&stream))?;
    let path = line.split([' ', '?']).nth(1).unwrap_or_default();
    let body = match path.rsplit('/').collect::<Vec<_>>()[..] {
        ["json", "containers", ..] => containers.iter().map(|one| json!({"Id": one["Id"]})).collect(),
        ["json", id, ..] => containers.iter().find(|one| one["Id"] == id).cloned().unwrap_or_default(),
        _ => json!({"Version": "28.0.0", "ApiVersion": "1.48"}),
    };
    let body = if line.starts_with("HEAD") { String::new() } else { body.to_string() };
    let head = "HTTP/1.1 200 OK\r\nApi-Version: 1.48\r\nContent-Type: application/json\r\nConnection: close";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

//! Day-to-day commands that need a container to run.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use remuda_lab::process;
use remuda_tests::shared::Shared;

const STACK: &str = "services:
  web: {command: [sleep, '86400'], deploy: {placement: {constraints: ['node.hostname == h2']}}}
";

/// Ends with the test, however that ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        process::kill_tree(self.0.id());
    }
}

impl Running {
    /// What it says first.
    fn line(&mut self) -> String {
        let mut line = String::new();
        BufReader::new(self.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
        line
    }
}

#[test]
fn a_port_of_a_containers_localhost_is_one_of_this_machine_and_a_command_runs_once() {
    let fleet = Shared::up(2).unwrap();
    fleet.deploy("app", STACK).unwrap();
    let netns = fleet.netns("app-web-1").unwrap();
    let serve = "import socket
s = socket.create_server(('127.0.0.1', 7000))
print('listens', flush=True)
while True:
    c, _ = s.accept()
    while piece := c.recv(65536): c.sendall(piece)
    c.close()";
    let mut server = Command::new("nsenter");
    server.args([&format!("--net={netns}"), "python3", "-c", serve]);
    let mut server = Running(server.stdout(Stdio::piped()).spawn().unwrap());
    assert_eq!(server.line(), "listens\n");
    let mut forward = fleet.lab.command(&["port-forward", "app/web", ":7000"]).unwrap();
    let mut forward = Running(forward.stdout(Stdio::piped()).spawn().unwrap());
    let here = forward.line().split(" -> ").next().unwrap().to_owned();
    let sent: Vec<u8> = (0..3_000_000u32).map(|n| n as u8).collect();
    let talks = (0..3).map(|_| {
        let (here, sent) = (here.clone(), sent.clone());
        std::thread::spawn(move || {
            let mut connection = std::net::TcpStream::connect(here).unwrap();
            let mut writer = connection.try_clone().unwrap();
            let (copy, end) = (sent.clone(), std::net::Shutdown::Write);
            let writing = std::thread::spawn(move || writer.write_all(&copy).and_then(|()| writer.shutdown(end)));
            let mut received = Vec::new();
            connection.read_to_end(&mut received).unwrap();
            writing.join().unwrap().unwrap();
            assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
        })
    });
    talks.collect::<Vec<_>>().into_iter().for_each(|talk| talk.join().unwrap());
    let said = fleet.remuda(&["run", "--name", "app/once", "--rm", "--process", "sh", "-c", "echo done by $0", "me"]);
    assert_eq!(said.unwrap(), "done by me\n");
    let failed = fleet.lab.remuda(&["run", "--name", "app/once", "--rm", "--process", "sh", "-c", "exit 3"]).unwrap();
    assert_eq!(failed.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&failed.stderr).contains("code 3"), "{failed:?}");
}

//! The commands that remove several stacks, against a scripted server.

use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::scripted::{Reply, Server};

#[test]
fn an_interrupt_leaves_the_remaining_stacks_and_is_a_failure() {
    for (words, pending, message) in [
        (&["rm", "a", "b", "--yes"][..], "GET watch", "detached"),
        (&["stack", "rm", "a", "b", "--yes"], "GET watch", "detached"),
        (&["rm", "a", "b", "--yes"], "DELETE stacks/a", "interrupted"),
    ] {
        let server = Server::start(&[(pending, Reply::Silence), ("DELETE stacks/a", Reply::Json(200, json!({})))]);
        let mut child = server.command(words).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        while server.received(pending).is_empty() && child.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT);
        let output = child.wait_with_output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && errors.contains(message), "{output:?}");
        assert_eq!(server.received("DELETE stacks/").len(), 1, "{errors}");
    }
}

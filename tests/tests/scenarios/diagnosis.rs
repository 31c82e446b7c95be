//! The state of a fleet in the output of a failed test.

use std::ops::{Deref, DerefMut};

use remuda_tests::stack::{Fleet, text};

/// A fleet that prints its state and its logs if the test panics.
pub struct Diagnosis(pub Fleet);

impl Diagnosis {
    fn print(&self, command: &str) {
        let output = self.0.lab.remuda(&command.split(' ').collect::<Vec<_>>());
        let output = output.map(|output| [output.stdout, output.stderr].concat()).unwrap_or_default();
        println!("$ remuda {command}\n{}", String::from_utf8_lossy(&output));
    }
}

impl Deref for Diagnosis {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        &self.0
    }
}

impl DerefMut for Diagnosis {
    fn deref_mut(&mut self) -> &mut Fleet {
        &mut self.0
    }
}

impl Drop for Diagnosis {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for command in ["hosts", "services -o wide", "ps", "routes", "cert ls", "events", "drops"] {
            self.print(command);
        }
        for service in self.0.list(&["services"]).unwrap_or_default() {
            let name = format!("{}/{}", text(&service, "stack"), text(&service, "name"));
            self.print(&format!("why {name} -o wide"));
            self.print(&format!("logs --tail 40 {name}"));
        }
        // The lab prints the logs of the agents and servers itself.
        println!("{}", std::fs::read_to_string(self.0.lab.dir().join("pebble.log")).unwrap_or_default());
    }
}

//! Numbered progress lines for the commands that take minutes.

use std::time::{Duration, Instant};

/// The stages of one command.
pub struct Stages {
    total: usize,
    current: usize,
    started: Instant,
}

impl Stages {
    pub fn new(total: usize) -> Stages {
        Stages { total, current: 0, started: Instant::now() }
    }

    /// Prints the number and name of the next stage, and the time since [`Stages::new`].
    pub fn start(&mut self, name: &str) {
        println!("{}", self.next_line(name, self.started.elapsed()));
    }

    fn next_line(&mut self, name: &str, elapsed: Duration) -> String {
        self.current += 1;
        let seconds = elapsed.as_secs();
        format!("[{}/{}] {name} ({}:{:02} elapsed)", self.current, self.total, seconds / 60, seconds % 60)
    }
}

#[test]
fn stages_are_numbered_from_one() {
    let mut stages = Stages::new(4);
    assert_eq!(stages.next_line("install", Duration::ZERO), "[1/4] install (0:00 elapsed)");
    assert_eq!(stages.next_line("build remuda", Duration::from_secs(65)), "[2/4] build remuda (1:05 elapsed)");
}

//! The memory that a process costs its host: its private pages and its BPF maps.
//!
//! The resident size is no such measure. It includes pages of the binary, which other processes share and the kernel can
//! reclaim, and it omits the maps.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result};

#[derive(Debug, PartialEq, Eq)]
pub struct Memory {
    /// Heap and stacks (`RssAnon`).
    pub private_bytes: u64,
    /// The kernel memory of each BPF map that the process has open, by map ID.
    pub maps: BTreeMap<u64, u64>,
}

impl Memory {
    pub fn of(pid: u32) -> Result<Memory> {
        let output = Command::new("sh").args(["-c", &Memory::script(&pid.to_string())]).output()?;
        Memory::parse(&String::from_utf8_lossy(&output.stdout))
    }

    /// A shell command that prints the input of [`Memory::parse`], also in another PID namespace.
    pub fn script(pid: &str) -> String {
        // A descriptor can be closed after the shell has listed it.
        format!("pid={pid}; cat /proc/$pid/status /proc/$pid/fdinfo/* 2>/dev/null || true")
    }

    pub fn parse(text: &str) -> Result<Memory> {
        let (mut private_bytes, mut locked_bytes, mut maps) = (None, 0, BTreeMap::new());
        for (key, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match (key, value.trim_end_matches("kB").trim().parse::<u64>()) {
                ("RssAnon", Ok(kibibytes)) => private_bytes = Some(kibibytes * 1024),
                ("memlock", Ok(bytes)) => locked_bytes = bytes,
                ("map_id", Ok(id)) => drop(maps.insert(id, locked_bytes)),
                _ => {}
            }
        }
        Ok(Memory { private_bytes: private_bytes.context("the process has exited")?, maps })
    }

    pub fn map_bytes(&self) -> u64 {
        self.maps.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_pages_and_programs_do_not_count_and_each_map_counts_once() {
        let map = |id: u32, bytes: u32| format!("pos:\t0\nmap_type:\t1\nmemlock:\t{bytes}\nmap_id:\t{id}\n");
        let program = "prog_type:\t6\nmemlock:\t4096\nprog_id:\t7\n";
        let status = "VmRSS:\t  900 kB\nRssAnon:\t  100 kB\nRssFile:\t  800 kB\n";
        let memory = Memory::parse(&[status, &map(7, 1000), program, &map(7, 1000), &map(8, 20)].concat()).unwrap();
        assert_eq!((memory.private_bytes, memory.map_bytes()), (102_400, 1020));
        assert!(Memory::parse("").is_err());
    }
}

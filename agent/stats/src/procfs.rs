//! Parsers for the files of `/proc`, as proc(5) describes them.

use std::fs;

/// `/proc` counts CPU time in hundredths of a second on all supported architectures.
const TICK_US: u64 = 10_000;
/// Limits the cost of measuring a container that has no cgroup.
const PROCESSES_MAX: usize = 256;

/// The number after `name` in a file with one `name value` per line.
pub(crate) fn field(text: &str, name: &str) -> Option<u64> {
    let mut values = text.lines().filter_map(|line| line.strip_prefix(name));
    values.find(|rest| rest.starts_with([' ', '\t']))?.split_whitespace().next()?.parse().ok()
}

fn numbers(text: &str) -> Vec<u64> {
    text.split_whitespace().map(|word| word.parse().unwrap_or(0)).collect()
}

/// The busy time in microseconds and the number of cores, from `/proc/stat`. Idle, I/O wait and stolen time are not busy.
pub(crate) fn host_cpu(stat: &str) -> Option<(u64, u64)> {
    let ticks = numbers(stat.lines().next()?.strip_prefix("cpu ")?);
    let [user, nice, system, _idle, _iowait, irq, softirq, ..] = ticks[..] else { return None };
    let cores = stat.lines().skip(1).take_while(|line| line.starts_with("cpu")).count();
    Some(((user + nice + system + irq + softirq) * TICK_US, cores as u64))
}

/// The used and the total memory in bytes, from `/proc/meminfo`.
pub(crate) fn host_memory(meminfo: &str) -> Option<(u64, u64)> {
    let (total_kib, available_kib) = (field(meminfo, "MemTotal:")?, field(meminfo, "MemAvailable:")?);
    Some((total_kib.saturating_sub(available_kib) << 10, total_kib << 10))
}

/// The bytes that the selected interfaces have received and sent, from `net/dev`.
pub(crate) fn traffic(dev: &str, is_selected: &dyn Fn(&str) -> bool) -> (u64, u64) {
    let interfaces = dev.lines().filter_map(|line| line.split_once(':'));
    interfaces.filter(|(name, _)| is_selected(name.trim())).fold((0, 0), |(rx, tx), (_, columns)| {
        let columns = numbers(columns);
        (rx + columns.first().unwrap_or(&0), tx + columns.get(8).unwrap_or(&0))
    })
}

/// The CPU time of a process and the children that it has waited for, in microseconds, from its `stat`.
fn process_cpu_us(stat: &str) -> Option<u64> {
    // The command's name can contain spaces and parentheses.
    let columns = numbers(stat.rsplit_once(')')?.1);
    Some(columns.get(11..15)?.iter().sum::<u64>() * TICK_US)
}

/// The CPU time in microseconds and the resident bytes of a process and its descendants. `None` if it has ended.
pub(crate) fn process_tree(root: u32) -> Option<(u64, u64)> {
    let one = |pid: u64| {
        let cpu_us = process_cpu_us(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)?;
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        Some((cpu_us, field(&status, "VmRSS:").unwrap_or(0) << 10))
    };
    let children =
        |pid: u64| numbers(&fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default());
    let (mut sum, mut queue) = (one(root.into())?, children(root.into()));
    for _ in 1..PROCESSES_MAX {
        let Some(pid) = queue.pop() else { break };
        let (cpu_us, resident_bytes) = one(pid).unwrap_or_default();
        sum = (sum.0 + cpu_us, sum.1 + resident_bytes);
        queue.extend(children(pid));
    }
    Some(sum)
}

#[cfg(test)]
mod resource_stats {
    use super::*;

    #[test]
    fn a_field_is_not_confused_with_a_longer_name() {
        assert_eq!(field("oom_kill_disable 0\nunder_oom 0\noom_kill 3\n", "oom_kill"), Some(3));
        assert_eq!(
            host_memory("MemTotal:   1000 kB\nMemFree: 1 kB\nMemAvailable:    400 kB\n"),
            Some((614_400, 1_024_000))
        );
    }

    #[test]
    fn idle_and_stolen_time_are_not_busy() {
        let stat = "cpu  1 2 3 1000 500 4 5 70 0 0\ncpu0 0\ncpu1 0\nintr 9\n";
        assert_eq!(host_cpu(stat), Some((150_000, 2)));
        assert_eq!(host_cpu("cpu  1 2\n"), None);
    }

    #[test]
    fn traffic_is_summed_over_the_selected_interfaces() {
        let dev = "Inter-| Receive\n face |bytes\n    lo: 9 1 0 0 0 0 0 0 9 1\n  eth0:100 1 0 0 0 0 0 0 20 1\n  eth1: 1 1 0 0 0 0 0 0 2 1\n";
        assert_eq!(traffic(dev, &|name| name != "lo"), (101, 22));
    }

    #[test]
    fn a_command_name_with_parentheses_does_not_shift_the_columns() {
        assert_eq!(process_cpu_us("7 (a) 1 (b) S 1 7 7 0 -1 4 9 9 9 9 1 2 3 4 20 0"), Some(100_000));
    }
}

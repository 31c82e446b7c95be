//! Measures whether a lower advertised MSS, which fits one more segment into a 64 KiB batch, helps real applications.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path as FilePath, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use remuda_lab::netns;

use super::pairs::Pairs;
use super::turns::in_turns;
use super::{ON_SECOND_CORE, Path, ROUNDS};
use crate::bench::fleet::Place;
use crate::bench::listening::{Scratch, Server, number_before};
use crate::bench::report::Report;

/// The name of each pair, and what its containers advertise. At an MTU of 1,450, the kernel advertises 1,410 by itself.
const SETTINGS: [(&str, &str); 2] = [("MSS 1410", "1410"), ("remuda, MSS 1396", "1396")];
const FILES: [(&str, usize); 2] = [("64k", 64 << 10), ("1m", 1 << 20)];
const QUERY: &str = "select repeat('x', 1000) from generate_series(1, 256);\n";
const AS_NOBODY: [&str; 4] = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"];

/// A name, a shell command with the server's address in `$0`, and the text that follows the result in its output.
const WORKLOADS: [(&str, &str, &str); 5] = [
    ("HTTP, 64 KiB", "wrk -t1 -c8 -d3s http://$0/64k", " requests in"),
    ("HTTP, 1 MiB", "wrk -t1 -c8 -d3s http://$0/1m", " requests in"),
    ("Redis GET, 64 KiB", "redis-benchmark -h $0 -q -c 8 -n 15000 get value", " requests per second"),
    ("Redis SET, 128 KiB", "redis-benchmark -h $0 -q -c 8 -n 8000 -t set -d 131072", " requests per second"),
    (
        "PostgreSQL, 256 KiB of rows",
        "pgbench -h $0 -U bench -n -c 4 -T 3 -f DIR/query.sql postgres",
        " (without initial",
    ),
];
/// wrk prints a total, for so many seconds.
const WRK_SECONDS: f64 = 3.0;

pub fn measure(report: &mut Report) -> Result<()> {
    let (pairs, scratch) = (Pairs::up(false)?, Scratch::new("mss")?);
    FILES.iter().try_for_each(|(name, bytes)| fs::write(scratch.0.join(name), vec![b'x'; *bytes]))?;
    fs::write(scratch.0.join("query.sql"), QUERY)?;
    let (mut paths, mut servers) = (Vec::new(), Vec::new());
    for (pair, (name, mss)) in pairs.containers.chunks(2).zip(SETTINGS) {
        for (container, peer) in pair.iter().zip(pair.iter().rev()) {
            let route = format!("ip route add {}/32 via 169.254.1.1 advmss {mss}", peer.ip);
            netns::output(&container.netns, &["sh", "-c", &route])?;
        }
        servers.push(serve(&pair[1], &scratch)?);
        let (client, server, address) = (pair[0].netns.clone(), pair[1].netns.clone(), pair[1].ip.clone());
        paths.push(Path { name, client, server, address, _servers: [super::Servers(Vec::new())] });
    }
    for (workload, command, suffix) in WORKLOADS {
        eprintln!("{workload}");
        let script = format!("exec {}", command.replace("DIR", &scratch.0.to_string_lossy()));
        let series = |setting: &str| format!("{workload}, {setting}");
        for _ in 0..ROUNDS {
            let outputs = in_turns(&paths.iter().collect::<Vec<_>>(), &["sh", "-c", &script], Duration::ZERO)?;
            for (path, output) in paths.iter().zip(outputs) {
                let seconds = if command.starts_with("wrk") { WRK_SECONDS } else { 1.0 };
                report.sample(&series(path.name), "1/s", number_before(&output.text, suffix)? / seconds / output.share);
            }
        }
        report.ratio(&format!("{workload}: MSS 1396 / MSS 1410"), &series(SETTINGS[1].0), &series(SETTINGS[0].0));
    }
    Ok(())
}

fn serve(place: &Place, scratch: &Scratch) -> Result<[Server; 3]> {
    let start = |argv: &[&str], port| Server::start(&place.netns, &[ON_SECOND_CORE.as_slice(), argv].concat(), port);
    let nginx = start(&["nginx", "-e", "stderr", "-c", &scratch.nginx_config(80)?], "80")?;
    let redis = start(&["redis-server", "--bind", &place.ip, "--save", "", "--protected-mode", "no"], "6379")?;
    let fill = format!("redis-cli -h {} -x set value < {}/64k", place.ip, scratch.0.display());
    netns::output(&place.netns, &["sh", "-c", &fill])?;
    let data = create_database(place, &scratch.0)?.display().to_string();
    let postgres = [&postgres_program("postgres")?, "-D", &data, "-h", &place.ip, "-k", &data];
    let postgres = start(&[AS_NOBODY.as_slice(), &postgres].concat(), "5432")?;
    netns::output(&place.netns, &["sh", "-c", &format!("until pg_isready -q -h {}; do sleep 0.1; done", place.ip)])?;
    Ok([nginx, redis, postgres])
}

fn create_database(place: &Place, scratch: &FilePath) -> Result<PathBuf> {
    let parent = scratch.join(&place.ip);
    fs::create_dir(&parent)?;
    fs::set_permissions(&parent, fs::Permissions::from_mode(0o777))?;
    let data = parent.join("data");
    let initdb = [&postgres_program("initdb")?, "-N", "-U", "bench", "-A", "trust", &data.to_string_lossy()];
    netns::output(&place.netns, &[AS_NOBODY.as_slice(), &initdb].concat())?;
    fs::write(data.join("pg_hba.conf"), "host all all 10.0.0.0/8 trust\n")?;
    Ok(data)
}

/// Debian keeps the server's programs off the `PATH`.
fn postgres_program(name: &str) -> Result<String> {
    let versions = fs::read_dir("/usr/lib/postgresql").context("PostgreSQL is not installed")?;
    let newest =
        versions.flatten().map(|version| version.path().join("bin").join(name)).filter(|path| path.exists()).max();
    Ok(newest.with_context(|| format!("PostgreSQL's {name} is not installed"))?.display().to_string())
}

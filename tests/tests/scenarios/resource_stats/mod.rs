//! Resource statistics, the routes for Prometheus and the service map, on real fleets.

mod map;
mod prometheus;
mod usage;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use remuda_lab::wait_for;
use remuda_tests::stack::Fleet;
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(40);

/// The body of a successful GET of the API.
pub fn get(fleet: &Fleet, path: &str) -> Result<String> {
    let state = &fleet.lab.state;
    let key = fs::read_to_string(state.key_file.as_ref().context("no key")?)?;
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--noproxy", "*", "-m", "20", "--oauth2-bearer", key.trim(), "--cacert"]);
    let output =
        curl.arg(state.ca.as_ref().context("no CA")?).arg(state.api.clone().context("no API")? + path).output()?;
    let body = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{path}: {}{body}", String::from_utf8_lossy(&output.stderr));
    Ok(body)
}

fn get_json(fleet: &Fleet, path: &str) -> Result<Value> {
    Ok(serde_json::from_str(&get(fleet, path)?)?)
}

/// Reads `path` until `is_so` accepts the response, and returns that.
fn wait_for_json(fleet: &Fleet, what: &str, path: &str, is_so: &dyn Fn(&Value) -> bool) -> Result<Value> {
    let mut last = Value::Null;
    let found = wait_for(what, LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        last = get_json(fleet, path)?;
        Ok(is_so(&last).then(|| last.clone()))
    });
    found.with_context(|| format!("{path}: {last:#}"))
}

/// The first element of `list` whose fields have these values, or null.
fn find<'a>(list: &'a Value, fields: &[(&str, &str)]) -> &'a Value {
    let matches = |item: &&Value| fields.iter().all(|(name, value)| item[name] == *value);
    list.as_array().into_iter().flatten().find(matches).unwrap_or(&Value::Null)
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}

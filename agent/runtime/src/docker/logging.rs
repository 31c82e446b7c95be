//! The log driver and options of a container: the service's, then the daemon's, then a size limit of our own.

use bollard::models::{ContainerCreateBody, HostConfigLogConfig};
use remuda_api::engine::EngineSpec;
use tokio::sync::Mutex;

use super::body::pairs;
use super::engine::{EngineError, LOOK_LIMIT};
use super::hold_image::HoldImage;
use super::shared::Shared;
use super::trouble::Trouble;

/// Docker's default driver, which has no size limit.
const JSON_FILE: &str = "json-file";
/// 3 x 10 MB is what a host with 200 containers can spare (6 GB).
const LIMIT: [(&str, &str); 2] = [("max-size", "10m"), ("max-file", "3")];

/// The daemon's defaults, and the connection to the engine over which they were read.
#[derive(Default)]
pub(super) struct DaemonLogging(Mutex<Option<(u64, HostConfigLogConfig)>>);

/// The configuration to request. Docker adds the daemon's options to it if the driver is the daemon's.
pub(super) fn config(engine: &EngineSpec, daemon: &HostConfigLogConfig) -> HostConfigLogConfig {
    let mut options = pairs(&engine.log_options);
    let default = daemon.typ.as_deref().unwrap_or(JSON_FILE);
    let driver = match engine.log_driver.as_str() {
        // Drivers that write no files reject these options.
        "" if default != "local" && LIMIT.iter().any(|(key, _)| options.contains_key(*key)) => JSON_FILE,
        "" => default,
        driver => driver,
    };
    let is_set_by_daemon = |key: &str| driver == default && daemon.config.iter().any(|all| all.contains_key(key));
    if driver == JSON_FILE && !is_set_by_daemon("max-size") {
        for (key, value) in LIMIT.into_iter().filter(|(key, _)| !is_set_by_daemon(key)) {
            options.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
    HostConfigLogConfig { typ: Some(driver.to_owned()), config: Some(options) }
}

impl Shared {
    /// The `log-driver` and `log-opts` of the daemon.
    pub(super) async fn daemon_log_config(&self) -> Result<HostConfigLogConfig, Trouble> {
        let mut cached = self.logging.0.lock().await;
        let connection = self.engine.connection();
        if let Some((_, config)) = cached.as_ref().filter(|(read_over, _)| *read_over == connection) {
            return Ok(config.clone());
        }
        let config = self.probe_log_config().await.map_err(Trouble::of("read Docker's log settings"))?;
        *cached = Some((connection, config.clone()));
        Ok(config)
    }

    /// The API shows the daemon's log options only in a container that was created without any.
    async fn probe_log_config(&self) -> Result<HostConfigLogConfig, EngineError> {
        let name = &format!("remuda-probe-{}-{}", self.owner.fleet, self.owner.node_id);
        HoldImage::remove_idle(&self.engine, name).await?;
        HoldImage::create_idle(&self.engine, &self.importing, name, ContainerCreateBody::default()).await?;
        let found =
            self.engine.ask(LOOK_LIMIT, |docker| async move { docker.inspect_container(name, None).await }).await;
        HoldImage::remove_idle(&self.engine, name).await?;
        Ok(found?.host_config.and_then(|host| host.log_config).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both arguments and the result are a driver, or `-` for none, followed by options.
    fn requested(service: &str, daemon: &str) -> String {
        let parse = |text: &str| {
            let mut words = text.split(' ').map(str::to_owned);
            (words.next().filter(|driver| driver != "-"), words.collect::<Vec<_>>())
        };
        let ((log_driver, log_options), (typ, defaults)) = (parse(service), parse(daemon));
        let engine = EngineSpec { log_driver: log_driver.unwrap_or_default(), log_options, ..EngineSpec::default() };
        let config = config(&engine, &HostConfigLogConfig { typ, config: Some(pairs(&defaults)) });
        let mut words: Vec<_> =
            config.config.into_iter().flatten().map(|(key, value)| format!("{key}={value}")).collect();
        words.sort();
        config.typ.into_iter().chain(words).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_daemons_settings_apply_unless_the_service_has_its_own() {
        for (service, daemon, expected) in [
            ("-", "json-file", "json-file max-file=3 max-size=10m"),
            ("-", "json-file labels=team", "json-file max-file=3 max-size=10m"),
            ("-", "json-file max-size=1g", "json-file"),
            ("-", "json-file max-file=9", "json-file max-size=10m"),
            ("-", "local max-size=1m", "local"),
            ("- tag=a", "journald", "journald tag=a"),
            ("- max-size=1k", "local", "local max-size=1k"),
            ("- max-size=1k", "journald", "json-file max-file=3 max-size=1k"),
            ("json-file", "local max-size=1m", "json-file max-file=3 max-size=10m"),
            ("syslog", "json-file max-size=1g", "syslog"),
        ] {
            assert_eq!(requested(service, daemon), expected, "{service} on {daemon}");
        }
    }
}

//! The keys themselves, one table per kind of map; those we act on come first.
//!
//! By hand, from the published JSON schema and the references of Compose 1 and 2. `docs/reference/compose.md`
//! lists them for people; `docs_test` holds the two together.

use super::rancher;
use super::table::Inner::{self, Leaf, List, Map, Named};
use super::table::{Fate, Key, Table, now, now_in};

const fn noted(name: &'static str, meaning: &'static str) -> Key {
    noted_in(name, Leaf, meaning)
}

const fn noted_in(name: &'static str, inner: Inner, meaning: &'static str) -> Key {
    Key { name, fate: Fate::Noticed(meaning), inner, is_outside_schema: false }
}

const fn refused(name: &'static str, reason: &'static str) -> Key {
    Key { name, fate: Fate::Refused(reason), inner: Leaf, is_outside_schema: false }
}

/// Below a key that is not acted on.
const fn part(name: &'static str) -> Key {
    part_in(name, Leaf)
}

const fn part_in(name: &'static str, inner: Inner) -> Key {
    noted_in(name, inner, "")
}

/// Older or newer than the published schema.
const fn outside(key: Key) -> Key {
    Key { is_outside_schema: true, ..key }
}

macro_rules! tables {
    ($($table:ident, $expected:literal: [$($key:expr),* $(,)?];)*) => { $(
        pub(crate) static $table: Table = Table { expected: $expected, keys: &[$($key),*] };
    )* };
}

const NOT_PASSED: &str = "it is not passed to `docker build` (build the image yourself, and use `remuda image push`)";
const NO_MODEL: &str = "no model is started, and services receive no model endpoint";
const NOT_RUN: &str = "the hook command does not run";
const NO_DEVICE: &str = "the container does not get these devices, and they do not affect scheduling";
const OWN_ADDRESSES: &str = "Remuda assigns addresses automatically, so the container will not have this address";
const OWN_NETWORK: &str =
    "every network uses Remuda's built-in overlay, and the container has one interface for all of them";
const WINDOWS: &str = "it applies only to Windows containers";
const NO_REAL_TIME: &str = "the container gets no real-time CPU allocation";
const DRIVER_OF_VOLUMES: &str = "volumes do not use this driver unless you set `driver` under the top-level `volumes:`";
const KEPT_HERE: &str = "the secret is not fetched from an external store";
const NO_TEMPLATE: &str = "templates are not expanded, so containers see the raw content";
const SWAPPINESS: &str = "the container uses the host's swappiness";

tables! {
    FILE, "a map with `services:`": [
        now("version"), now_in("services", Named(&SERVICE)), now_in("networks", Named(&NETWORK)),
        now_in("volumes", Named(&VOLUME)),
        now("name"),
        now_in("include", List(&INCLUDE)),
        noted_in("models", Named(&MODEL), NO_MODEL),
        now_in("secrets", Named(&SECRET)), now_in("configs", Named(&CONFIG)),
    ];
    SERVICE, "a map of service keys such as `image:`": [
        now("image"), now("command"), now("entrypoint"), now("environment"), now_in("env_file", List(&ENV_FILE)),
        now("labels"), now("label_file"),
        now_in("ports", List(&PORT)), now("expose"), now_in("networks", Named(&ATTACHMENT)), now("network_mode"),
        now("links"), now("external_links"), now("hostname"), now("domainname"), now("dns"), now("dns_search"),
        now("dns_opt"), now("extra_hosts"),
        now_in("depends_on", Named(&DEPENDENCY)), now_in("deploy", Map(&DEPLOY)), now("scale"), now("profiles"),
        now("restart"),
        now("stop_grace_period"), now("stop_signal"), now_in("healthcheck", Map(&HEALTHCHECK)),
        now_in("secrets", List(&MOUNTED)), now_in("configs", List(&MOUNTED)),
        now_in("volumes", List(&MOUNT)), now("volumes_from"), now("tmpfs"), now("shm_size"), now("read_only"),
        now("storage_opt"),
        now("user"), now("group_add"), now("working_dir"), now("init"), now("tty"), now("stdin_open"),
        now("privileged"), now("cap_add"), now("cap_drop"), now("security_opt"), now_in("devices", List(&DEVICE)),
        now("device_cgroup_rules"), now_in("ulimits", Named(&ULIMIT)), now("sysctls"),
        now("pid"), now("ipc"), now("uts"), now("userns_mode"), now("cgroup"), now("cgroup_parent"),
        now("cpus"), now("cpu_quota"), now("cpu_period"), now("cpu_shares"), now("cpuset"),
        now("mem_limit"), now("mem_reservation"), now("memswap_limit"), now("pids_limit"),
        now("oom_kill_disable"), now("oom_score_adj"),
        now("pull_policy"), now("platform"), now("runtime"), now_in("logging", Map(&LOGGING)),
        noted("annotations", "the annotations are not set on containers (use `labels` instead)"),
        noted("attach", "it does not affect log output (pass service names to `remuda logs` instead)"),
        noted_in("blkio_config", Map(&BLKIO), "disk I/O is not limited or weighted"),
        now_in("build", Map(&BUILD)),
        now("container_name"),
        noted("cpu_count", WINDOWS), noted("cpu_percent", WINDOWS),
        noted("cpu_rt_period", NO_REAL_TIME), noted("cpu_rt_runtime", NO_REAL_TIME),
        noted_in("credential_spec", Map(&CREDENTIAL_SPEC), WINDOWS),
        noted_in("develop", Map(&DEVELOP), "files are not watched or synchronised (run `remuda up` again after a \
            change)"),
        now_in("extends", Map(&EXTENDS)),
        noted_in("gpus", List(&GPU), NO_DEVICE),
        noted("isolation", WINDOWS),
        noted("mac_address", OWN_ADDRESSES),
        noted("mem_swappiness", SWAPPINESS),
        noted_in("models", Named(&SERVICE_MODEL), NO_MODEL),
        noted_in("post_start", List(&HOOK), NOT_RUN), noted_in("pre_stop", List(&HOOK), NOT_RUN),
        now_in("pre_start", List(&PRE_START)),
        noted_in("provider", Map(&PROVIDER), "the provider is not called, so it creates nothing"),
        noted("pull_refresh_after", "the image is pulled only if the host does not have it, and is never refreshed"),
        noted("use_api_socket", "the Docker socket is not mounted, so the container cannot use the Docker API"),
        outside(noted("volume_driver", DRIVER_OF_VOLUMES)),
    ];
    SERVICE_V1, "a map of service keys such as `image:`": [
        now("image"), now("command"), now("entrypoint"), now("environment"), now("env_file"), now("labels"),
        now_in("ports", List(&PORT)), now("expose"), outside(now("net")), now("links"), now("external_links"),
        now("hostname"), now("domainname"), now("dns"), now("dns_search"), now("extra_hosts"),
        now("restart"), now("stop_signal"), now("volumes"), now("volumes_from"), outside(now("volume_driver")),
        now("shm_size"),
        now("read_only"), now("user"), now("working_dir"), now("tty"), now("stdin_open"),
        now("privileged"), now("cap_add"), now("cap_drop"), now("security_opt"), now("devices"),
        now_in("ulimits", Named(&ULIMIT)), now("pid"), now("ipc"), now("cgroup_parent"),
        now("cpu_quota"), now("cpu_shares"), now("cpuset"), now("mem_limit"), now("mem_reservation"),
        now("memswap_limit"), outside(now("log_driver")), outside(now("log_opt")),
        now("build"), outside(now("dockerfile")),
        now("container_name"),
        now_in("extends", Map(&EXTENDS)),
        noted("mac_address", OWN_ADDRESSES),
        noted("mem_swappiness", SWAPPINESS),
    ];
    PORT, "a port such as `8080:80`, or a map with `target:`": [
        now("target"), now("published"), now("protocol"), now("mode"), now("host_ip"),
        now("name"), now("app_protocol"),
    ];
    ATTACHMENT, "a map with `aliases:`, or nothing": [
        now("aliases"), noted("driver_opts", OWN_NETWORK), noted("gw_priority", OWN_NETWORK),
        noted("interface_name", OWN_NETWORK), noted("ipv4_address", OWN_ADDRESSES),
        noted("ipv6_address", OWN_ADDRESSES), noted("link_local_ips", OWN_ADDRESSES),
        noted("mac_address", OWN_ADDRESSES), noted("priority", OWN_NETWORK),
    ];
    DEPENDENCY, "a map with `condition:`": [
        now("condition"), now("required"),
        noted("restart", "this service is not restarted when its dependency is restarted or updated"),
    ];
    DEPLOY, "a map with keys such as `replicas:`": [
        now("mode"), now("replicas"), now("endpoint_mode"), now_in("resources", Map(&RESOURCES)),
        now_in("placement", Map(&PLACEMENT)), now_in("restart_policy", Map(&RESTART_POLICY)),
        now("labels"),
        now_in("rollback_config", Map(&UPDATE)), now_in("update_config", Map(&UPDATE)),
    ];
    RESOURCES, "a map with `limits:` and `reservations:`": [
        now_in("limits", Map(&LIMITS)), now_in("reservations", Map(&RESERVATIONS)),
    ];
    LIMITS, "a map with `cpus:`, `memory:` and `pids:`": [now("cpus"), now("memory"), now("pids")];
    RESERVATIONS, "a map with `cpus:` and `memory:`": [
        now("cpus"), now("memory"), noted_in("devices", List(&GPU), NO_DEVICE),
        noted_in("generic_resources", List(&GENERIC), NO_DEVICE),
    ];
    PLACEMENT, "a map with `constraints:`": [
        now("constraints"), now("max_replicas_per_node"),
        now_in("preferences", List(&PREFERENCE)),
    ];
    RESTART_POLICY, "a map with `condition:`": [now("condition"), now("delay"), now("max_attempts"), now("window")];
    UPDATE, "a map with keys such as `parallelism:` or `order:`": [
        now("parallelism"), now("delay"), now("failure_action"), now("monitor"), now("max_failure_ratio"), now("order"),
    ];
    NETWORK, "a map with keys such as `internal:`, or nothing": [
        now("name"), now_in("external", Map(&EXTERNAL)), now("internal"),
        noted("attachable", "standalone Docker containers cannot join this network"),
        noted("driver", "the network uses Remuda's built-in overlay"),
        now("driver_opts"),
        noted("enable_ipv4", "containers always get an IPv4 address"),
        noted("enable_ipv6", "containers get an IPv6 address only if IPv6 is enabled for the whole fleet"),
        noted_in("ipam", Map(&IPAM), "containers get addresses from the fleet's pool, not from these subnets"),
        noted("labels", "the labels are not set on the network"),
    ];
    VOLUME, "a map with keys such as `driver:`, or nothing": [
        now("name"), now_in("external", Map(&EXTERNAL)), now("driver"), now("driver_opts"),
        outside(now("per_container")), outside(now_in("x-remuda", Map(&VOLUME_EXTENSION))),
        noted("labels", "the labels are not set on the volume"),
    ];
    VOLUME_EXTENSION, "a map with `backup:`, `standby:` or `snapshot:`": [
        now_in("backup", Map(&VOLUME_BACKUP)), now_in("standby", Map(&VOLUME_STANDBY)),
        now_in("snapshot", Map(&VOLUME_SNAPSHOT)),
    ];
    VOLUME_BACKUP, "a map with `target:`": [
        now("target"), now("schedule"), now("time_zone"), now_in("keep", Map(&RETENTION)),
        now_in("verify", Map(&VOLUME_VERIFY)),
    ];
    VOLUME_VERIFY, "a schedule, or a map with keys such as `schedule:` or `command:`": [
        now("schedule"), now("command"), now("service"), now("timeout"), now("host"),
    ];
    RETENTION, "a map such as `{daily: 7, weekly: 4}`": [
        now("last"), now("hourly"), now("daily"), now("weekly"), now("monthly"), now("yearly"),
    ];
    VOLUME_STANDBY, "a map with `every:`": [now("every"), now("host")];
    VOLUME_SNAPSHOT, "a map with keys such as `mode:` or `before:`": [
        now("mode"), now("max_pause"), now("before"), now("after"), now("service"), now("command_timeout"),
    ];
    EXTERNAL, "`true`, `false`, or a map with `name:`": [now("name")];
    HEALTHCHECK, "a map with `test:`": [
        now("test"), now("interval"), now("timeout"), now("retries"), now("start_period"), now("start_interval"),
        now("disable"),
    ];
    ENV_FILE, "a path, or a map with `path:`": [now("path"), now("required"), now("format")];
    MOUNT, "a volume such as `data:/var/lib/data`, or a map with `type:` and `target:`": [
        now("type"), now("source"), now("target"), now("read_only"), now("consistency"), now_in("bind", Map(&BIND)),
        now_in("volume", Map(&VOLUME_MOUNT)), now_in("tmpfs", Map(&TMPFS)),
        now_in("image", Map(&IMAGE_MOUNT)),
    ];
    BIND, "a map with keys such as `create_host_path:`": [
        now("create_host_path"), now("propagation"), now("selinux"),
        noted("recursive", "mounts below the source path are always included"),
    ];
    VOLUME_MOUNT, "a map with keys such as `nocopy:`": [
        now("nocopy"), noted("labels", "the labels are not set on the volume"),
        refused("subpath", "mount the whole volume, and use the subdirectory inside the container"),
    ];
    TMPFS, "a map with `size:` and `mode:`": [now("size"), now("mode")];
    DEVICE, "a device such as `/dev/ttyUSB0`, or a map with `source:`": [
        now("source"), now("target"), now("permissions"),
    ];
    ULIMIT, "a number, or a map with `soft:` and `hard:`": [now("soft"), now("hard")];
    LOGGING, "a map with `driver:` and `options:`": [now("driver"), now("options")];
    X_REMUDA, "a map with keys such as `runtime:` or `health_check:`": [
        now("runtime"), now_in("health_check", Map(&HEALTH_CHECK)), now("drain_timeout_ms"), now("start_on_create"),
        now("retain_ip"), now_in("lb_config", Map(&rancher::LB_CONFIG)), now("external_ips"), now("hostname"),
        now("metadata"), now_in("upgrade_strategy", Map(&rancher::UPGRADE_STRATEGY)),
        now("balance"), now("warmup"), now("prefer"), now("affinity_timeout"), now("dsr"), now("source_ranges"), now("weight"),
        now_in("dns", Map(&SERVICE_DNS)), now("sidekicks"), now("on_partition"), now_in("policy", Map(&POLICY)),
        now("time_limit"), now("idle"), now_in("autoscale", Map(&AUTOSCALE)), now_in("schedule", Map(&SCHEDULE)),
        now_in("scale_policy", Map(&rancher::SCALE_POLICY)),
        now("docker_socket"), now("eject"), now("rollout_analysis"), now_in("canary", List(&CANARY_STEP)),
        now_in("identity", Map(&IDENTITY)), now("host_firewall"), now("client_rate"),
        now("link_local"), now("templates"), now("ship_mounts"), now("http"),
    ];
    CANARY_STEP, "a step such as `{weight: 10, pause: 1m}`": [now("weight"), now("pause")];
    AUTOSCALE, "a map such as `{min: 2, max: 10, cpu: 70%}`": [
        now("min"), now("max"), now("cpu"), now("memory"), now("connections"), now("requests"), now("stabilization"),
        now("up_stabilization"),
    ];
    SCHEDULE, "a cron expression, or a map with `cron:`": [
        now("cron"), now("time_zone"), now("overlap"), now("catch_up"), now("history"),
    ];
    IDENTITY, "a map with `role:` and `stacks:`": [now("role"), now("stacks")];
    HTTP_ROUTE, "a map with `host:`": [
        now("host"), now("path"), now("port"), now("tls"), now("protocol"), now("strip_prefix"), now("sticky"),
        now("compress"), now("basic_auth"), now("allow"), now("acme"),
    ];
    POLICY, "a map with `ingress:` or `egress:`": [
        now("mode"), now_in("ingress", List(&POLICY_RULE)), now_in("egress", List(&POLICY_RULE)),
    ];
    POLICY_RULE, "a rule such as `{service: web, ports: [80]}`": [
        now("name"), now("service"), now("stack"), now("selector"), now("cidr"), now("except"), now("dns"), now("ports"),
    ];
    PORT_EXTENSION, "a map with `publish:`": [now("publish")];
    SERVICE_DNS, "a map with keys such as `order:` or `ttl:`": [
        now("order"), now("limit"), now("ttl"), now("when_empty"), now("rescue"), now("include_unhealthy"),
    ];
    HEALTH_CHECK, "a map with `port:`": [
        now("port"), now("request_line"), now("interval"), now("response_timeout"), now("healthy_threshold"),
        now("unhealthy_threshold"), now("initializing_timeout"), now("reinitializing_timeout"), now("strategy"),
        now_in("recreate_on_quorum_strategy_config", Map(&QUORUM)), now("name"),
    ];
    QUORUM, "a map with `quorum:`": [now("quorum")];

    BLKIO, "a map": [
        part_in("device_read_bps", List(&RATE)), part_in("device_read_iops", List(&RATE)),
        part_in("device_write_bps", List(&RATE)), part_in("device_write_iops", List(&RATE)), part("weight"),
        part_in("weight_device", List(&WEIGHT)),
    ];
    RATE, "a map": [part("path"), part("rate")];
    WEIGHT, "a map": [part("path"), part("weight")];
    BUILD, "a directory, or a map with `context:`": [
        now("context"), now("dockerfile"), now("dockerfile_inline"), now("args"), now("target"), now("labels"),
        now("additional_contexts"), now("cache_from"), now("cache_to"), now("entitlements"), now("extra_hosts"),
        now("network"), now("no_cache"), now("platforms"), now("pull"), now("shm_size"), now("ssh"), now("tags"),
        noted("isolation", WINDOWS), noted("no_cache_filter", NOT_PASSED), noted("privileged", NOT_PASSED),
        noted("provenance", NOT_PASSED), noted("sbom", NOT_PASSED), noted_in("secrets", List(&MOUNTED), NOT_PASSED),
        noted_in("ulimits", Named(&ULIMIT), NOT_PASSED),
    ];
    MOUNTED, "the name of a secret or config, or a map with `source:`": [
        now("source"), now("target"), now("uid"), now("gid"), now("mode"),
    ];
    CREDENTIAL_SPEC, "a map": [part("config"), part("file"), part("registry")];
    DEVELOP, "a map": [part_in("watch", List(&WATCH))];
    WATCH, "a map": [
        part("action"), part_in("exec", Map(&HOOK)), part("ignore"), part("include"), part("initial_sync"),
        part("path"), part("target"),
    ];
    HOOK, "a map": [part("command"), part("environment"), part("privileged"), part("user"), part("working_dir")];
    PRE_START, "a map": [
        now("command"), now("environment"), now("image"), now("per_replica"), now("privileged"), now("user"),
        now("working_dir"), outside(now_in("x-remuda", Map(&HOOK_X_REMUDA))),
    ];
    HOOK_X_REMUDA, "a map with `time_limit:`": [now("time_limit")];
    EXTENDS, "the name of a service, or a map with `service:`": [now("file"), now("service")];
    GPU, "a map": [part("capabilities"), part("count"), part("device_ids"), part("driver"), part("options")];
    GENERIC, "a map": [part_in("discrete_resource_spec", Map(&DISCRETE))];
    DISCRETE, "a map": [part("kind"), part("value")];
    SERVICE_MODEL, "a map": [part("endpoint_var"), part("model_var")];
    PROVIDER, "a map": [part("options"), part("type")];
    IMAGE_MOUNT, "a map": [now("subpath")];
    PREFERENCE, "a map with `spread:`": [now("spread")];
    IPAM, "a map": [part_in("config", List(&SUBNET)), part("driver"), part("options")];
    SUBNET, "a map": [part("aux_addresses"), part("gateway"), part("ip_range"), part("subnet")];
    INCLUDE, "a path, or a map with `path:`": [now("path"), now("project_directory"), now("env_file")];
    MODEL, "a map": [part("context_size"), part("model"), part("name"), part("runtime_flags")];
    SECRET, "a map with `file:`, `environment:` or `external:`": [
        now("file"), now("environment"), now_in("external", Map(&EXTERNAL)), now("name"), now("labels"),
        noted("driver", KEPT_HERE), noted("driver_opts", KEPT_HERE), noted("template_driver", NO_TEMPLATE),
    ];
    CONFIG, "a map with `file:`, `content:`, `environment:` or `external:`": [
        now("file"), now("content"), now("environment"), now_in("external", Map(&EXTERNAL)), now("name"),
        now("labels"), noted("template_driver", NO_TEMPLATE),
    ];
}

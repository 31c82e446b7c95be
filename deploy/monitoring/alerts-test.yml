# Unit tests of alerts.yml. Run them with: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
tests:
  - name: a healthy fleet fires nothing
    interval: 1m
    input_series:
      - {series: 'up{component="server"}', values: 1x30}
      - {series: 'remuda_host_ready{host="h1"}', values: 1x30}
      - {series: 'remuda_service_replicas_desired{stack="shop", service="web"}', values: 2x30}
      - {series: 'remuda_service_replicas_healthy{stack="shop", service="web"}', values: 2x30}
      - {series: 'remuda_service_replicas_desired{stack="shop", service="stopped"}', values: 0x30}
      - {series: 'remuda_service_replicas_healthy{stack="shop", service="stopped"}', values: 0x30}
      - {series: 'remuda_service_oom_kills_total{stack="shop", service="web"}', values: 3x30}
      - {series: 'remuda_container_memory_bytes{container="unlimited"}', values: 900x30}
      - {series: 'remuda_host_cpu_seconds_total{host="h1"}', values: 0+120x30}
      - {series: 'remuda_host_cpu_cores{host="h1"}', values: 4x30}
      - {series: 'remuda_certificate_expiry_timestamp_seconds{certificate="shop"}', values: 9000000x30}
      - {series: 'remuda_volume_backup_timestamp_seconds{volume="shop_data"}', values: 60x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}

  - name: every alert fires once for its cause
    interval: 1m
    input_series:
      - {series: 'up{component="server"}', values: 0x70}
      - {series: 'remuda_host_ready{host="h1"}', values: 0x70}
      - {series: remuda_hosts_held, values: 3x70}
      - {series: 'remuda_hosts_tunnel_faults{cause="mtu"}', values: 1x70}
      - {series: 'remuda_problems{host="h1"}', values: 1x70}
      - {series: remuda_snapshot_failures_total, values: 0 1x69}
      - {series: 'remuda_certificate_expiry_timestamp_seconds{certificate="shop"}', values: 90000x70}
      - {series: 'remuda_status_problems{kind="volume-backup-late", object="shop_data", severity="warning"}', values: 1x70}
      - {series: 'remuda_volume_backup_timestamp_seconds{volume="shop_data"}', values: -800000x70}
      - {series: 'remuda_service_replicas_desired{stack="shop", service="db"}', values: 1x70}
      - {series: 'remuda_service_replicas_healthy{stack="shop", service="db"}', values: 0x70}
      - {series: 'remuda_service_replicas_desired{stack="shop", service="web"}', values: 3x70}
      - {series: 'remuda_service_replicas_healthy{stack="shop", service="web"}', values: 2x70}
      - {series: 'remuda_service_flows_total{stack="shop", service="web", frontend="a"}', values: 0+100x70}
      - {series: 'remuda_service_failures_total{stack="shop", service="web", reason="refused"}', values: 0+10x70}
      - {series: 'remuda_service_oom_kills_total{stack="shop", service="web"}', values: 0x65 1x4}
      - {series: 'remuda_container_memory_bytes{container="shop-web-1"}', values: 95x70}
      - {series: 'remuda_container_memory_limit_bytes{container="shop-web-1"}', values: 100x70}
      - {series: 'remuda_host_memory_bytes{host="h1"}', values: 95x70}
      - {series: 'remuda_host_memory_capacity_bytes{host="h1"}', values: 100x70}
      - {series: 'remuda_host_cpu_seconds_total{host="h1"}', values: 0+235x70}
      - {series: 'remuda_host_cpu_cores{host="h1"}', values: 4x70}
    promql_expr_test:
      - expr: count(count by (alertname) (ALERTS{alertstate="firing"}) == 1)
        eval_time: 70m
        exp_samples: [{labels: "{}", value: 16}]

# Scrapes a Remuda fleet. Replace the server's address, and see docs/guides/operate/monitoring.md for the two files.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: remuda
    authorization: &key {type: Bearer, credentials_file: /etc/prometheus/remuda.key}
    tls_config: &ca {ca_file: /etc/prometheus/remuda-ca.pem}
    http_sd_configs:
      - url: https://192.0.2.1:8443/v1/prometheus/targets
        authorization: *key
        tls_config: *ca

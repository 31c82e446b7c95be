# Example alerts for the targets of /v1/prometheus/targets. Adjust the thresholds to your fleet.
groups:
  - name: remuda-fleet
    rules:
      - alert: RemudaServerDown
        expr: up{component="server"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The Remuda API does not respond"
          description: "Containers keep running, but nothing is rescheduled. Run `remuda servers`."
      - alert: RemudaCriticalProblem
        expr: remuda_status_severity == 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Environment {{ $labels.environment }} has a critical problem"
          description: "Run `remuda status`."
      - alert: RemudaHostNotReady
        expr: remuda_host_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.host }} is not ready"
          description: "Run `remuda why {{ $labels.host }}` to see what depends on it."
      - alert: RemudaReschedulingSuspended
        expr: remuda_hosts_held > 0
        labels: {severity: critical}
        annotations:
          summary: "Too many hosts failed at once, so their containers are not rescheduled"
          description: "Run `remuda status`."
      - alert: RemudaTunnelFault
        expr: remuda_hosts_tunnel_faults > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The tunnel between hosts does not work ({{ $labels.cause }})"
          description: "Run `remuda doctor --fleet`."
      - alert: RemudaAgentProblem
        expr: remuda_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.host }} reports a problem"
          description: "Run `remuda hosts -o wide`."
      - alert: RemudaSnapshotFailing
        expr: increase(remuda_snapshot_failures_total[6h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A scheduled snapshot could not be written or uploaded"
          description: "Check the server's log and disk."
      - alert: RemudaCertificateExpiring
        expr: remuda_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Certificate {{ $labels.certificate }} expires within 14 days"
          description: "Run `remuda cert ls`."
  - name: remuda-services
    rules:
      - alert: RemudaServiceDown
        expr: remuda_service_replicas_healthy == 0 and remuda_service_replicas_desired > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.stack }}/{{ $labels.service }} has no healthy replica"
          description: "Run `remuda why {{ $labels.stack }}/{{ $labels.service }}`."
      - alert: RemudaServiceDegraded
        expr: remuda_service_replicas_healthy > 0 and remuda_service_replicas_healthy < remuda_service_replicas_desired
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stack }}/{{ $labels.service }} has fewer healthy replicas than it should"
          description: "Run `remuda why {{ $labels.stack }}/{{ $labels.service }}`."
      - alert: RemudaContainerRestarting
        expr: increase(remuda_container_restarts_total[10m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.container }} keeps restarting"
          description: "Run `remuda logs {{ $labels.container }}`."
      - alert: RemudaConnectionsFailing
        expr: >-
          sum by (environment, stack, service) (rate(remuda_service_failures_total[5m]))
          / sum by (environment, stack, service) (rate(remuda_service_flows_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5% of the connections to {{ $labels.stack }}/{{ $labels.service }} fail"
          description: "Open the service map, or run `remuda policy connections`."
  - name: remuda-volumes
    rules:
      - alert: RemudaVolumeCopyFailing
        expr: remuda_status_problems{kind=~"volume-(backup-failed|backup-late|standby-late)"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backup or standby copy of volume {{ $labels.object }} has failed or is late"
          description: "Run `remuda volume inspect {{ $labels.object }}`."
      - alert: RemudaBackupInDoubt
        expr: remuda_status_problems{kind=~"volume-backup-(unusable|incomplete)|volume-copy-space-low|target-unhealthy"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.object }} may not bring its data back"
          description: "Run `remuda status`, which names the cause and the next step."
      # It allows for a weekly schedule, and also notices a schedule that was removed.
      - alert: RemudaVolumeBackupOld
        expr: time() - (remuda_volume_backup_timestamp_seconds != 0) > 8 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The last backup of volume {{ $labels.volume }} is more than 8 days old"
          description: "Run `remuda volume backup {{ $labels.volume }}`."
  - name: remuda-resources
    rules:
      - alert: RemudaOomKill
        expr: increase(remuda_service_oom_kills_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A process of {{ $labels.stack }}/{{ $labels.service }} was killed for lack of memory"
          description: "Run `remuda stats --sort oom`, and raise the memory limit if it is too low."
      - alert: RemudaContainerNearMemoryLimit
        expr: remuda_container_memory_bytes / remuda_container_memory_limit_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.container }} uses more than 90% of its memory limit"
          description: "Raise the limit or add replicas."
      - alert: RemudaHostLowOnMemory
        expr: remuda_host_memory_bytes / remuda_host_memory_capacity_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Host {{ $labels.host }} uses more than 90% of its memory"
          description: "Run `remuda stats --host {{ $labels.host }} --sort memory`."
      - alert: RemudaHostCpuSaturated
        expr: rate(remuda_host_cpu_seconds_total[5m]) / remuda_host_cpu_cores > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Host {{ $labels.host }} uses more than 90% of its CPU"
          description: "Run `remuda stats --host {{ $labels.host }} --sort cpu`."
      - alert: RemudaDiskFillingUp
        expr: >-
          predict_linear(remuda_disk_available_bytes[6h], 86400) < 0
          and remuda_disk_available_bytes < remuda_disk_used_bytes / 3
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk `{{ $labels.role }}` on {{ $labels.host }} will be full within a day"
          description: "Run `remuda host inspect {{ $labels.host }}`."

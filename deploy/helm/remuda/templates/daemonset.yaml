{{- include "remuda.checkEncryption" . -}}
{{- $clusterCIDR := include "remuda.clusterCIDR" . -}}
{{- $serviceCIDR := include "remuda.serviceCIDR" . -}}
{{- $balancer := .Values.loadBalancer | default dict -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: remuda
  annotations:
    remuda.io/dns-address: {{ include "remuda.dnsAddress" . | quote }}
    remuda.io/cluster-cidr: {{ $clusterCIDR | quote }}
    remuda.io/service-cidr: {{ $serviceCIDR | quote }}
    remuda.io/supports-transition: "true"
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: remuda
  updateStrategy:
    rollingUpdate:
      # A node runs one agent at a time. The new one adopts the dataplane of the old one.
      maxSurge: 0
      maxUnavailable: {{ .Values.maxUnavailable }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: remuda
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ .Values.metrics.port | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      # The agent finds the node's root cgroup through process 1.
      hostPID: true
      {{- include "remuda.placement" . | nindent 6 }}
      containers:
        - name: agent
          {{- include "remuda.image" . | nindent 10 }}
          # The tunnel needs the node's IPv4 address. The kubelet probes the first address, which can be IPv6.
          command:
            - /bin/sh
            - -c
            - |
              first=${NODE_IPS%%,*} ipv4=${NODE_IPS%%,*}
              case $first in *:*) first="[$first]" ipv4=${NODE_IPS##*,} ;; esac
              case $ipv4 in *:*) echo "Remuda needs an IPv4 node address, but this node has only $NODE_IPS" >&2; exit 1 ;; esac
              exec remuda "$@" "--advertise=$ipv4" "--metrics-listen=$first:{{ .Values.metrics.port }}"
            - sh
          args:
            - agent
            - --kubernetes
            - --api-server={{ include "remuda.apiServer" . }}
            - --cluster-dns={{ include "remuda.dnsAddress" . }}
            - --cluster-domain={{ .Values.dns.domain }}
            - --tunnel-port={{ .Values.tunnelPort }}
            - --cluster-cidr={{ $clusterCIDR }}
            {{- with $serviceCIDR }}
            - --service-cidr={{ . }}
            {{- end }}
            {{- with .Values.mtu }}
            - --mtu={{ . }}
            {{- end }}
            {{- if ne .Values.encryption "none" }}
            - --encryption={{ .Values.encryption }}
            {{- end }}
            {{- if eq (.Values.dns.egress | default "") "enforce" }}
            - --dns-egress=enforce
            {{- end }}
            {{- if eq (.Values.serviceTranslation | default "") "per-packet" }}
            - --service-translation=per-packet
            {{- end }}
            {{- if .Values.dsr }}
            - --dsr
            {{- end }}
            {{- if eq (.Values.routing | default "") "native" }}
            {{- if ne .Values.encryption "none" }}
            {{- fail "native routing sends packets in clear text; set routing=vxlan or encryption=none" }}
            {{- end }}
            - --routing=native
            {{- end }}
            {{- with .Values.dualStack }}
            {{- if .enabled }}
            - --dual-stack
            {{- with .serviceCIDR }}
            - {{ printf "--service-cidr6=%s" . | quote }}
            {{- end }}
            {{- else if .serviceCIDR }}
            {{- fail "dualStack.serviceCIDR has no effect without dualStack.enabled" }}
            {{- end }}
            {{- end }}
            {{- with $balancer.pool }}
            - --load-balancer-pool={{ join "," . }}
            {{- with $balancer.class }}
            - --load-balancer-class={{ . }}
            {{- end }}
            {{- else }}
            {{- if or $balancer.class $balancer.existingSecret }}
            {{- fail "loadBalancer.class and loadBalancer.existingSecret have no effect without loadBalancer.pool" }}
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IPS, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
            {{- if $balancer.pool }}
            - name: REMUDA_GOSSIP_KEY
              valueFrom:
                secretKeyRef: {name: {{ $balancer.existingSecret | default (printf "%s-gossip" .Release.Name) | quote }}, key: key}
            {{- end }}
          ports:
            - {name: metrics, containerPort: {{ .Values.metrics.port }}}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            failureThreshold: 300
          # It succeeds while the API server is down, because a restart would not help then.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- include "remuda.nodeAccess" . | nindent 10 }}
      {{- include "remuda.volumes" . | nindent 6 }}

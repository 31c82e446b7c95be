apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: remuda
  annotations:
    remuda.io/dns-address: {{ include "remuda.dnsAddress" . | quote }}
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
          args:
            - agent
            - --kubernetes
            - --advertise=$(NODE_IP)
            - --metrics-listen=$(NODE_IP):{{ .Values.metrics.port }}
            - --api-server={{ include "remuda.apiServer" . }}
            - --cluster-dns={{ include "remuda.dnsAddress" . }}
            - --cluster-domain={{ .Values.dns.domain }}
            - --tunnel-port={{ .Values.tunnelPort }}
            - --cluster-cidr={{ .Values.clusterCIDR }}
            - --service-cidr={{ .Values.serviceCIDR }}
            {{- with .Values.mtu }}
            - --mtu={{ . }}
            {{- end }}
            {{- if ne .Values.encryption "none" }}
            - --encryption={{ .Values.encryption }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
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

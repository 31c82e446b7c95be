{{- /* Before Helm deletes the release, a DaemonSet cleans every node. Helm waits only for jobs, so a job waits for it. */}}
{{- define "remuda.cleanupMetadata" -}}
{{- $root := index . 0 -}}
metadata:
  name: {{ $root.Release.Name }}-cleanup
  namespace: {{ $root.Release.Namespace }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-weight: {{ index . 1 | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- end }}
{{- if .Values.cleanupOnUninstall }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "remuda.cleanupMetadata" (list . 0) }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [{{ .Release.Name }}-cleanup], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "remuda.cleanupMetadata" (list . 1) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-cleanup}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "remuda.cleanupMetadata" (list . 2) }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: remuda-cleanup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: remuda-cleanup
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      hostPID: true
      {{- include "remuda.placement" . | nindent 6 }}
      initContainers:
        - name: uninstall
          {{- include "remuda.image" . | nindent 10 }}
          args: [cni, uninstall]
          {{- include "remuda.nodeAccess" . | nindent 10 }}
      containers:
        - name: done
          {{- include "remuda.image" . | nindent 10 }}
          command: [/bin/sh, -c, "sleep 86400 || busybox sleep 86400"]
      {{- include "remuda.volumes" . | nindent 6 }}
---
apiVersion: batch/v1
kind: Job
{{ include "remuda.cleanupMetadata" (list . 3) }}
spec:
  template:
    spec:
      serviceAccountName: {{ .Release.Name }}
      restartPolicy: OnFailure
      {{- include "remuda.placement" . | nindent 6 }}
      containers:
        - name: wait
          {{- include "remuda.image" . | nindent 10 }}
          args: [cni, await-daemon-set, {{ .Release.Name }}-cleanup, "--api-server={{ include "remuda.apiServer" . }}"]
{{- end }}

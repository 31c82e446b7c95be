{{- /* The key of the heartbeats with which nodes elect the holder of an address. An upgrade keeps it. */}}
{{- $balancer := .Values.loadBalancer | default dict }}
{{- if and $balancer.pool (not $balancer.existingSecret) }}
{{- $name := printf "%s-gossip" .Release.Name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
data:
  key: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "key" (randBytes 32 | sha256sum | b64enc) }}
{{- end }}

{{- define "remuda.image" -}}
{{- $isLocal := hasPrefix "localhost/" .Values.image.repository -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy | default (ternary "Never" "IfNotPresent" $isLocal) }}
{{- end }}

{{/* The agent implements the cluster IP of the API server, so it cannot use that address. */}}
{{- define "remuda.apiServer" -}}
{{- if .Values.apiServer -}}
{{ join "," .Values.apiServer }}
{{- else -}}
{{- $slice := lookup "discovery.k8s.io/v1" "EndpointSlice" "default" "kubernetes" -}}
{{- if not (get $slice "endpoints") -}}
{{ fail "cannot find the API server's address; pass --set apiServer=https://HOST:PORT" }}
{{- end -}}
{{- range $index, $endpoint := $slice.endpoints -}}
{{- $host := first $endpoint.addresses -}}
{{ if $index }},{{ end }}https://{{ if contains ":" $host }}[{{ $host }}]{{ else }}{{ $host }}{{ end }}:{{ (first $slice.ports).port }}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Once kube-dns is deleted, an upgrade keeps the address that is in use. */}}
{{- define "remuda.dnsAddress" -}}
{{- if .Values.dns.address -}}
{{ .Values.dns.address }}
{{- else -}}
{{- $installed := lookup "apps/v1" "DaemonSet" .Release.Namespace .Release.Name | dig "metadata" "annotations" "remuda.io/dns-address" "" -}}
{{- $kubelet := lookup "v1" "ConfigMap" "kube-system" "kubelet-config" | dig "data" "kubelet" "" | fromYaml -}}
{{- $ofKubelet := get $kubelet "clusterDNS" | join "," | regexFind "[0-9]+(\\.[0-9]+){3}" -}}
{{- /* A link-local address belongs to a cache on the node. */ -}}
{{- $ofKubelet = ternary "" $ofKubelet (hasPrefix "169.254." $ofKubelet) -}}
{{ lookup "v1" "Service" "kube-system" "kube-dns" | dig "spec" "clusterIP" $installed | default $ofKubelet | default "10.96.0.10" }}
{{- end -}}
{{- end }}

{{/*
The IPv4 range in a flag of a control plane pod. Without that pod, an upgrade keeps the range that is in use.
Arguments: the root context, the component, its flag, and the annotation of the DaemonSet.
*/}}
{{- define "remuda.discoveredCIDR" -}}
{{- $root := index . 0 -}}
{{- $component := index . 1 -}}
{{- $flag := printf "--%s[= ][^ ]+" (index . 2) -}}
{{- $found := lookup "apps/v1" "DaemonSet" $root.Release.Namespace $root.Release.Name | dig "metadata" "annotations" (index . 3) "" -}}
{{- range (lookup "v1" "Pod" "kube-system" "").items -}}
{{- if has $component (list (dig "metadata" "labels" "component" "" .) (dig "metadata" "labels" "k8s-app" "" .)) -}}
{{- range .spec.containers -}}
{{- $words := concat (.command | default list) (.args | default list) | join " " -}}
{{- $found = regexFind $flag $words | regexFind "[0-9]+(\\.[0-9]+){3}/[0-9]+" | default $found -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ $found }}
{{- end }}

{{- define "remuda.clusterCIDR" -}}
{{- if .Values.clusterCIDR -}}
{{ .Values.clusterCIDR }}
{{- else -}}
{{ include "remuda.discoveredCIDR" (list . "kube-controller-manager" "cluster-cidr" "remuda.io/cluster-cidr") | default "10.244.0.0/16" }}
{{- end -}}
{{- end }}

{{/* If it is empty, the agent reads the ServiceCIDR objects. */}}
{{- define "remuda.serviceCIDR" -}}
{{- if .Values.serviceCIDR -}}
{{ .Values.serviceCIDR }}
{{- else -}}
{{ include "remuda.discoveredCIDR" (list . "kube-apiserver" "service-cluster-ip-range" "remuda.io/service-cidr") }}
{{- end -}}
{{- end }}

{{/* The mode of encryption in a list of the agent's arguments, named as in the chart's values. */}}
{{- define "remuda.encryptionIn" -}}
{{ join " " . | regexFind "--encryption[= ][a-z]+" | regexFind "(transition|wireguard)$" | default "none" }}
{{- end }}

{{/* A node with wireguard cannot reach one with none, so a rollout from one to the other splits the cluster. */}}
{{- define "remuda.checkEncryption" -}}
{{- $installed := lookup "apps/v1" "DaemonSet" .Release.Namespace .Release.Name -}}
{{- $flag := ternary "" (printf "--encryption=%s" .Values.encryption) (eq .Values.encryption "none") -}}
{{- $to := include "remuda.encryptionIn" (append (.Values.extraArgs | default list) $flag) -}}
{{- /* Versions up to 0.2.0 lack this annotation. They may go directly to none, which removes their keys. */ -}}
{{- $removesOldKeys := and (eq $to "none") (not (dig "metadata" "annotations" "remuda.io/supports-transition" "" $installed)) -}}
{{- range dig "spec" "template" "spec" "containers" list $installed -}}
{{- $from := include "remuda.encryptionIn" (.args | default list) -}}
{{- if and (eq .name "agent") (ne $from $to) (not (has "transition" (list $from $to))) (not $removesOldKeys) -}}
{{- fail (printf "changing encryption from %s to %s in one step would split the cluster; first repeat this upgrade with `--wait --set encryption=transition`" $from $to) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* What every pod of the chart needs to run on a node that has no pod network. */}}
{{- define "remuda.placement" -}}
hostNetwork: true
dnsPolicy: Default
enableServiceLinks: false
priorityClassName: system-node-critical
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "remuda.nodeAccess" -}}
securityContext:
  privileged: true
volumeMounts:
  - {name: data, mountPath: /var/lib/remuda}
  - {name: bpf, mountPath: /sys/fs/bpf, mountPropagation: Bidirectional}
  - {name: netns, mountPath: /run/netns, mountPropagation: HostToContainer}
  - {name: cni-bin, mountPath: /opt/cni/bin}
  - {name: cni-conf, mountPath: /etc/cni/net.d}
{{- end }}

{{- define "remuda.volumes" -}}
volumes:
  - {name: data, hostPath: {path: /var/lib/remuda, type: DirectoryOrCreate}}
  - {name: bpf, hostPath: {path: /sys/fs/bpf, type: Directory}}
  - {name: netns, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
  - {name: cni-bin, hostPath: {path: {{ .Values.cni.binDir | quote }}, type: DirectoryOrCreate}}
  - {name: cni-conf, hostPath: {path: {{ .Values.cni.confDir | quote }}, type: DirectoryOrCreate}}
{{- end }}

# Remuda as the pod network, service proxy and DNS server of a Kubernetes cluster; see docs/guides/kubernetes/kubernetes.md.
# This is the Helm chart with its default values. Load the image on every node, check the cluster CIDR, and then run:
#
#   sed 's/API_SERVER/192.0.2.1:6443/' remuda.yaml | kubectl apply -f -
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: remuda
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: remuda
rules:
  - {apiGroups: [""], resources: [namespaces, nodes, pods, services], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies, servicecidrs], verbs: [list, watch]}
  # An event reports an object that Remuda cannot support.
  - {apiGroups: [""], resources: [events], verbs: [create]}
  # Each agent clears the condition NetworkUnavailable of its node, and annotates it with its WireGuard key and routing.
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: remuda
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: remuda}
subjects:
  - {kind: ServiceAccount, name: remuda, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: remuda
  namespace: kube-system
  labels:
    app.kubernetes.io/name: remuda
  annotations:
    remuda.io/dns-address: "10.96.0.10"
    remuda.io/cluster-cidr: "10.244.0.0/16"
    remuda.io/service-cidr: ""
    remuda.io/supports-transition: "true"
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: remuda
  updateStrategy:
    rollingUpdate:
      # A node runs one agent at a time. The new one adopts the dataplane of the old one.
      maxSurge: 0
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: remuda
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8444"
    spec:
      serviceAccountName: remuda
      # The agent finds the node's root cgroup through process 1.
      hostPID: true
      hostNetwork: true
      dnsPolicy: Default
      enableServiceLinks: false
      priorityClassName: system-node-critical
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      containers:
        - name: agent
          image: localhost/remuda:0.3.0
          imagePullPolicy: Never
          # The tunnel needs the node's IPv4 address. The kubelet probes the first address, which can be IPv6.
          command:
            - /bin/sh
            - -c
            - |
              first=${NODE_IPS%%,*} ipv4=${NODE_IPS%%,*}
              case $first in *:*) first="[$first]" ipv4=${NODE_IPS##*,} ;; esac
              case $ipv4 in *:*) echo "Remuda needs an IPv4 node address, but this node has only $NODE_IPS" >&2; exit 1 ;; esac
              exec remuda "$@" "--advertise=$ipv4" "--metrics-listen=$first:8444"
            - sh
          args:
            - agent
            - --kubernetes
            - --api-server=https://API_SERVER
            - --cluster-dns=10.96.0.10
            - --cluster-domain=cluster.local
            - --tunnel-port=4789
            - --cluster-cidr=10.244.0.0/16
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: NODE_IPS, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
          ports:
            - {name: metrics, containerPort: 8444}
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
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            privileged: true
          volumeMounts:
            - {name: data, mountPath: /var/lib/remuda}
            - {name: bpf, mountPath: /sys/fs/bpf, mountPropagation: Bidirectional}
            - {name: netns, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: cni-bin, mountPath: /opt/cni/bin}
            - {name: cni-conf, mountPath: /etc/cni/net.d}
      volumes:
        - {name: data, hostPath: {path: /var/lib/remuda, type: DirectoryOrCreate}}
        - {name: bpf, hostPath: {path: /sys/fs/bpf, type: Directory}}
        - {name: netns, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: cni-bin, hostPath: {path: "/opt/cni/bin", type: DirectoryOrCreate}}
        - {name: cni-conf, hostPath: {path: "/etc/cni/net.d", type: DirectoryOrCreate}}

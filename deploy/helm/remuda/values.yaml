image:
  # No image is published. Load the archive from `cargo xtask dist` on every node, or push it to a registry of yours.
  repository: localhost/remuda
  # Default: the chart's appVersion.
  tag: ""
  # Default: Never for a repository that starts with localhost/, and otherwise IfNotPresent.
  pullPolicy: ""
  pullSecrets: []

# The URL at which nodes reach the API server without kube-proxy, such as https://192.0.2.1:6443, or a list of such URLs.
# Default: the endpoints of the `kubernetes` service.
apiServer: ""

# The controller manager's --cluster-cidr. Default: read from its pod in kube-system, or else 10.244.0.0/16.
clusterCIDR: ""
# The API server's --service-cluster-ip-range. Default: read from its pod, or else the ServiceCIDR `kubernetes`, or else
# 10.96.0.0/12. The ranges of further ServiceCIDRs are always served.
serviceCIDR: ""

dualStack:
  # Pods and Services also get IPv6. The cluster must be dual-stack, with IPv4 as its first family.
  enabled: false
  # The IPv6 range in the API server's --service-cluster-ip-range. Default: that of the ServiceCIDR `kubernetes`.
  # Pods get their IPv6 addresses from the /96 around it.
  serviceCIDR: ""

dns:
  # The address at which Remuda serves DNS; pods use it if it is the kubelets' clusterDNS.
  # Default: the cluster IP of the kube-dns service, or else clusterDNS in kubeadm's kubelet-config, or else 10.96.0.10.
  address: ""
  domain: cluster.local
  # exempt: every pod may query. enforce: a pod whose egress is isolated needs a NetworkPolicy rule for DNS.
  egress: exempt

# Where the connections of pods to services are translated: socket, or per-packet, which sidecar meshes need.
# The pod annotation remuda.io/service-translation overrides it.
serviceTranslation: socket

# Direct server return: a backend's node replies to outside clients itself. The Service annotation remuda.io/dsr overrides it.
dsr: false

loadBalancer:
  # Addresses for Services of type LoadBalancer: free addresses of the nodes' subnet, each entry as CIDR or FIRST-LAST.
  # One node at a time announces each with ARP. If the list is empty, these Services are left to another controller.
  pool: []
  # The loadBalancerClass of the Services that use the pool, such as remuda.io/pool. Default: Services without a class.
  class: ""
  # A Secret of yours whose entry `key` has 64 random hex digits. It authenticates the nodes' heartbeats.
  # Default: the chart creates one. Set this if you use `helm template`, which would generate a new key each time.
  existingSecret: ""

# Between nodes: vxlan, or native, which needs no tunnel between nodes on one subnet. native excludes encryption.
routing: vxlan
# Between nodes: none or wireguard. In a running cluster, roll out transition before you change from one to the other.
encryption: none
# The MTU of pods. 0 derives it from the node's interface.
mtu: 0
# The UDP port of the VXLAN tunnel.
tunnelPort: 4789

# The directories in which the container runtime looks for CNI plugins and their configuration.
cni:
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d

metrics:
  # Serves /metrics and the probes, at the node's address.
  port: 8444
  # Creates a PodMonitor for the Prometheus Operator.
  podMonitor: false

# If true, `helm uninstall` removes the CNI plugin, the dataplane and the state from every node. Pods lose their network.
cleanupOnUninstall: false

# More arguments of `remuda agent`.
extraArgs: []
# How many agents restart at a time. Traffic continues while an agent restarts.
maxUnavailable: 1
resources:
  requests: {cpu: 100m, memory: 64Mi}
podAnnotations: {}
nodeSelector:
  kubernetes.io/os: linux
tolerations:
  - operator: Exists

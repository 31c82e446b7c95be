# Values for k3s with its default ranges. Start every k3s server with:
#
#   --flannel-backend=none --disable-kube-proxy --disable-network-policy --disable=coredns
#
# Without Flannel, k3s leaves containerd at its default CNI directories, which are also those of the chart.

# k3s's --cluster-cidr, --service-cidr and --cluster-dns. Its control plane has no pods from which to read them.
clusterCIDR: 10.42.0.0/16
serviceCIDR: 10.43.0.0/16
dns:
  address: 10.43.0.10

apiVersion: v2
name: remuda
description: Pod network, services, DNS and NetworkPolicy in eBPF. Replaces a CNI plugin, kube-proxy and CoreDNS.
type: application
version: 0.3.0
appVersion: 0.3.0
keywords: [cni, ebpf, kube-proxy, dns, network-policy]

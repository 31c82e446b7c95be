#!/bin/bash
# One node of cluster.sh: containerd and a kubelet, with their own processes, mounts, cgroups and BPF file system.
set -euo pipefail
DIR=$LAB/$NODE

# Enters a new cgroup in every v1 hierarchy, below the current one, so that the machine's limits still apply.
enter_v1_cgroups() {
    while read -r target options; do
        local current
        current=$(awk -F: -v options=",$options," '$2 != "" && index(options, "," $2 ",") { print $3 }' /proc/self/cgroup)
        local cgroup=$target${current%/}/$NAME-$NODE
        echo "$cgroup" >>"$LAB/cgroups"
        mkdir -p "$cgroup"
        for file in cpuset.cpus cpuset.mems; do
            [ ! -e "$cgroup/$file" ] || cat "$cgroup/../$file" >"$cgroup/$file"
        done
        echo $$ >"$cgroup/cgroup.procs"
    done <"$DIR/v1"
}

# Only on a machine without cgroup v1 does the kubelet use those of v2.
enable_controllers() { [ -s "$DIR/v1" ] || sed 's/\w\+/+&/g' "$1/cgroup.controllers" >"$1/cgroup.subtree_control"; }

# A new mount shows the cgroup namespace's root, which is the node's cgroup.
mount_sys() {
    umount -R -l /sys
    mount -t sysfs sysfs /sys
    mount -t bpf bpf /sys/fs/bpf
    [ "$V2" = /sys/fs/cgroup ] || mount -t tmpfs tmpfs /sys/fs/cgroup
    while read -r target options; do
        mkdir -p "$target"
        mount -t cgroup -o "${options/name=/none,name=}" cgroup "$target"
    done <"$DIR/v1"
    mkdir -p "$V2"
    mount -t cgroup2 cgroup2 "$V2"
    enable_controllers "$V2"
}

# Nothing that the node writes reaches the machine's directories, and the machine's own CNI files are hidden.
mount_files() {
    mount -t tmpfs tmpfs /run
    mkdir /run/lab
    mount --bind "$LAB" /run/lab
    for dir in /etc /opt /usr/libexec /var; do
        mkdir -p "/run/overlay$dir"/{upper,work}
        mount -t overlay -o "lowerdir=$dir,upperdir=/run/overlay$dir/upper,workdir=/run/overlay$dir/work" overlay $dir
    done
    mkdir -p "$LAB"
    mount --move /run/lab "$LAB"
    for dir in /var/lib/{containerd,kubelet,remuda,cni} /var/log /etc/cni/net.d /opt/cni/bin; do
        mkdir -p $dir "$DIR/root$dir"
        mount --bind "$DIR/root$dir" $dir
    done
    rm -f /etc/resolv.conf
    touch /etc/resolv.conf
}

# The kubelet would change these for the whole machine. It finds files that already have its values instead.
shield_sysctls() {
    mkdir /run/sysctl
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        local file=/run/sysctl/${setting##*/}
        echo "${setting#*=}" >"$file"
        mount --bind "$file" "/proc/sys/${setting%=*}"
    done
}

start_containerd() {
    cat >"$DIR/containerd.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:lab"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/opt/cni/bin"
conf_dir = "/etc/cni/net.d"
END
    containerd --config "$DIR/containerd.toml" >"$DIR/containerd.log" 2>&1 &
    until [ -S /run/containerd/containerd.sock ]; do sleep 0.1; done
}

start_kubelet() {
    cat >"$DIR/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {x509: {clientCAFile: $LAB/ca.crt}}
tlsCertFile: $LAB/$NODE.crt
tlsPrivateKeyFile: $LAB/$NODE.key
clusterDNS: [$DNS_IP]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
nodeStatusUpdateFrequency: 2s
# A removed image could not be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
    kubelet --config "$DIR/kubelet.yaml" --kubeconfig "$LAB/$NODE.conf" --node-ip "$NODE_IP" >"$DIR/kubelet.log" 2>&1 &
}

# The network to compare with.
start_kube_proxy() {
    cp /usr/lib/cni/{bridge,host-local,loopback,portmap} /opt/cni/bin
    # Redirects and the rate limit would suppress the ICMP errors with which kube-proxy rejects connections.
    sysctl -qw net.ipv4.conf.{all,eth0}.send_redirects=0 net.ipv4.icmp_ratemask=0
    # As with flannel or kindnet, traffic that leaves the pod network gets the node's address.
    nft "table ip pods { chain out { type nat hook postrouting priority 110;
        ip saddr $POD_CIDR ip daddr != $POD_CIDR masquerade; }; }"
    local range6=
    if [ -n "$POD_CIDR6" ]; then
        range6=", [{\"subnet\": \"fd00:244:0:${NODE#n}::/64\"}]"
        sysctl -qw net.ipv6.icmp.ratelimit=0
        nft "table ip6 pods { chain out { type nat hook postrouting priority 110;
            ip6 saddr $POD_CIDR6 ip6 daddr != { $POD_CIDR6, ff00::/8 } masquerade; }; }"
    fi
    cat >/etc/cni/net.d/10-bridge.conflist <<END
{"cniVersion": "1.0.0", "name": "bridge", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.244.${NODE#n}.0/24"}]$range6]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
    cat >"$DIR/kube-proxy.yaml" <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clusterCIDR: $POD_CIDR${POD_CIDR6:+,$POD_CIDR6}
clientConnection: {kubeconfig: $LAB/kube-proxy.conf}
oomScoreAdj: 0
# The size of the table is a setting of the whole machine.
conntrack: {maxPerCore: 0}
END
    kube-proxy --config "$DIR/kube-proxy.yaml" >"$DIR/kube-proxy.log" 2>&1 &
}

if [ $$ != 1 ]; then
    V2=$(findmnt -nt cgroup2 -o TARGET | tail -1)
    export V2
    { findmnt -rnt cgroup -o TARGET,FS-OPTIONS || true; } | sed 's/,release_agent=[^,]*//' | sort -u >"$DIR/v1"
    enter_v1_cgroups
    enable_controllers "$V2"
    enable_controllers "$V2/$NAME"
    # In cgroup v2, a cgroup that has processes cannot give controllers to its children. So this process leaves the
    # node's cgroup after making it the root of a namespace. The node's first process runs the rest of this file.
    mkdir "$V2/$NAME/$NODE/init"
    exec unshare --cgroup sh -c 'echo $$ >"$1/init/cgroup.procs" &&
        exec unshare --mount --pid --uts --ipc --fork --kill-child --mount-proc bash "$0"' "$0" "$V2/$NAME/$NODE"
fi
hostname "$NODE"
mount_sys
mount_files
shield_sysctls
# These are new peer groups, so no mount propagates to the machine.
mount --make-rshared /
start_containerd
touch "$DIR/started"
until [ -e "$LAB/registered" ]; do sleep 0.1; done
[ "$NETWORK" != kube-proxy ] || start_kube_proxy
start_kubelet
wait

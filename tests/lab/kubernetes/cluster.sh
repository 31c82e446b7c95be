#!/bin/bash
# A Kubernetes cluster in namespaces of this machine, with no route to the outside.
#
#   cluster.sh DIR up [NODES [NETWORK]]   NETWORK is `none`, or `kube-proxy` for kube-proxy, the bridge plugin and CoreDNS
#
# With DUAL_STACK=1 in the environment, the cluster also has IPv6.
#
# After that, DIR/bin has `kubectl`, `helm` and `cluster`, which stands for `cluster.sh DIR`:
#
#   cluster install BINARY [HELM ARGS]    load BINARY as the Remuda image, and install or upgrade the chart
#   cluster load NAME PROGRAM...          load localhost/NAME:lab, which has BusyBox and these programs
#   cluster exec PLACE COMMAND...         PLACE is `client`, a node such as `n1`, or a pod such as `n1/web`
#   cluster stop-api, cluster start-api
#   cluster down
set -euo pipefail

HERE=$(dirname "$(realpath "$0")")
LAB=$(realpath -m "$1")
NAME=k8s-$(basename "$LAB")
CGROUP=$(findmnt -nt cgroup2 -o TARGET | tail -1)/$NAME
NET=192.168.211
API=$NET.1
POD_CIDR=10.244.0.0/16
SERVICE_CIDR=10.96.0.0/16
DNS_IP=10.96.0.10
# For external IPs and load balancers. The client routes it to the first node.
EXTERNAL_CIDR=198.51.100.0/24
NET6=fd00:211:
EXTERNAL_CIDR6=2001:db8:100::/64
# A dual-stack cluster has these ranges after those of IPv4.
POD_CIDR6=fd00:244::/48
SERVICE_CIDR6=fd00:96::/112
unset http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY KUBECONFIG

. "$HERE/control-plane.sh"
. "$HERE/images.sh"

kubectl() { "$LAB/bin/kubectl" "$@"; }
nodes() { cat "$LAB/nodes"; }
node_ip() { echo "$NET.$((10 + ${1#n}))"; }
node_ip6() { echo "$NET6:$((10 + ${1#n}))"; }
is_dual_stack() { [ -e "$LAB/dual-stack" ]; }
# The arguments as a list with commas. Only a dual-stack cluster gets the second.
families() { if is_dual_stack; then echo "$1,$2"; else echo "$1"; fi; }

# await WHAT COMMAND...
await() {
    local deadline=$((SECONDS + 180))
    until "${@:2}" >/dev/null 2>&1; do
        if ((SECONDS > deadline)); then
            tail -n 15 "$LAB"/*.log "$LAB"/n*/*.log >&2 || true
            echo "timed out waiting for $1" >&2
            return 1
        fi
        sleep 0.3
    done
}

# start NAME NAMESPACE COMMAND...: runs a daemon in a cgroup of its own, by which `stop` finds all its processes.
start() {
    mkdir -p "$CGROUP/$1"
    (
        echo 0 >"$CGROUP/$1/cgroup.procs"
        cd "$LAB"
        exec env -i PATH="$PATH" setsid nsenter --net="/run/netns/$NAME-$2" "${@:3}"
    ) </dev/null >>"$LAB/$1.log" 2>&1 &
    echo $! >"$LAB/$1.pid"
}

stop() {
    [ -d "$CGROUP/$1" ] || return 0
    echo 1 >"$CGROUP/$1/cgroup.kill"
    await "the processes of $NAME/$1 to exit" grep -q 'populated 0' "$CGROUP/$1/cgroup.events"
}

# plug NAMESPACE ADDRESS: connects a new namespace to the bridge of the control plane.
plug() {
    ip netns add "$NAME-$1"
    ip -n "$NAME-cp" link add "$1" master br0 up type veth peer eth0 netns "$NAME-$1"
    ip -n "$NAME-$1" -batch - <<END
link set lo up
link set eth0 up
address add $2/24 dev eth0
route add default via $API
END
}

make_network() {
    ip netns add "$NAME-cp"
    ip -n "$NAME-cp" -batch - <<END
link set lo up
link add br0 address 02:00:00:00:00:01 up type bridge
address add $API/24 dev br0
END
    nsenter --net="/run/netns/$NAME-cp" sh -c 'echo 0 >/proc/sys/net/ipv4/ip_forward'
    plug client $NET.100
    for node in $(nodes); do
        plug "$node" "$(node_ip "$node")"
        nsenter --net="/run/netns/$NAME-$node" sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
    done
    ip -n "$NAME-client" route add $EXTERNAL_CIDR via "$(node_ip n1)"
}

add_ipv6() {
    ip -n "$NAME-client" address add "$NET6:100/64" dev eth0 nodad
    for node in $(nodes); do
        ip -n "$NAME-$node" address add "$(node_ip6 "$node")/64" dev eth0 nodad
        ip -n "$NAME-$node" route add default via "$NET6:1"
        nsenter --net="/run/netns/$NAME-$node" sh -c 'echo 1 >/proc/sys/net/ipv6/conf/all/forwarding'
    done
    ip -n "$NAME-cp" address add "$NET6:1/64" dev br0 nodad
    ip -n "$NAME-client" route add $EXTERNAL_CIDR6 via "$(node_ip6 n1)"
}

make_commands() {
    mkdir -p "$LAB/bin"
    local enter="nsenter --net=/run/netns/$NAME-cp env -u HTTPS_PROXY -u https_proxy HOME='$LAB' KUBECONFIG='$LAB/admin.conf'"
    for tool in kubectl helm; do
        printf '#!/bin/sh\nexec %s %q "$@"\n' "$enter" "$(type -P $tool)" >"$LAB/bin/$tool"
    done
    printf '#!/bin/bash\nPATH=%q exec %q %q "$@"\n' "$PATH" "$HERE/cluster.sh" "$LAB" >"$LAB/bin/cluster"
    chmod +x "$LAB"/bin/*
}

start_node() {
    local node=$1
    mkdir -p "$LAB/$node"
    credentials "$node" "/O=system:nodes/CN=system:node:$node" "IP:$(node_ip "$node")"
    start "$node" "$node" env LAB="$LAB" NAME="$NAME" NODE="$node" DNS_IP=$DNS_IP \
        NODE_IP="$(families "$(node_ip "$node")" "$(node_ip6 "$node")")" POD_CIDR=$POD_CIDR \
        POD_CIDR6="$(! is_dual_stack || echo $POD_CIDR6)" NETWORK="$2" bash "$HERE/node.sh"
}

# The bridge plugin leaves the routes between nodes to the operator.
add_pod_routes() {
    for node in cp $(nodes); do
        for other in $(nodes); do
            [ "$node" != "$other" ] || continue
            ip -n "$NAME-$node" route add "10.244.${other#n}.0/24" via "$(node_ip "$other")"
            ! is_dual_stack || ip -n "$NAME-$node" route add "fd00:244:0:${other#n}::/64" via "$(node_ip6 "$other")"
        done
    done
}

up() {
    local count=${1:-2} network=${2:-none}
    [ ! -e "$LAB/nodes" ] && [ ! -d "$CGROUP" ] || { echo "a cluster exists in $LAB; take it down first" >&2 && return 1; }
    mkdir -p "$LAB" "$CGROUP"
    chmod 700 "$LAB"
    seq -f 'n%g' "$count" >"$LAB/nodes"
    [ -z "${DUAL_STACK:-}" ] || touch "$LAB/dual-stack"
    make_network
    ! is_dual_stack || add_ipv6
    make_commands
    start_api_first
    for node in $(nodes); do start_node "$node" "$network"; done
    for node in $(nodes); do await "containerd on $node" test -e "$LAB/$node/started"; done
    load pause
    load busybox
    await "the API server" kubectl get --raw /readyz
    # With fixed pod CIDRs, an address shows its node.
    for node in $(nodes); do
        printf -- '---\n{apiVersion: v1, kind: Node, metadata: {name: %s}, spec: {podCIDRs: [%s]}}\n' "$node" \
            "$(families "10.244.${node#n}.0/24" "'fd00:244:0:${node#n}::/64'")"
    done | kubectl create -f - >/dev/null
    touch "$LAB/registered"
    start_controllers
    await "the default service account" kubectl get serviceaccount default
    if [ "$network" = kube-proxy ]; then
        add_pod_routes
        load coredns "$(type -P coredns)"
        kubectl apply -f "$HERE/coredns.yaml" >/dev/null
        kubectl -n kube-system rollout status deployment/coredns --timeout=180s >/dev/null
    fi
}

# The checksum of the binary is an annotation of the pods, so a new binary causes a rolling upgrade.
# The variables CHART and CNI_PLUGIN replace the chart and the static plugin of this checkout.
install() {
    local extra=()
    # On a kernel without WireGuard, the agent starts this program.
    ! type -P wireguard-go >/dev/null || extra=("$(type -P wireguard-go)")
    local plugin=${CNI_PLUGIN-$HERE/../../../target/$(uname -m)-unknown-linux-gnu/debug/remuda-cni}
    [ ! -e "$plugin" ] || extra+=("$plugin")
    load_remuda "$1" "${extra[@]}"
    "$LAB/bin/helm" upgrade --install remuda "${CHART:-$HERE/../../../deploy/helm/remuda}" --namespace kube-system \
        --set image.tag=lab --set clusterCIDR=$POD_CIDR \
        --set-string "podAnnotations.build=$(cksum <"$1" | cut -d' ' -f1)" "${@:2}" >/dev/null
    kubectl -n kube-system rollout status daemonset/remuda --timeout=180s >/dev/null
    kubectl wait node --all --for=condition=Ready --timeout=180s >/dev/null
}

# In a pod, the command has the pod's network and the node's files. The pod needs its name in the variable POD.
enter() {
    local place=$1 node=${1%%/*}
    shift
    [ "$place" != client ] || exec nsenter --net="/run/netns/$NAME-client" "$@"
    [ -e "$LAB/$node/started" ] || { echo "no node \`$node\`; choose from: client" $(nodes) >&2 && exit 1; }
    if [ "$place" != "$node" ]; then
        set -- sh -c 'found=$(grep -lsxz "POD=$0" /proc/[0-9]*/environ | head -1)
            [ -n "$found" ] || { echo "pod $0 does not run on this node" >&2; exit 1; }
            exec nsenter --net="${found%environ}ns/net" "$@"' "${place#*/}" "$@"
    fi
    # The socket hooks apply to the node's cgroup.
    echo 0 >"$CGROUP/$node/init/cgroup.procs"
    exec nsenter --all --target "$(pgrep -P "$(cat "$LAB/$node.pid")")" "$@"
}

remove_cgroup() { [ ! -d "$1" ] || find "$1" -depth -type d -exec rmdir {} +; }

# The mounts, pods and BPF programs of a node end with its processes.
down() {
    stop .
    for cgroup in $(cat "$LAB/cgroups" 2>/dev/null) "$CGROUP"; do
        await "the removal of $cgroup" remove_cgroup "$cgroup"
    done
    for namespace in cp client $(nodes 2>/dev/null); do
        [ ! -e "/run/netns/$NAME-$namespace" ] || ip netns delete "$NAME-$namespace"
    done
    [ ! -e "$LAB/nodes" ] || rm -rf --one-file-system "$LAB"
}

case ${2:-} in
up | down | install | load) "${@:2}" ;;
exec) enter "${@:3}" ;;
stop-api) stop api ;;
start-api) start_api && await "the API server" kubectl get --raw /readyz ;;
*) sed -n '2,/^set/s/^# \?//p' "$0" >&2 && exit 2 ;;
esac

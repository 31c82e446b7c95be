#!/bin/busybox sh
# The first process of the arm64 guest: two hosts in network namespaces, and this namespace as the client.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:/applets
busybox mkdir -p /applets /proc /sys /dev /run/netns /tmp /var/lib
/bin/busybox --install -s /applets
ln -s /bin/busybox /sbin/modprobe
ln -s /bin/busybox /bin/sh
ln -s /run /var/run
echo root:x:0:0:root:/:/bin/sh >/etc/passwd
echo root:x:0: >/etc/group
touch /etc/resolv.conf /etc/hosts
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t bpf bpf /sys/fs/bpf
mount -t cgroup2 cgroup /sys/fs/cgroup

on() {
    host=$1
    shift
    nsenter --net="/run/netns/$host" "$@"
}

# Under emulation, an agent needs minutes to load its programs, and a guest that prints nothing counts as hung.
retry() {
    for _ in $(seq 150); do
        "$@" >/dev/null 2>&1 && return
        echo "waiting for: $*"
        sleep 8
    done
    "$@"
}

make_network() {
    /bin/ip link add br0 type bridge
    /bin/ip address add 192.0.2.254/24 dev br0
    /bin/ip link set br0 up
    for n in 1 2; do
        /bin/ip netns add h$n
        /bin/ip link add h$n master br0 up type veth peer name eth0 netns h$n
        on h$n /bin/ip address add 192.0.2.$n/24 dev eth0
        on h$n /bin/ip link set lo up
        on h$n /bin/ip link set eth0 up
        on h$n /bin/ip route add default via 192.0.2.254
    done
}

two_hosts_are_ready() { [ "$(remuda hosts -o json | grep -c '"state": "ready"')" = 2 ]; }

# The programs differ with --bpf-log, so only one host has it.
start_fleet() {
    on h1 remuda server --name h1 --ipv6-prefix auto --xdp generic --docker none >/tmp/h1.log 2>&1 &
    export REMUDA_API=https://192.0.2.1:8443
    retry remuda hosts
    remuda swarm join-token --quiet worker >/tmp/token
    on h2 remuda agent --name h2 --server 192.0.2.1:8443 --token-file /tmp/token --data-dir /var/lib/h2 \
        --xdp generic --docker none --bpf-log >/tmp/h2.log 2>&1 &
    retry two_hosts_are_ready
}

# Of `sock_handshake`, only the link is pinned.
hosts_with() { [ "$(find /sys/fs/bpf/remuda -name "$1" | cut -d / -f 6 | sort -u | wc -l)" = "$2" ]; }

# Waits until $1 hosts have loaded each program whose name meets the awk condition $2.
wait_for_programs() {
    for program in $(awk "\$1 == \"6.1\" && $2 {print \$2}" /verified.txt); do
        retry hosts_with "$program" "$1"
        echo "loaded on $1 of 2 hosts: $program"
    done
}

# An agent loads a program only if a feature needs it. The service and the hosts' flags turn on the other features.
check_programs() {
    remuda env set routing=native isolation=stack
    wait_for_programs 1 '$2 ~ /^log_/'
    wait_for_programs 2 '$2 !~ /^(log|wireguard)_/'
}

deploy() {
    mkdir -p /www/cgi-bin
    printf '#!/bin/sh\nprintf "Content-Type: text/plain\\n\\nclient %%s\\n" "$REMOTE_ADDR"\n' >/www/cgi-bin/client
    chmod +x /www/cgi-bin/client
    cat >/tmp/compose.yaml <<'YAML'
services:
  web:
    command: [/applets/httpd, -f, -p, "80", -h, /www]
    ports: ["8080:80"]
    x-remuda: {eject: true, balance: adaptive}
    deploy: {placement: {constraints: ["node.hostname == h2"]}}
  client:
    command: [/applets/sleep, "100000"]
    deploy: {placement: {constraints: ["node.hostname == h1"]}}
YAML
    remuda up -f /tmp/compose.yaml -s app --timeout 5m
}

check_traffic() {
    retry wget -qO- http://192.0.2.2:8080/cgi-bin/client
    for host in 192.0.2.1 192.0.2.2; do
        wget -qO- "http://$host:8080/cgi-bin/client" | grep 192.0.2.254
    done
    for name in web.app vip.web.app; do
        remuda exec app/client -- /applets/wget -qO- "http://$name/cgi-bin/client" | grep client
    done
}

check_encryption() {
    remuda env set routing=vxlan
    remuda env set encryption=wireguard
    wait_for_programs 2 '$2 ~ /^wireguard_/'
    on h1 /bin/ip -d link show type wireguard | grep wireguard
    check_traffic
}

(
    set -e
    uname -mr
    make_network
    start_fleet
    deploy
    check_traffic
    check_programs
    check_traffic
    check_encryption
)
status=$?
[ $status = 0 ] || tail -n 30 /tmp/*.log
echo "REMUDA-VM exit $status"
poweroff -f

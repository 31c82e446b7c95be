#!/bin/sh
# The start of every script of the .deb and the RPM.
set -e

UNITS="remuda-server.service remuda-agent.service"
# After `apt remove`, this copy of the binary lets a later `apt purge` remove the containers and the kernel state.
CLEANUP=/usr/lib/remuda/remuda

has_systemd() {
    [ -d /run/systemd/system ]
}

# The agent's data directory. `remuda init` and `remuda join` record it if it is not the default.
agent_dir() (
    for file in /etc/remuda/server.env /etc/remuda/agent.env; do
        if [ -r "$file" ]; then
            recorded=$(sed -n 's/^REMUDA_AGENT_DATA_DIR=//p' "$file" | xargs)
        fi
        [ -z "$recorded" ] || break
    done
    printf '%s\n' "${recorded:-/var/lib/remuda/agent}"
)

is_member() {
    [ -e "$(agent_dir)/agent.node" ]
}

server_dir() {
    dirname "$(agent_dir)"
}

has_other_servers() {
    [ -e "$(server_dir)/cluster/member.json" ] && grep -qs : "$(server_dir)/cluster/peers.json"
}

# A server counts towards the quorum of the others until it is removed. This one has stopped, so they are asked.
remove_server() (
    data=$(server_dir)
    address=$(sed -n 's/^  "address": "\(.*\)",$/\1/p' "$data/cluster/member.json")
    others=$(sed -n 's|^ *"\(.*\)",*$|https://\1|p' "$data/cluster/peers.json" | paste -s -d ,)
    if ! timeout 60 "$CLEANUP" servers rm "$address" --api "$others" --ca "$data/ca.pem" --key-file "$data/admin.key"; then
        echo "warning: the other servers still count this one towards their quorum" >&2
        echo "help: on one of them, run \`remuda servers rm $address\`, or \`remuda recover quorum\` if changes fail" >&2
    fi
)

# Stops the agent that a server started, which outlives its unit. Containers and traffic continue.
stop_agent_of_server() {
    lock=$(agent_dir)/agent.pid
    # The agent holds a lock on this file. Without the lock, the process id in it is stale.
    if [ -e "$lock" ] && ! flock --shared --nonblock "$lock" true; then
        pid=$(cat "$lock")
        if grep -qs '/remuda-server.service' "/proc/$pid/cgroup"; then
            kill "$pid" || true
        fi
    fi
}

# Restarts whatever `remuda init` or `remuda join` enabled, with the program $1. $2 is empty on a first installation.
restart_services() {
    has_systemd || return 0
    systemctl daemon-reload
    for unit in $UNITS; do
        if systemctl is-active --quiet "$unit" || systemctl is-enabled --quiet "$unit"; then
            if ! "$1" restart "$unit"; then
                echo "$unit did not restart; see: journalctl -u $unit" >&2
            elif [ "$unit" = remuda-server.service ] && [ -n "$2" ] && systemctl is-active --quiet "$unit"; then
                # The new server starts a new agent as soon as the old one has exited.
                stop_agent_of_server
            fi
        fi
    done
}

# Stops the server and the agent with the program $1. Containers and traffic continue.
stop_services() {
    has_systemd || return 0
    "$1" stop $UNITS
    stop_agent_of_server
}


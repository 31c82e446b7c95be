# Part of cluster.sh: images from this machine's programs. Their names start with `localhost/`, so no registry is asked.

IDLE='["sh", "-c", "trap exit TERM INT; sleep 2147483647 & wait"]'

# Starts an image in $ROOT, with BusyBox.
new_root() {
    ROOT=$(mktemp -d "$LAB/image.XXXXXX")/root
    mkdir -p "$ROOT"/{bin,etc,run,tmp,var,usr/local/bin}
    ln -s /run "$ROOT/var/run"
    cp "$(type -P busybox)" "$ROOT/bin/busybox"
    "$ROOT/bin/busybox" --install "$ROOT/bin"
    add_libraries "$ROOT/bin/busybox"
}

add_libraries() {
    { ldd "$@" 2>/dev/null || true; } | { grep -oP '\s\K/\S+(?= \(0x)' || true; } | sort -u | xargs -r cp -L --parents -t "$ROOT"
}

add_programs() {
    (($#)) || return 0
    cp -L "$@" "$ROOT/usr/local/bin"
    add_libraries "$@"
}

# import NAME CONFIG: loads $ROOT on every node. CONFIG is a member of the image's configuration, in JSON.
import() {
    local dir=${ROOT%/root} imports=()
    tar -C "$ROOT" -cf "$dir/layer.tar" .
    cat >"$dir/config.json" <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Env": ["PATH=/usr/local/bin:/bin"], $2},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(openssl sha256 -r "$dir/layer.tar" | cut -c-64)"]}}
END
    echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"localhost/$1:lab\"], \"Layers\": [\"layer.tar\"]}]" >"$dir/manifest.json"
    for node in $(nodes); do
        tar -C "$dir" -c manifest.json config.json layer.tar | (enter "$node" ctr -n k8s.io images import - >/dev/null) &
        imports+=($!)
    done
    for pid in "${imports[@]}"; do wait "$pid"; done
    rm -rf "$dir"
}

load() {
    new_root
    add_programs "${@:2}"
    import "$1" "\"Cmd\": $IDLE"
}

# load_remuda BINARY PROGRAM...: the same programs as in the image of `cargo xtask dist`.
load_remuda() {
    new_root
    cp -L "$1" "$ROOT/usr/local/bin/remuda"
    add_libraries "$1"
    add_programs "$(type -P nft)" "$(type -P iptables)" "${@:2}"
    (cd / && cp -a --parents -t "$ROOT" usr/lib/*/xtables etc/protocols etc/services)
    import remuda '"Entrypoint": ["/usr/local/bin/remuda"]'
}

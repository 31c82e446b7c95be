#!/bin/bash
# First process of a machine of machine.rs, in its namespaces already: mounts, a name, then systemd.
#
#   boot.sh NAME FOLDER TREE
set -euo pipefail

name=$1 folder=$2 tree=$3
root=$folder/root

mount --make-rprivate /
mkdir -p "$root" "$folder/data"
mount -t tmpfs tmpfs "$folder/data"
mkdir "$folder/data/upper" "$folder/data/work"
mount -t overlay overlay -o "lowerdir=$tree,upperdir=$folder/data/upper,workdir=$folder/data/work" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
mount -t bpf bpf "$root/sys/fs/bpf"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero full random urandom tty; do
    touch "$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
for stream in 0 1 2; do ln -s "/proc/self/fd/$stream" "$root/dev/fd$stream"; done
ln -s /proc/self/fd "$root/dev/fd"
mount -t tmpfs tmpfs "$root/run"
mount -t tmpfs tmpfs "$root/tmp"
# Docker's overlay driver cannot work on top of another overlay.
mkdir -p "$root/var/lib/docker"
mount -t tmpfs tmpfs "$root/var/lib/docker"
# All machines have this directory, as they would a network share.
mkdir -p "$folder/../remuda-share" "$root/mnt/backups"
mount --bind "$folder/../remuda-share" "$root/mnt/backups"
: >"$root/etc/resolv.conf"

hostname "$name"
echo "$name" >"$root/etc/hostname"
: >"$root/etc/machine-id"
# Nothing here has a console, a disk of its own or a kernel to set up.
for unit in getty@.service console-getty.service systemd-udevd.service systemd-networkd-wait-online.service \
    systemd-remount-fs.service sys-kernel-debug.mount sys-kernel-tracing.mount systemd-sysctl.service \
    systemd-binfmt.service proc-sys-fs-binfmt_misc.automount proc-sys-fs-binfmt_misc.mount systemd-modules-load.service; do
    ln -sf /dev/null "$root/etc/systemd/system/$unit"
done

cd "$root"
mkdir -p .old
pivot_root . .old
umount -l /.old
mount --make-rshared /
export container=remuda-test
exec /lib/systemd/systemd --log-target=journal

#!/bin/bash
# Writes the disk, kernel, initrd and SSH key of a guest of qemu.rs to FOLDER. Run it in a mount namespace of its own.
#
#   guest-disk.sh NAME IP FOLDER TREE
set -euo pipefail

name=$1 ip=$2 folder=$3 tree=$4
root=$folder/root gateway=${ip%.*}.254

mkdir "$root" "$folder/upper" "$folder/work"
mount -t overlay overlay -o "lowerdir=$tree,upperdir=$folder/upper,workdir=$folder/work" "$root"
ssh-keygen -q -t ed25519 -N '' -f "$folder/key"
install -D -m 600 "$folder/key.pub" "$root/root/.ssh/authorized_keys"
echo "$name" >"$root/etc/hostname"
echo "127.0.0.1 localhost $name" >"$root/etc/hosts"
echo '/dev/vda / ext4 defaults 0 1' >"$root/etc/fstab"
tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
printf '[Match]\nName=eth0\n[Network]\nAddress=%s/24\nGateway=%s\n' "$ip" "$gateway" >"$root/etc/systemd/network/uplink.network"
printf '[Resolve]\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\n' >"$root/etc/systemd/resolved.conf"
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
# A login session takes seconds to set up.
echo 'UsePAM no' >"$root/etc/ssh/sshd_config.d/no-pam.conf"
# `remuda doctor` advises this.
mkdir -p "$root/etc/docker"
echo '{"live-restore": true}' >"$root/etc/docker/daemon.json"
chroot "$root" systemctl -q enable systemd-networkd systemd-resolved
chroot "$root" systemctl -q disable apt-daily.timer apt-daily-upgrade.timer

cp "$root"/boot/vmlinuz-* "$folder/kernel"
cp "$root"/boot/initrd.img-* "$folder/initrd"
mke2fs -q -t ext4 -E lazy_itable_init=0,lazy_journal_init=0 -d "$root" "$folder/disk" 8G

//! What the guest starts from: busybox, the kernel modules it needs, and a script that brings this machine's files up.

use super::kernel::Kernel;
use crate::cargo;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Directories of modules: how the guest reaches our files, and what the product and its tests use.
const MODULES: [&str; 18] = [
    "arch/arm64/crypto",
    "arch/x86/crypto",
    "drivers/net/wireguard",
    "drivers/virtio",
    "drivers/net/tun.ko",
    "drivers/net/veth.ko",
    "drivers/net/virtio_net.ko",
    "drivers/net/net_failover.ko",
    "drivers/net/vxlan",
    "drivers/net/bonding",
    "net",
    "fs/9p",
    "fs/netfs",
    "fs/fscache",
    "fs/cachefiles",
    "fs/overlayfs",
    "lib",
    "crypto",
];

/// Run as process 1. Mounts, then hands over to what `guest` appended to the kernel's command line.
const INIT: &str = r#"#!/bin/busybox sh
/bin/busybox mkdir -p /proc /sys /dev /host /over /new /sbin
/bin/busybox --install -s /bin
ln -sf /bin/busybox /sbin/modprobe
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
for module in virtio_pci 9pnet_virtio 9p overlay virtio_net tun; do modprobe $module 2>/dev/null; done
mount -t 9p -o trans=virtio,version=9p2000.L,ro,cache=loose,msize=262144 host /host || echo REMUDA-VM no files
mount -t tmpfs -o size=80% over /over
mkdir /over/upper /over/work
mount -t overlay -o lowerdir=/host,upperdir=/over/upper,workdir=/over/work over /new || echo REMUDA-VM no layer
for place in proc sys dev; do mount --move /$place /new/$place; done
# The checkout may be under /tmp, where the new file system would hide it.
checkout="/new$(cat /checkout)"
mkdir /kept
mount --bind "$checkout" /kept
mount -t tmpfs run /new/run
mount -t tmpfs tmp /new/tmp
[ -d "$checkout" ] || { mkdir -p "$checkout" && mount --move /kept "$checkout"; }
mkdir -p /new/dev/pts /new/dev/shm /new/run/netns
mount -t devpts pts /new/dev/pts
mount -t tmpfs shm /new/dev/shm
mount -t bpf bpf /new/sys/fs/bpf
mount -t cgroup2 cgroup /new/sys/fs/cgroup
ip link set lo up
# A process that enters a mount namespace, as Docker's do, gets the root of that namespace and not that of a chroot.
cd /new
mount --move . /
chroot . /bin/sh -c "$(cat /script)"
echo REMUDA-VM exit $?
sync
poweroff -f
"#;

/// Where the guest finds what to run; `guest` writes it into the second archive.
pub const SCRIPT: &str = "script";

/// The archive for a kernel, made once.
pub fn make(kernel: &Kernel) -> Result<PathBuf> {
    let archive = kernel.root.join("initramfs.cpio");
    let tree = kernel.root.join("initramfs");
    let _ = fs::remove_dir_all(&tree);
    fs::create_dir_all(tree.join("bin")).with_context(|| format!("creating {}", tree.display()))?;
    let busybox = ["/usr/bin/busybox", "/bin/busybox"].into_iter().find(|path| Path::new(path).exists());
    fs::copy(busybox.context("no busybox here; install busybox-static")?, tree.join("bin/busybox"))?;
    let init = tree.join("init");
    fs::write(&init, INIT)?;
    fs::set_permissions(&init, fs::Permissions::from_mode(0o755))?;
    copy_modules(kernel, &tree)?;
    pack(&tree, &archive)?;
    Ok(archive)
}

/// A further archive with the script in it: the kernel unpacks one after the other.
pub fn with_script(kernel: &Kernel, archive: &Path, script: &str) -> Result<PathBuf> {
    let tree = kernel.root.join("script");
    fs::create_dir_all(&tree).with_context(|| format!("creating {}", tree.display()))?;
    fs::write(tree.join(SCRIPT), script)?;
    fs::write(tree.join("checkout"), cargo::root().as_os_str().as_encoded_bytes())?;
    let small = kernel.root.join("script.cpio");
    pack(&tree, &small)?;
    let both = kernel.root.join("boot.cpio");
    fs::write(&both, [fs::read(archive)?, fs::read(small)?].concat())?;
    Ok(both)
}

pub fn copy_modules(kernel: &Kernel, tree: &Path) -> Result<()> {
    let to = tree.join("lib/modules").join(&kernel.version);
    // Later series pack each module, and have some of it built in.
    for part in MODULES.into_iter().flat_map(|part| [part.to_owned(), format!("{part}.xz")]) {
        let from = kernel.modules().join("kernel").join(&part);
        if from.exists() {
            let into = to.join("kernel").join(&part);
            let parent = into.parent().context("a module has a directory")?;
            fs::create_dir_all(parent)?;
            cargo::run(Command::new("cp").arg("-r").arg(&from).arg(parent), "the modules could not be copied")?;
        }
    }
    for entry in fs::read_dir(kernel.modules())?.flatten().filter(|entry| entry.path().is_file()) {
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    // `modprobe` of a kernel's own request looks below /lib.
    let _ = symlink("lib", tree.join("lib64"));
    Ok(())
}

pub fn pack(tree: &Path, archive: &Path) -> Result<()> {
    let out = fs::File::create(archive).with_context(|| format!("creating {}", archive.display()))?;
    let status = Command::new("/bin/sh")
        .args(["-c", "find . | busybox cpio -o -H newc 2>/dev/null"])
        .current_dir(tree)
        .stdin(Stdio::null())
        .stdout(out)
        .status()
        .context("starting busybox cpio")?;
    ensure!(status.success(), "busybox cpio could not write {}", archive.display());
    Ok(())
}

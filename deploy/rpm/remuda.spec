# The description of the RPM. `cargo xtask dist` fills in the names between at signs and runs rpmbuild in a staging
# directory, where `payload` is the content of the tarball. rpmbuild finds the libraries that the binary needs.
Name: remuda
Version: @VERSION@
Release: 1
Summary: Runs Compose applications on a fleet of Linux hosts
License: Apache-2.0 OR MIT
Requires: nftables, findutils, util-linux
Recommends: iptables, git, openssh-clients, restic, rsync, tar, tzdata
Suggests: etcd, lego

# The binary is already stripped, and may be for another architecture.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

%description
Remuda schedules containers across hosts and connects them with an eBPF overlay network, virtual IPs, published ports
and DNS. This package contains the server, the agent and the command-line client. It starts nothing: run `remuda init`
on the first host and `remuda join` on the others.

%install
cd "%{_sourcedir}"
root="%{buildroot}/usr"
install -D -m 755 payload/remuda "$root/bin/remuda"
install -D -m 644 -t "$root/lib/systemd/system" *.service
install -D -m 644 -t "$root/share/man/man1" payload/man1/*.1
install -D -m 644 payload/completions/remuda.bash "$root/share/bash-completion/completions/remuda"
install -D -m 644 -t "$root/share/zsh/site-functions" payload/completions/_remuda
install -D -m 644 -t "$root/share/fish/vendor_completions.d" payload/completions/remuda.fish
install -D -m 644 -t "$root/share/remuda/fail2ban" payload/fail2ban/remuda.conf
install -D -m 644 -t "$root/share/licenses/remuda" payload/LICENSE-*
install -D -m 644 -t "$root/share/doc/remuda" payload/*.md
install -D -m 644 -t "$root/share/doc/remuda/deploy/monitoring" payload/monitoring/*
cp -r payload/docs "$root/share/doc/remuda/"

%files
/usr/bin/remuda
/usr/lib/systemd/system/*.service
/usr/share/man/man1/*.1
/usr/share/bash-completion/completions/remuda
/usr/share/zsh/site-functions/_remuda
/usr/share/fish/vendor_completions.d/remuda.fish
/usr/share/remuda
%license /usr/share/licenses/remuda
%doc /usr/share/doc/remuda

# The argument of a script is the number of installed versions after the transaction.
%post
@FUNCTIONS@
if [ "$1" -gt 1 ]; then restart_services systemctl upgrade; else restart_services systemctl; fi

%preun
@FUNCTIONS@
if [ "$1" = 0 ]; then stop_services systemctl; fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

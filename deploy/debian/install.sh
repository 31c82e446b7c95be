#!/bin/sh
# Copies the files of the .deb, except the systemd units, to the directory $1.
# `cargo xtask dist` runs it in the payload directory, which has the content of the tarball.
set -eu

share=$1/usr/share
doc=$share/doc/remuda
install -D -m 755 remuda "$1/usr/bin/remuda"
install -D -m 644 -t "$share/man/man1" man1/*.1
gzip -9 --no-name "$share"/man/man1/*.1
install -D -m 644 completions/remuda.bash "$share/bash-completion/completions/remuda"
install -D -m 644 -t "$share/zsh/vendor-completions" completions/_remuda
install -D -m 644 -t "$share/fish/vendor_completions.d" completions/remuda.fish
install -D -m 644 -t "$share/remuda/fail2ban" fail2ban/remuda.conf
install -D -m 644 -t "$doc" ./*.md
install -D -m 644 -t "$doc/deploy/monitoring" monitoring/*
cp -r --no-preserve=mode docs "$doc/"
cat - LICENSE-MIT >"$doc/copyright" <<END
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: remuda
Copyright: The Remuda contributors
License: Apache-2.0 OR MIT
END

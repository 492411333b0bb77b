#!/bin/bash
# Boots a host that can run Docker's daemon. Arguments: an empty folder, the folder with a Debian system that has Docker,
# an empty folder on a disk for the images, and a folder for /usr/local.
set -eu
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host "$2" "$1" docker
# The layers of an image are overlays, which cannot lie on an overlay.
mkdir -p "$root/var/lib/docker"
mount --bind "$3" "$root/var/lib/docker"
mount --bind "$4" "$root/usr/local"
# Only these settings of the kernel belong to the host's own namespace. All others stay read-only.
mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
mount -o remount,bind,rw "$root/proc/sys/net"
mkdir "$root/dev/pts"
mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
enter_host
echo docker >/etc/hostname
echo 127.0.0.1 localhost docker >/etc/hosts
: >/etc/machine-id
rm -rf /var/lib/dbus/machine-id /etc/systemd/system/*.wants
# The unit of containerd would load a module into the kernel, which the real host shares.
mkdir /etc/systemd/system/containerd.service.d
printf '[Service]\nExecStartPre=\n' >/etc/systemd/system/containerd.service.d/test.conf
boot_host

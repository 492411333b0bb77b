#!/bin/bash
# Boots a host that can run a kubelet. Arguments: an empty folder, the folder with a Debian system that has containerd,
# a folder that the host shares with the test under the same path, and programs for /usr/bin.
set -eu
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host "$2" "$1" kube
mount --mkdir --bind "$3" "$root$3"
for program in "${@:4}"; do
  touch "$root/usr/bin/${program##*/}"
  mount -o bind,ro "$program" "$root/usr/bin/${program##*/}"
done
# The layers of an image are overlays, which cannot lie on an overlay.
for folder in containerd kubelet volumes; do mount --mkdir -t tmpfs -o size=4g,mode=755 tmpfs "$root/var/lib/$folder"; done
mount --mkdir -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"

# Only these settings of the kernel belong to the host's own namespace. All others stay read-only.
mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
mount -o remount,bind,rw "$root/proc/sys/net"
# The kubelet insists on these values. It gets plain files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p "$1")
  echo "${setting#*=}" >"$file"
  mount -o bind,ro "$file" "$root/proc/sys/${setting%=*}"
done

enter_host
echo kube >/etc/hostname
echo 127.0.0.1 localhost kube >/etc/hosts
: >/etc/resolv.conf
: >/etc/machine-id
rm -rf /var/lib/dbus/machine-id /etc/systemd/system/*.wants
# The shared folder may be in /tmp, where Debian 13 would mount an empty one.
ln -sf /dev/null /etc/systemd/system/tmp.mount
boot_host

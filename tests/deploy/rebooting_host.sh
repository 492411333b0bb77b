#!/bin/bash
# Boots a host that keeps its files, and starts the units that it has enabled.
# Arguments: an empty folder, the folder with a Debian system, the host's name, and the folder that is its disk.
set -eu
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mkdir -p "$4/upper"
mount_host "$2" "$4" "$3"
cat /proc/sys/kernel/random/uuid >"$1/boot_id"
mount --bind "$1/boot_id" "$root/proc/sys/kernel/random/boot_id"
enter_host
if [[ ! -d /etc/systemd/system/test.target.d ]]; then
  echo "$3" >/etc/hostname
  tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
  rm -rf /var/lib/dbus/machine-id /etc/systemd/system/*.wants
  mkdir /etc/systemd/system/test.target.d
  printf '[Unit]\nDefaultDependencies=no\nWants=multi-user.target\nAfter=systemd-journald.service\n' \
    >/etc/systemd/system/test.target.d/enabled.conf
fi
install -d -m 1777 /run/lock
boot_host

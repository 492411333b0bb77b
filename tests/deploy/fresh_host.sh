#!/bin/bash
# Boots a host on an overlay of a fresh Debian system. Arguments: an empty folder, the folder with that system, and a name.
set -eu
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host "$2" "$1" "$3"
enter_host
echo "$3" >/etc/hostname
# Without this file, systemd would enable all usual units, as at a first boot.
: >/etc/machine-id
rm -rf /var/lib/dbus/machine-id /etc/systemd/system/*.wants
boot_host

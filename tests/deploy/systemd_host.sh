# shellcheck shell=bash
# The steps that make a host with systemd on an overlay. The real host is only read.
# The script that takes them must be the first process of new PID, mount, network, IPC, UTS and cgroup namespaces.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
unset PYTHONPYCACHEPREFIX PYTHONDONTWRITEBYTECODE

# Mounts the host's files at $root. Arguments: the folder with a Debian system, an empty folder, and the host's name.
# If the second folder has a folder `upper`, the host's changes stay there for its next boot.
mount_host() {
  ((BASHPID == 1))
  hostname "$3"
  ip link set lo up
  [[ -d $2/upper ]] || mount -t tmpfs tmpfs "$2"
  mkdir -p "$2"/{upper,work,root}
  root=$2/root
  mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$root"

  mount -t proc proc "$root/proc"
  mount -o bind,ro "$root/proc/sys" "$root/proc/sys"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  mount -t tmpfs -o mode=755 tmpfs "$root/dev"
  # The cp of uutils would copy the endless content of a device.
  for device in null:3 zero:5 full:7 random:8 urandom:9; do mknod -m 0666 "$root/dev/${device%:*}" c 1 "${device#*:}"; done
  ln -s /proc/self/fd "$root/dev/fd"
  mkdir -m 1777 "$root/dev/shm"
  mount -t tmpfs -o mode=755,noexec,nosuid tmpfs "$root/run"
}

enter_host() {
  mkdir -p "$root/.old"
  cd "$root"
  pivot_root . .old
  cd /
  hash -r
  umount -l /.old
  mount --make-rshared /
}

# Starts only the journal: the usual units of a boot would change the kernel, which the real host shares.
boot_host() {
  for target in sysinit basic network-online time-sync; do
    printf '[Unit]\nDefaultDependencies=no\n' >"/etc/systemd/system/$target.target"
  done
  rm -rf /lib/systemd/system/*.target.wants
  find /lib/systemd/system-generators -name "systemd-*" ! -name "*-sysv-*" -delete
  printf '[Unit]\nWants=systemd-journald.service\n' >/etc/systemd/system/test.target
  printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n' >/etc/systemd/journald.conf
  ln -sf /dev/null /etc/systemd/system/systemd-journald-audit.socket
  exec env -i container=test /lib/systemd/systemd --unit=test.target
}

#!/bin/bash
# Builds a host on an overlay of a system, with peercron in a virtual environment, and boots it with systemd.
# Arguments: an empty folder, the repository, the Python that has its dependencies, and the path of the environment.
# A fifth names the folder with a fresh system; the default is this machine's.
set -eu
scratch=$1 repository=$2 python=$3 environment=$4 system=${5:-/}
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host "$system" "$scratch" cronhost
mkdir -p "$root/opt/source"
cp -r --preserve=timestamps "$repository"/{peercron,deploy,pyproject.toml} "$root/opt/source/"
libraries=$("$python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
python=$(readlink -f "$python")
if [[ $system == / ]]; then
  # Jobs and tests signal to each other by files in /tmp. So of this machine's /tmp, the host gets only the Python.
  mkdir -m 1777 "$scratch/tmp"
  for folder in "${python%/bin/*}" "$libraries"; do
    [[ $folder != /tmp/* ]] || mount --mkdir --bind "$root$folder" "$scratch$folder"
  done
  mount --rbind "$scratch/tmp" "$root/tmp"
else
  mount --mkdir -o bind,ro "${python%/bin/*}" "$root${python%/bin/*}"
  # Without this file, systemd would enable all usual units, as at a first boot.
  : >"$root/etc/machine-id"
  rm -f "$root/var/lib/dbus/machine-id"
fi
# Units with PrivateDevices= need it, such as that of Postfix in Debian 13.
mount --mkdir -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
ln -sf pts/ptmx "$root/dev/ptmx"

enter_host
for folder in "$python" "$libraries"; do
  while folder=$(dirname "$folder") && [[ $folder != / ]]; do [[ ! -w $folder ]] || chmod a+rx "$folder"; done
done
printf '127.0.0.1 localhost\n127.0.1.1 cronhost\n' >/etc/hosts
echo cronhost >/etc/hostname
rm -rf /etc/systemd/system/*.wants /etc/systemd/system/peercron* /{etc,var/lib}/peercron* /usr/{,local/}bin/peercron
# Debian 13 would mount an empty /tmp, where the Python may be.
ln -sf /dev/null /etc/systemd/system/tmp.mount

"$python" -m venv --without-pip "$environment"
printf '/opt/source\n%s\n' "$libraries" >"$(echo "$environment"/lib/python*/site-packages)/peercron.pth"
"$environment/bin/python" -I - <<'END'
import pathlib, shlex, sys, tomllib
for name, target in tomllib.loads(pathlib.Path("/opt/source/pyproject.toml").read_text())["project"]["scripts"].items():
    path, (module, function) = pathlib.Path(sys.prefix, "bin", name), target.split(":")
    program = f"import sys; from {module} import {function}; sys.exit({function}())"
    path.write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, "-P", "-c", program])} "$@"\n')
    path.chmod(0o755)
# The units cannot write bytecode, so each of their processes would compile all modules again.
import peercron.cli.root, peercron.daemon.run, peercron.daemon.run_worker
END

boot_host

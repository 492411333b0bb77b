#!/bin/bash
# Builds a host on an overlay of this one, with peercron in a virtual environment, and boots it with systemd.
# Arguments: an empty folder, the repository, the Python that has its dependencies, and the path of the environment.
set -eu
scratch=$1 repository=$2 python=$3 environment=$4
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host / "$scratch" cronhost
mkdir -p "$root/opt/source"
cp -r --preserve=timestamps "$repository/peercron" "$root/opt/source/"
libraries=$("$python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
python=$(readlink -f "$python")

enter_host
for folder in "$python" "$libraries"; do
  while folder=$(dirname "$folder") && [[ $folder != / ]]; do chmod a+rx "$folder"; done
done
printf '127.0.0.1 localhost\n127.0.1.1 cronhost\n' >/etc/hosts
rm -rf /etc/systemd/system/*.wants /etc/systemd/system/peercron* /{etc,var/lib}/peercron* /usr/{,local/}bin/peercron

"$python" -m venv --without-pip "$environment"
printf '/opt/source\n%s\n' "$libraries" >"$(echo "$environment"/lib/python*/site-packages)/peercron.pth"
printf '#!/bin/sh\nexec %q -m peercron "$@"\n' "$environment/bin/python" >"$environment/bin/peercron"
chmod +x "$environment/bin/peercron"
# The units cannot write bytecode, so each of their processes would compile all modules again.
"$environment/bin/python" -I -c 'import peercron.cli.root, peercron.daemon.run, peercron.daemon.run_worker'

boot_host

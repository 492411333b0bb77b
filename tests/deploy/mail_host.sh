#!/bin/bash
# Builds a Debian host on an overlay of this one, installs a mail program and the units, and boots it with systemd.
# Arguments: an empty folder, the folder with the packages, the repository, and the Python that has its dependencies.
set -eu
scratch=$1 packages=$2 repository=$3 python=$4
# shellcheck source=tests/deploy/systemd_host.sh
. "$(dirname "$0")/systemd_host.sh"
mount_host / "$scratch" cronhost
mkdir -p "$root"/{packages,opt/peercron/bin,opt/source}
cp "$packages"/*.deb "$root/packages/"
cp -r --preserve=timestamps "$repository"/{peercron,deploy} "$root/opt/source/"
libraries=$("$python" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
python=$(readlink -f "$python")

enter_host
folder=$python
while folder=$(dirname "$folder") && [[ $folder != / ]]; do chmod a+rx "$folder"; done

printf '127.0.0.1 localhost\n127.0.1.1 cronhost.test cronhost\n' >/etc/hosts
echo cronhost >/etc/hostname
echo cronhost.test >/etc/mailname
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
rm -rf /var/lib/man-db/auto-update /etc/systemd/system/*.wants /var/mail/*
echo 'postfix postfix/main_mailer_type select Local only' | debconf-set-selections
dpkg --install /packages/*.deb
useradd --create-home ops

"$python" -m venv --without-pip /opt/peercron
printf '/opt/source\n%s\n' "$libraries" >"$(echo /opt/peercron/lib/python*/site-packages)/peercron.pth"
/opt/peercron/bin/python - "$repository/pyproject.toml" <<'END'
import pathlib, sys, tomllib
for name, target in tomllib.loads(pathlib.Path(sys.argv[1]).read_text())["project"]["scripts"].items():
    path, (module, function) = pathlib.Path("/opt/peercron/bin", name), target.split(":")
    path.write_text(f"#!{sys.executable}\nimport sys\nfrom {module} import {function}\nsys.exit({function}())\n")
    path.chmod(0o755)
END
# The units cannot write bytecode, so each of their processes would compile all modules again.
/opt/peercron/bin/python -I -c 'import peercron.cli.root, peercron.daemon.run, peercron.daemon.run_worker'
useradd --system --shell /usr/sbin/nologin peercron
install -d /etc/peercron
echo PEERCRON_PEERS=127.0.0.1:7400 >/etc/peercron/peercron.env
head -c 32 /dev/urandom | base64 >/etc/peercron/secret
install -m 0644 /opt/source/deploy/systemd/*.{service,socket} /etc/systemd/system/

boot_host

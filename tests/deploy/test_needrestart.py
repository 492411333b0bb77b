"""An update of libc ends no run, although needrestart restarts each service that has the old one."""

from __future__ import annotations

import json

import pytest

from tests.deploy.service_hosts import install, service_host
from tests.deploy.systemd_host import Host

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(900)]

INSTALL = "/opt/peercron/bin/peercron service install --peers cronhost"
#: Replaces the files of libc. Then the hook of apt calls needrestart, in the mode of Ubuntu Server.
UPDATE = "DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=a apt-get install --yes --reinstall /packages/libc6_*"
MAIN_PID = "systemctl show --property=MainPID --value peercron"


@pytest.fixture
def host(system, tmp_path):
    with service_host(system, tmp_path / "host") as up:
        yield up


def start(host: Host, name: str, script: str, **keys: str) -> None:
    script = f"echo >> /tmp/starts; {script}; until [ -e /tmp/go ]; do sleep .2; done"
    lines = (f"{key} = {json.dumps(value)}" for key, value in {"name": name, "shell": script, **keys}.items())
    host.run(f"peercron apply -f - && peercron job run {name}", "\n".join(["[[jobs]]", *lines]))
    host.wait_for("test -e /tmp/starts")


def wait_for_restart(host: Host, old: str) -> None:
    host.wait_for(f"[ $({MAIN_PID}) != {old.strip()} ] && systemctl is-active peercron")


def attempts_until_success(host: Host, name: str) -> int:
    host.run("touch /tmp/go")
    host.wait_for(f"peercron run list --job {name} | grep -E 'succeeded|failed|lost'")
    (run,) = json.loads(host.run(f"peercron run list --job {name} -o json"))
    assert run["state"] == "succeeded", run
    return len(run["attempts"])


def test_a_run_goes_on_and_then_nothing_has_the_old_libc(system, host: Host) -> None:
    host.run(INSTALL)
    install(host, system.download("needrestart", "libc6"))
    start(host, "long", "true")
    old = host.run(MAIN_PID)
    host.run(UPDATE)
    wait_for_restart(host, old)
    assert (attempts_until_success(host, "long"), host.run("cat /tmp/starts")) == (1, "\n")
    host.wait_for("! grep -l 'libc[.-].*(deleted)' $(pgrep -u peercron | sed 's|.*|/proc/&/maps|')")


def test_a_job_that_updates_libc_survives(system, host: Host) -> None:
    install(host, system.download("needrestart", "libc6"))
    for unit in ("peercron", "peercron-guardian@"):
        host.run(
            f"install -D -m 0644 -t /etc/systemd/system/{unit}.service.d /opt/source/deploy/*/jobs-unconfined.conf"
        )
    host.run(INSTALL)
    old = host.run(MAIN_PID)
    start(host, "update", f"{UPDATE} || exit")
    wait_for_restart(host, old)
    assert (attempts_until_success(host, "update"), host.run("cat /tmp/starts")) == (1, "\n")


def test_the_restart_waits_for_a_run_that_it_would_end(system, host: Host) -> None:
    install(host, system.download("needrestart", "libc6"))
    host.run(INSTALL)
    start(host, "fragile", "true", lost_after="0s")
    old = host.run(MAIN_PID)
    host.run(UPDATE)
    host.wait_for(f"journalctl -u peercron | grep restart_requested || [ $({MAIN_PID}) != {old.strip()} ]")
    host.run("peercron job add other --shell 'sleep 2' && peercron job run other --follow")
    assert host.run(MAIN_PID) == old
    host.run("touch /tmp/go")
    wait_for_restart(host, old)
    assert (attempts_until_success(host, "fragile"), host.run("cat /tmp/starts")) == (1, "\n")

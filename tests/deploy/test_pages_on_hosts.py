"""The pages of the manual that need several hosts with systemd work as written, and give the output that is shown.

In a `text` block of these pages, the prompt names the hosts of a command: `a$ `, or `b,c$ ` for one after the other.
The hosts have peercron in a virtual environment, and all commands run as root. test_packages_on_fresh_hosts.py has the
package and an ordinary user. `pytest -s` shows the session.
"""

# ruff: noqa: T201
from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.deploy.lan import Lan, check, running
from tests.deploy.systemd_host import Host, boot, require_hosts
from tests.e2e.page_examples import Outcome
from tests.e2e.processes import WaitTimedOut, wait_for
from tests.style.docs_pages import PAGES, code_blocks
from tests.style.project_tools import ROOT

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]

#: The address of the mail server and of the watcher, on the bridge.
OUTSIDE = "192.0.2.9"
PATIENCE_S = 60.0
_COMMAND = re.compile(r"^([a-z,]+)\$ ((?:.*\\\n)*.*)\n", re.MULTILINE)
_ONLY_READS = re.compile(r"sudo peercron (?:status|doctor|\w+ list)\b")


class Site:
    """Hosts that boot when a page first names them."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack, self._folder, self.lan = stack, folder, Lan(stack, folder)
        self._hosts: dict[str, Host] = {}
        #: What a reader has copied from an output, by the option that asks for it.
        self._copied: dict[str, str] = {}

    def host(self, name: str) -> Host:
        if name not in self._hosts:
            arguments = (self._folder / name, ROOT, sys.executable, "/opt/peercron")
            variables = {"PATH": "/opt/peercron/bin:/usr/sbin:/usr/bin:/sbin:/bin", "COLUMNS": "120", "HOME": "/root"}
            host = self._hosts[name] = self._stack.enter_context(
                boot("service_host.sh", *arguments, variables=variables)
            )
            self.lan.connect(host, name)
            host.run(f"hostname {name} && echo {OUTSIDE} mail.example.org watch.example.org >> /etc/hosts")
            host.run("mkdir /root/work && cat > /usr/bin/sudo && chmod +x /usr/bin/sudo", '#!/bin/sh\nexec "$@"\n')
        return self._hosts[name]

    def follow(self, page: str, *headings: str) -> None:
        """Write the files of a page on host a, and enter its commands. With `headings`, follow only these sections."""
        sections = {text.partition("\n")[0]: text for text in PAGES[page].split("\n## ")}
        chosen = "".join(sections[heading] for heading in headings) or PAGES[page]
        count = 0
        for block in code_blocks(page):
            if block.text not in chosen:
                continue
            if block.file_name:
                self.host("a").run(f"cat > /root/work/{block.file_name}", block.text)
            parts = _COMMAND.split(block.text)[1:] if block.language == "text" else []
            for names, command, shown in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
                for name in names.split(","):
                    outcome = self._enter(self.host(name), command, shown)
                    print(f"{name}{outcome}", end="", flush=True)
                    assert outcome.is_as_shown, f"{page}\n{name}{outcome}"
                    count += 1
        assert count, page

    def _enter(self, host: Host, command: str, shown: str) -> Outcome:
        pasted = "".join(text for option, text in self._copied.items() if option in command)
        tries: list[Outcome] = []

        def is_final() -> bool:
            done = host.attempt(f"cd /root/work && bash -o pipefail -c {shlex.quote(command)}", pasted)
            tries.append(Outcome(command, shown, done.stdout, done.returncode))
            return tries[-1].is_as_shown or not _ONLY_READS.match(command)

        with suppress(WaitTimedOut):
            wait_for(is_final, command, PATIENCE_S)
        outcome = tries[-1]
        if "cat /etc/peercron/secret" in command:
            self._copied["--secret-file -"] = outcome.output
        if token := re.match(r"pcr_\S+", outcome.output):
            self._copied["--token-file -"] = token[0]
        return outcome


@pytest.fixture
def site(tmp_path) -> Iterator[Site]:
    require_hosts("/lib/systemd/systemd", "curl")
    if {path.stat().st_dev for path in (ROOT, Path(sys.prefix))} != {Path("/").stat().st_dev}:
        pytest.skip("the repository and Python must be on the root file system")
    with ExitStack() as stack:
        yield Site(stack, tmp_path)


@pytest.mark.long
def test_production_gives_a_closed_cluster_with_alerts_metrics_and_backups(site: Site, tmp_path: Path) -> None:
    check(*site.lan.enter, "ip", "address", "add", f"{OUTSIDE}/24", "dev", "lan")
    services, log = Path(__file__).with_name("outside_services.py"), tmp_path / "outside"
    with running(*site.lan.enter, sys.executable, services, OUTSIDE, ready="listening", log=log):
        site.follow("docs/install.md")
        assert "<ops@example.org>" in log.read_text()
        wait_for(lambda: " /ping/peercron " in log.read_text(), "a call to the watcher", 90)
    for name in "abc":
        site.host(name).wait_for(f"peercron snapshot inspect /srv/backup/*-{name}-*.snapshot")
    site.host("a").run("test -s /var/lib/peercron/first.token")
    for header in ("", '-H "Authorization: Bearer $(cat /var/lib/peercron/first.token)"'):
        curl = f"curl -s --cacert /root/work/peercron-ca.pem -o /dev/null -w '%{{http_code}}' {header}"
        assert site.host("a").run(f"{curl} https://b:8400/v1/jobs") == "401"


@pytest.mark.long
def test_a_cluster_is_installed_and_upgraded_and_its_dead_voter_is_replaced(site: Site) -> None:
    site.follow("docs/install.md", "Install the service", "Install a worker")
    drop_in = next(block.text for block in code_blocks("docs/install.md", "sh") if "ReadWritePaths" in block.text)
    site.host("c").run(drop_in)  # it lacks the folder
    site.host("b").run(f"install -d /home/shop && install -d -o peercron /home/shop/exports && {drop_in}")
    site.host("b").run("peercron job add export --node b --shell 'touch /home/shop/exports/done'")
    site.host("b").run("peercron job run export --follow && ! journalctl -u peercron | grep guardian_unit_not_used")
    site.follow("docs/upgrade.md")
    site.host("c").run("ip link set eth0 down")
    site.follow("docs/members.md")

    site.host("c").run("ip link set eth0 up && peercron service uninstall && rm -r /var/lib/peercron")
    site.host("c").run("peercron service install --peers '' --join a --self c")
    site.host("a").wait_for("peercron status | grep 'healthy *4/4 voters'")

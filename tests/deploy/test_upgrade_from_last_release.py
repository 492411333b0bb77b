"""A cluster and an application of the last release are upgraded under work, as docs/upgrade.md says.

Each run writes its own start and end into /tmp/ledger of its host, so no result depends on what peercron reports.
"""

# ruff: noqa: T201 - `pytest -s` shows the session
from __future__ import annotations

import json
import os
import shutil
import sys
from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import ExitStack
from datetime import datetime
from itertools import pairwise
from pathlib import Path

import pytest

from peercron.core.feature_level import LEVEL
from peercron.version import __version__
from tests.deploy.lan import check
from tests.deploy.service_hosts import REPOSITORY, service_host, system_of
from tests.deploy.systemd_host import Host, require_hosts
from tests.deploy.test_packages_on_fresh_hosts import (
    BUILDS,
    Network,
    enter,
    install_deb,
    set_up_cluster,
    wait_until_healthy,
)
from tests.upgrade.releases import WITH_WHEEL

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(1800)]

LAST = WITH_WHEEL[-1]
#: Names a folder with the sources of the last release, as `git archive` gives them.
SOURCES = "PEERCRON_TEST_LAST_RELEASE"
#: A run of these jobs lasts longer than their interval, so each restart meets one.
FREQUENT = "--every 2s --overlap allow --misfire all"
SHOP = "cd /srv/shop && PATH=/srv/shop/venv/bin:$PATH"
#: How often each long run of the application starts. As the manual says, the node that is replaced ends the runs in
#: processes of their own.
LONG_JOBS = {"in-thread": 1, "with-timeout": 2, "in-own-process": 2}
#: Orders twice a second, and writes down the answer to each order.
CUSTOMER = """
import pathlib, time, urllib.request
with open("/tmp/orders", "a", buffering=1) as orders:
    for order in range(3_000):
        if pathlib.Path("/tmp/closed").exists():
            break
        try:
            answer = urllib.request.urlopen(f"http://127.0.0.1:8000/orders/{order}", b"", 120).status
        except OSError as error:
            answer = type(error).__name__
        print(order, answer, file=orders)
        time.sleep(0.5)
"""


@pytest.fixture(scope="module")
def debs(tmp_path_factory) -> list[Path]:
    """Return the folders with the deb of the last release and with that of this checkout. Each builds its own."""
    if not os.environ.get(SOURCES):
        pytest.skip(f"needs the sources of {LAST.name}: unpack its `git archive`, and name the folder in {SOURCES}")
    require_hosts("micromamba", "strip")
    folders = [tmp_path_factory.mktemp("deb") for _ in range(2)]
    for sources, folder in zip((Path(os.environ[SOURCES]), REPOSITORY), folders, strict=True):
        check(sys.executable, sources / "deploy/packages/build.py", "--format", "deb", folder)
    return folders


def recorded(job: str, what: str, work: str) -> str:
    """Return a shell line that does the work, and writes its start and its end into the ledger."""
    return f"'echo start {job} {what} >> /tmp/ledger; {work}; echo end {job} {what} >> /tmp/ledger'"


def counts(hosts: Iterable[Host], event: str, job: str) -> Counter[str]:
    """Return how often each slot, order or long run of a job has started or ended."""
    lines = [line.split() for host in hosts for line in host.run("cat /tmp/ledger").splitlines()]
    return Counter(words[2] for words in lines if words[:2] == [event, job])


def wait_for_more(host: Host, job: str) -> None:
    """Wait until the host has ended three more runs of the job."""
    ends = f"$(grep -c '^end {job} ' /tmp/ledger)"
    host.wait_for(f"[ {ends} -ge {int(host.run(f'echo {ends}') or 0) + 3} ]")


def final_states(member: Host, prefix: str = "") -> set[str]:
    """Wait until no run is active, and return the states of all runs and slots but those of a pause."""
    runs = f"{prefix} peercron run list --since 1h"
    member.wait_for(f"list=$({runs}) && ! echo $list | grep -Eqw 'queued|running'")
    rows = json.loads(member.run(f"{runs} -o json"))
    return {row["state"] for row in rows if "paused" not in row.get("reason", "")}


def ran_once(hosts: Collection[Host], job: str) -> set[str]:
    """Check that each run of the job has started once and has come to its end. Return their slots, orders or names."""
    starts = counts(hosts, "start", job)
    print(f"{job}: {len(starts)} runs; starts of each: {set(starts.values())}")
    assert starts == counts(hosts, "end", job) == Counter(set(starts))
    return set(starts)


def gaps_s(slots: Iterable[str]) -> set[float]:
    return {
        (later - earlier).total_seconds() for earlier, later in pairwise(sorted(map(datetime.fromisoformat, slots)))
    }


def level_of(member: Host, prefix: str = "") -> int:
    return json.loads(member.run(f"{prefix} peercron status -o json"))["level"]


def test_three_voters_and_a_worker_are_upgraded_from_the_last_deb_under_work(debs, debian, tmp_path) -> None:
    with ExitStack() as stack:
        network = Network(stack, debian.root, tmp_path)
        hosts = {name: network.add_host(name) for name in "abcw"}
        a, _, _, w = hosts.values()
        for host in hosts.values():
            install_deb(host, debs[0])
        set_up_cluster(hosts)
        assert (level_of(a), Path(a.run(BUILDS)).name.partition("-")[0]) == (LAST.level, LAST.version)

        for name, host in hosts.items():
            place = "--workers web" if host is w else f"--node {name}"
            # At its end, the run calls the new cluster with the credential that the old one has given it.
            work = f"until [ -e /tmp/upgraded ]; do sleep 1; done; peercron state set {name} done || exit"
            long = recorded("long", name, work)
            enter(a, f"sudo peercron job add long-{name} {place} --shell {long} && sudo peercron job run long-{name}")
            host.wait_for(f"grep 'start long {name}' /tmp/ledger")
        for job, place in (("tick", ""), ("tock", "--workers web")):
            line = recorded(job, "$PEERCRON_SLOT", "sleep 3")
            enter(a, f"sudo peercron job add {job} {FREQUENT} {place} --shell {line}")
        wait_for_more(w, "tock")

        enter(a, "sudo peercron snapshot save before.snapshot")
        for host in hosts.values():
            install_deb(host, debs[1])
            wait_until_healthy(a if host is w else host, workers=1)
            enter(a, "sudo peercron status")
            wait_for_more(w, "tock")
        assert level_of(a) == LEVEL
        for listing, count in (("member", 3), ("worker", 1)):
            nodes = json.loads(a.run(f"peercron {listing} list -o json"))
            assert [node["version"] for node in nodes] == [__version__] * count
        assert not counts(hosts.values(), "end", "long")

        for host in hosts.values():
            host.run("touch /tmp/upgraded")
        enter(a, "sudo peercron job pause tick tock")
        states = final_states(a)
        for name in hosts:
            enter(a, f"sudo peercron job logs long-{name}")
        assert ran_once(hosts.values(), "long") == set(hosts)
        for job in ("tick", "tock"):
            assert gaps_s(ran_once(hosts.values(), job)) == {2}
        assert states == {"succeeded"}
        for host in hosts.values():
            host.wait_for(f"[ $({BUILDS} | wc -l) = 1 ]")
            assert "Traceback" not in host.run("journalctl")
        enter(a, "sudo peercron doctor")


def test_an_application_is_upgraded_from_the_last_wheel_under_work(tmp_path) -> None:
    system = system_of(None, tmp_path)
    pip = (sys.executable, "-m", "pip", "wheel", "--constraint", REPOSITORY / ".ci/constraints.txt", "--wheel-dir")
    check(*pip, tmp_path / "old", LAST.wheel, "flask", "gunicorn")
    check(*pip, tmp_path / "new", REPOSITORY)
    with service_host(system, tmp_path / "host") as host:
        for name in ("old", "new"):
            shutil.copytree(tmp_path / name, host.path(f"/srv/shop/{name}"))
        shutil.copy(Path(__file__).with_name("upgraded_shop.py"), host.path("/srv/shop/shop.py"))
        host.run("/opt/peercron/bin/python -m venv /srv/shop/venv")
        host.run(f"{SHOP} pip install --no-index --find-links old peercron flask gunicorn")
        server = "venv/bin/gunicorn shop:app --workers 2 --timeout 700 --graceful-timeout 700"
        host.run(f"systemd-run --unit shop --working-directory /srv/shop /srv/shop/{server}")
        for job in LONG_JOBS:
            host.wait_for(f"{SHOP} peercron job run {job}")
            host.wait_for(f"grep 'start long {job} ' /tmp/ledger")
        host.run(
            "cat > /srv/customer.py && systemd-run --unit customer /srv/shop/venv/bin/python /srv/customer.py", CUSTOMER
        )
        wait_for_more(host, "receipt")
        wait_for_more(host, "tick")
        assert level_of(host, SHOP) == LAST.level

        print(host.run(f"{SHOP} pip install --no-index --find-links new --upgrade --pre peercron"))
        wait_for_more(host, "receipt")
        host.run("kill -HUP $(systemctl show -P MainPID shop)")
        for job in ("tick", "receipt"):
            host.wait_for(f"grep '^end {job} .* {__version__}$' /tmp/ledger")
        # The long runs outlast the time after which the cluster would give up their processes.
        for _ in range(12):
            wait_for_more(host, "tick")
        assert level_of(host, SHOP) == LEVEL
        assert [node["version"] for node in json.loads(host.run(f"{SHOP} peercron member list -o json"))] == [
            __version__
        ]
        assert not counts([host], "end", "long")

        host.run(f"touch /tmp/upgraded /tmp/closed && {SHOP} peercron job pause tick")
        host.wait_for("! systemctl is-active customer")
        orders = dict(line.split() for line in host.run("cat /tmp/orders").splitlines())
        host.wait_for(f"[ $(grep -c '^end receipt' /tmp/ledger) -ge {list(orders.values()).count('200')} ]")
        states = final_states(host, SHOP)
        print(log := host.run("journalctl -u shop"), host.run("cut -d ' ' -f 1,2,4 /tmp/ledger | sort | uniq -c"))
        assert set(orders.values()) == {"200"}
        assert counts([host], "start", "long") == LONG_JOBS
        assert counts([host], "end", "long") == dict.fromkeys(LONG_JOBS, 1)
        assert ran_once([host], "receipt") == set(orders)
        assert gaps_s(ran_once([host], "tick")) == {2}
        assert states == {"succeeded"}
        assert "Traceback" not in log

"""Writes the fixture of this release: the data directories of three real nodes, and a summary of their state.

    python -m tests.upgrade.write_fixture

Run it once per release, with the code of that release. Never replace a fixture. If a later version cannot read it,
clusters of that release cannot be upgraded: fix the code, not the fixture.
"""

from __future__ import annotations

import gzip
import io
import json
import os
import signal
import sys
import tarfile
import tempfile
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from peercron import __version__
from peercron.core.feature_level import LEVEL
from peercron.execution.host_processes import send_signal_to_all
from peercron.formats.api.credentials import digest_of
from tests.e2e.processes import PEERCRON, Cluster, Node, entries, running, wait_for
from tests.reserved_ports import free_ports
from tests.upgrade.release_data import Fixture, Reopened, summary_of
from tests.upgrade.with_token import ADMIN_TOKEN, cluster_with_token

#: A release's fixture may be written before the release has its final version number.
RELEASE = __version__.partition(".dev")[0]
#: A schedule that does not fire while the fixture is written, so that all nodes can reach the same index at the end.
SELDOM = "0 2 29 2 *"
JOBS: tuple[dict[str, Any], ...] = (
    {"name": "beat", "every": "200ms", "command": ["true"]},
    {"name": "fails", "every": "300ms", "shell": "echo out; exit 3", "misfire": {"policy": "all", "window": "1m"}},
    {"name": "slow", "every": "400ms", "command": ["sleep", "60"], "timeout": "500ms", "overlap": "queue_one"},
    {"name": "long", "every": "300ms", "command": ["sleep", "600"], "kill_grace": "1s"},
    {"name": "lined", "every": "300ms", "command": ["sleep", "600"], "overlap": "queue_all"},
    {"name": "gone", "every": "250ms", "command": ["true"]},
    {"name": "once", "at": "2099-01-01T00:00:00Z", "http": {"url": "http://127.0.0.1:9/x", "body": "x"}},
    {"name": "by-hand", "command": ["true"], "guarantee": "at_most_once", "nodes": ["n1", "n2"]},
    {
        "name": "yearly",
        "namespace": "ops",
        "schedule": SELDOM,
        "timezone": "Europe/Berlin",
        "dst": {"gap": "skip", "overlap": "both"},
        "command": ["true"],
        "env": {"TOKEN": {"file": "/etc/token"}, "MODE": "x"},
        "on_disconnect": "keep",
        "user": "nobody",
        "cwd": "/",
    },
)  # fmt: skip


def main() -> None:
    os.environ["PYTHONPATH"] = str(Path(__file__).parents[2])  # for the nodes, which run `fixture_jobs`
    with tempfile.TemporaryDirectory() as folder:
        cluster = cluster_with_token(Path(folder))
        for node in cluster.nodes:
            node.command[1:3] = [str(Path(__file__).with_name("node_with_early_snapshots.py"))]
        with running(cluster), workers_of(cluster) as workers:
            fill(cluster, workers)
            ((index, digest),) = set(cluster.digests().values())
            for node in cluster.nodes:
                node.signal(signal.SIGKILL)
            for node in cluster.nodes:
                node.kill()
        archive = packed(cluster.nodes)
        assert os.environ["PYTHONPATH"].encode() not in gzip.decompress(archive), "the fixture has a path of this host"
        fixture = Fixture(RELEASE)
        fixture.folder.mkdir()
        fixture.data.write_bytes(archive)
    with fixture.unpacked() as folders:
        reopened = Reopened(folders)
        reopened.run_until_applied()
        contents = summary_of(reopened.states[0])
    summary = {"release": RELEASE, "level": LEVEL, "index": index, "digest": digest, **contents}
    fixture.summary_file.write_text(json.dumps(summary, indent=1) + "\n")
    sys.stdout.write(fixture.summary_file.read_text())


def fill(cluster: Cluster, workers: dict[str, Node]) -> None:
    """Use most features, wait for snapshots, and continue, so that the log has entries after the snapshot."""
    admin = {"name": "admin", "scopes": ["admin"], "digest": digest_of(ADMIN_TOKEN).hex()}
    cluster.request("POST", "/v1/tokens", admin)
    wait_for(lambda: all(node.status().get("level") == LEVEL for node in cluster.nodes), "the feature level")
    for job in JOBS:
        cluster.request("POST", "/v1/jobs", job)
    wait_for(lambda: outcomes(cluster, "beat", "succeeded") > 3, "runs that succeed")
    wait_for(lambda: outcomes(cluster, "fails", "failed") > 2, "runs that fail")
    wait_for(lambda: outcomes(cluster, "slow", "timed_out") > 1, "runs that take too long")
    wait_for(lambda: outcomes(cluster, "long", "skipped") > 2, "slots that are skipped")
    restore_over_lost_time(cluster)
    cluster.request("POST", "/v1/jobs/by-hand:run")
    cluster.request("DELETE", "/v1/jobs/gone")
    for n in range(12):
        cluster.request("PUT", f"/v1/state/config/k{n}", bytes(range(n, 200)) * 10)
    # Only a file that appears after the first probe starts the job, so `use_level_7` creates it much later.
    cluster.add_job({"name": "inbox", "on": {"file": str(cluster.folder / "orders.csv")}, "shell": "true"})
    use_level_2(cluster)
    use_level_3(cluster)
    add_and_remove_member(cluster)
    leader = cluster.leader()
    leader.stop()
    leader.spawn()
    cluster.wait_ready()
    use_level_4(cluster)
    use_level_5(cluster)
    use_workers(cluster, workers)
    use_level_6(cluster)
    use_level_7(cluster)
    wait_for(lambda: all(list(node.data_dir.rglob("snapshot-*.pcs")) for node in cluster.nodes), "snapshots")

    for job in JOBS:
        if "every" in job and job["name"] != "gone":
            seldom = {key: value for key, value in job.items() if key != "every"} | {"schedule": SELDOM}
            cluster.request("PUT", f"/v1/jobs/{job['name']}", seldom)
    cluster.request("POST", "/v1/jobs/once:pause")
    cancelled = entries(cluster.request("GET", "/v1/jobs/lined/runs?limit=2"))[0]["id"]
    cluster.request("POST", f"/v1/runs/{cancelled}:cancel")
    cluster.request("POST", "/v1/members/n3:drain")
    cluster.request("POST", "/v1/members", {"address": "127.0.0.1:9", "role": "witness", "name": "expected"})
    wait_until_idle(cluster)
    take_snapshots(cluster)
    for n in range(12):
        cluster.request("DELETE", f"/v1/state/config/k{n}")
    cluster.request("POST", "/v1/jobs/draft:rollback", {"number": 1})
    cluster.request("POST", "/v1/jobs/draft:move", {"namespace": "ops", "name": "changed"})
    use_scheduler(cluster)
    change_level_5(cluster)
    change_level_6(cluster)
    change_level_7(cluster)
    for node in cluster.nodes:
        cluster.request("PUT", f"/v1/state/config/{node.name}", node.name.encode())
        for request in REFUSED:
            assert 400 <= node.request(*request)[0] < 500, request


#: Jobs with all modes and most triggers of feature level 2. They start only when `use_level_2` causes it.
LEVEL_2_JOBS: tuple[dict[str, Any], ...] = (
    {
        "name": "standby",
        "schedule": SELDOM,
        "mode": "standby",
        "nodes": ["n1", "n2"],
        "failback": "manual",
        "shell": "true",
    },
    {"name": "turns", "mode": "turns", "shell": "true", "retry": {"max": 2, "base": "100ms"}},
    {"name": "slice", "at": "2099-01-01T00:00:00Z", "mode": "slice", "slice": "5s", "shell": "true"},
    {"name": "contend", "mode": "contend", "losers": "skip", "shell": "true"},
    {"name": "parallel", "mode": "parallel", "count": 2, "sync": True, "quorum": "majority", "shell": "true"},
    {"name": "parcels", "mode": "queue", "queue": "parcels", "overlap": "allow", "shell": "true"},
    {"name": "mailer", "queue": "letters", "shell": "exit 1"},
    {"name": "when", "when": 'state("stock") < 10', "shell": "true"},
    {"name": "after", "after": ["turns"], "require": "all_done", "shell": "true"},
    {"name": "hook", "webhook": True, "shell": "true"},
    {"name": "on", "on": {"event": "restocked"}, "shell": "true", "params": {"who": "nobody"}},
    {
        "name": "pooled",
        "schedule": SELDOM,
        "pool": "db",
        "lock": "reports/db",
        "calendar": {"exclude": ["holidays"]},
        "shell": "true",
    },
    {"name": "class", "class": "acme.jobs:Report", "memory_max": "512MiB", "schedule": SELDOM},
    {"name": "port", "tcp": {"host": "127.0.0.1", "port": 9, "send": "PING", "expect": "PONG"}, "schedule": SELDOM},
)


def use_level_2(cluster: Cluster) -> None:
    """Use most features that came with feature level 2."""
    cluster.request("PUT", "/v1/pools/db", {"size": 3})
    cluster.request("PUT", "/v1/calendars/holidays", {"days": ["12-25", "sat"]})
    cluster.request("PUT", "/v1/state/default/stock", b"12")
    for job in LEVEL_2_JOBS:
        cluster.request("POST", "/v1/jobs", job)
    for name in ("turns", "contend", "parallel", "parcels", "pooled"):
        cluster.request("POST", f"/v1/jobs/{name}:run")
    cluster.request("POST", "/v1/state/default/stock:incr", {"by": -5})
    cluster.request("POST", "/v1/events/restocked", {"params": {"who": "me"}})
    cluster.request("PUT", "/v1/queues/default/kept", {"visibility": "20s", "max_attempts": 1})
    for n in range(4):
        cluster.request(
            "POST", "/v1/queues/default/kept/items", {"payload_base64": "AAH/", "key": f"k{n}", "priority": n % 2}
        )
    out = cluster.request(
        "POST", "/v1/queues/default/kept:receive", {"max": 2, "visibility": "8000h", "owner": "worker"}
    )
    refused = {"token": out["token"], "items": [out["items"][0]["id"]], "reason": "no such address"}
    cluster.request("POST", "/v1/queues/default/kept:nack", refused)
    cluster.request("POST", "/v1/locks/reports/held:acquire", {"owner": "me", "ttl": "8000h"})
    for owner in ("a", "b"):
        semaphore = {"owner": owner, "ttl": "8000h", "kind": "semaphore", "permits": 2}
        cluster.request("POST", "/v1/locks/reports/gate:acquire", semaphore)
    for name in ("turns", "contend", "parallel", "parcels", "pooled", "on", "when", "after"):
        wait_for(lambda name=name: ended(cluster, name), f"the run of {name} to end")


#: Jobs with keys of feature level 3: a flow that fails, a flow that stays live, and a job that is paused for a time.
LEVEL_3_JOBS: tuple[dict[str, Any], ...] = (
    {
        "name": "extract",
        "schedule": SELDOM,
        "shell": 'echo rows=1204 > "$PEERCRON_RESULT"',
        "flow": {"overlap": "queue_all", "within": "4h"},
        "description": "Reads the orders.",
        "tags": ["night"],
        "keep": {"history": "2y", "output": "90d"},
    },
    {"name": "load", "after": ["extract"], "shell": "exit 1", "notify": {"to": ["ops"], "remind": "1d"}},
    {"name": "tidy", "after": ["load"], "require": "any_failed", "shell": "true", "expect": {"end": "2h"}},
    {"name": "begin", "shell": "true"},
    {"name": "waits", "after": ["begin"], "shell": "true", "lock": "reports/held"},
    {"name": "täglich", "schedule": SELDOM, "shell": "true", "memory_max": "256MiB", "background": "keep"},
)


def use_level_3(cluster: Cluster) -> None:
    """Use most features that came with feature level 3."""
    cluster.request("PUT", "/v1/channels/ops", {"kind": "command", "target": "true"})
    cluster.request("PUT", "/v1/alerts/cluster", {"channels": ["ops"]})
    cluster.request("POST", "/v1/alerts:silence", {"pattern": "default/fails", "duration": "7d", "why": "known"})
    for job in LEVEL_3_JOBS:
        cluster.request("POST", "/v1/jobs", job)
    cluster.request("POST", f"/v1/jobs/{quote('täglich')}:pause", {"duration": "8000h", "why": "new disks"})
    cluster.request("POST", "/v1/hooks/hook", {"ref": "main"})
    for name in ("extract", "begin"):
        cluster.request("POST", f"/v1/jobs/{name}:run")
    for name in ("hook", "begin", "tidy"):
        wait_for(lambda name=name: ended(cluster, name), f"the run of {name} to end")


#: Jobs with keys of feature level 4. They start only when `use_level_4` causes it.
LEVEL_4_JOBS: tuple[dict[str, Any], ...] = (
    {
        "name": "twice",
        "schedule": [SELDOM, "30 14 29 2 *"],
        "not_before": "2090-01-01",
        "not_after": "2099-12-31",
        "shell": "true",
        "lost_after": "2m",
        "exit_codes": {"success": [24], "no_retry": [2]},
        "env_file": "/etc/shop/.env",
        "env": {"DSN": {"file": "/run/secrets/dsn", "mask": False}},
        "ping": {"file": "/run/secrets/ping-url"},
        "ping_also": ["start", "fail"],
    },
    {"name": "moved", "schedule": "0 9 1 8 *", "calendar": {"exclude": ["holidays"], "move": "next"}, "shell": "true"},
    {
        "name": "boxed",
        "at": "2099-01-01T00:00:00Z",
        "container": {"image": "report:1.4", "command": ["--all"], "mounts": ["cache:/cache"], "pull": "never"},
    },
    {
        "name": "secret-url",
        "at": "2099-01-01T00:00:00Z",
        "http": {"url": {"env": "HOOK_URL"}, "headers": {"X-Key": {"file": "/run/secrets/key"}}, "proxy": False},
    },
    {"name": "parts", "mode": "parallel", "shards": 5, "shell": "test $PEERCRON_SHARD_INDEX != 3"},
    {"name": "price", "class": "tests.upgrade.fixture_jobs:Price", "queue": "prices", "keep_result": "30d"},
    {"name": "orders", "schedule": SELDOM, "shell": "true"},
    {"name": "rates", "schedule": SELDOM, "shell": "true"},
    {"name": "invoice", "after": ["orders", "rates"], "shell": "true"},
)


def use_level_4(cluster: Cluster) -> None:
    """Use most features that came with feature level 4, except workers and schedulers."""
    for job in LEVEL_4_JOBS:
        cluster.request("POST", "/v1/jobs", job)
    for n in (1, 2, 3):
        cluster.add_job({"name": "draft", "schedule": SELDOM, "shell": f"echo revision {n}"})
    for name in ("draft", "parts", "orders"):  # `invoice` keeps waiting for `rates`
        cluster.request("POST", f"/v1/jobs/{name}:run")
    saturday = {"from": "2020-07-31T00:00:00Z", "to": "2020-08-04T00:00:00Z", "force": True}
    assert len(cluster.request("POST", "/v1/jobs/moved:backfill", saturday)["runs"]) == 1
    call = cluster.request("POST", "/v1/queues/default/prices/items", {"payload": {}})["id"]
    cluster.request("POST", "/v1/queues/default/prices/items", {"payload": {}, "delay": "8000h"})
    for name in ("draft", "parts", "orders", "moved"):
        wait_for(lambda name=name: ended(cluster, name), f"the run of {name} to end")
    result = f"/v1/queues/default/prices/items/{call}/result"
    wait_for(lambda: cluster.request("GET", result)["status"] == "succeeded", "the result of the call")


#: A job file with keys of feature level 5.
LEVEL_5_FILE: dict[str, Any] = {
    "owner": "ops/jobs.git",
    "calendars": [{"name": "closed", "days": ["sun"]}],
    "pools": [{"name": "reporting", "size": 2}],
    "channels": [{"name": "chat", "kind": "command", "target": "true"}],
    "jobs": [
        {
            "name": "restore",
            "script": "#!/bin/sh\necho restored\n",
            "params": {"day": {"default": "mon", "choices": ["mon", "tue"]}, "ticket": {"required": True}},
            "keep": {"attempt_output_max": "2MiB"},
        },
        {
            "name": "zoned",
            "at": "2099-01-01T00:00:00Z",
            "timezone": "Asia/Tokyo",
            "shell": "true",
            "env_file": {"file": "/etc/shop/.env", "mask_only": ["API_KEY"]},
        },
        {"name": "leap", "schedule": SELDOM, "shell": "true", "lock": "reports/held"},
        {"name": "after-leap", "after": ["leap"], "shell": "true"},
    ],
}


def use_level_5(cluster: Cluster) -> None:
    """Use most features that came with feature level 5. Two backfills stay live, because they wait for a lock."""
    cluster.request("POST", "/v1/apply", LEVEL_5_FILE)
    cluster.request("POST", "/v1/jobs/restore:run", {"params": {"ticket": "OPS-42"}})
    wait_for(lambda: ended(cluster, "restore"), "the run of the script to end")
    for year in (2016, 2020):
        period = {"from": f"{year}-02-01T00:00:00Z", "to": f"{year}-03-01T00:00:00Z", "force": True}
        cluster.request("POST", "/v1/jobs/leap:backfill", period)
    for key in ("cancelled", "postponed"):
        cluster.request("POST", "/v1/queues/default/prices/items", {"payload": {}, "delay": "7000h", "key": key})


def change_level_5(cluster: Cluster) -> None:
    """Send the commands that came with feature level 5, so that the log has them after the snapshot."""
    assert cluster.request("POST", "/v1/queues/default/prices:cancel", {"key": "cancelled"})["id"]
    assert cluster.request("POST", "/v1/queues/default/prices:reschedule", {"key": "postponed", "delay": "8000h"})["id"]
    newest = cluster.request("GET", "/v1/backfills?job=leap")["backfills"][0]["id"]
    cluster.request("POST", f"/v1/backfills/{quote(newest, safe='')}:cancel")
    first, *others = LEVEL_5_FILE["jobs"]
    renamed = first | {"name": "recover", "moved_from": "restore"}
    cluster.request("POST", "/v1/apply", LEVEL_5_FILE | {"jobs": [renamed, *others]})


#: A job file with keys of feature level 6. The jobs `pruned` and `returns` are the last ones, and get deleted.
LEVEL_6_FILE: dict[str, Any] = {
    "owner": "shop/jobs.git",
    "pools": [{"name": "api", "size": 10, "rate": "2/24h"}],
    "namespaces": [
        {"name": "shop", "workers": ["web"], "pools": ["api"], "channels": ["chat"], "allow": {"devs": ["jobs"]}}
    ],
    "jobs": [
        {
            "name": "dump",
            "namespace": "shop",
            "workers": ["web"],
            "script": '#!/bin/sh\ntest -n "$DSN"\n',
            "script_name": "dump.sh",
            "env": {"DSN": {"secret": "dsn"}},
        },
        {"name": "fetch", "pool": "api", "overlap": "allow", "shell": "true"},
        {"name": "refund", "pool": "api", "priority": 10, "shell": "true"},
        {"name": "deploy", "params": {"site": "test"}, "lock": "reports/site", "lock_per": "site", "shell": "true"},
        {"name": "list", "params": {"day": "mon"}, "shell": """echo '{"files": ["a", "b", 3]}' > $PEERCRON_RESULT"""},
        {
            "name": "count",
            "after": ["list"],
            "for_each": {"step": "list", "result": "files", "param": "file"},
            "shell": "echo lines=1 > $PEERCRON_RESULT; test $PEERCRON_PARAM_FILE != b",
        },
        {"name": "report", "class": "tests.upgrade.fixture_jobs:report"},
        {"name": "after-report", "after": ["report"], "shell": "true"},
        {"name": "busy", "class": "tests.upgrade.fixture_jobs:Busy", "queue": "busy", "retry": {"max": 3}},
        {"name": "edited", "schedule": SELDOM, "shell": "true", "lock": "reports/held"},
        {"name": "resting", "schedule": SELDOM, "shell": "true", "paused": True},
        {"name": "no-token", "http": {"url": "http://127.0.0.1:9/x", "send_token": False}},
        {"name": "returns", "schedule": SELDOM, "shell": "true"},
        {"name": "pruned", "schedule": SELDOM, "shell": "true"},
    ],
}


def use_level_6(cluster: Cluster) -> None:
    """Use most features that came with feature level 6. Runs keep waiting for a rate, and for the lock of a key."""
    cluster.request("POST", "/v1/apply", LEVEL_6_FILE)
    cluster.request("PUT", "/v1/namespaces/dissolved", {"workers": ["web"]})
    for name in ("dsn", "unused"):
        cluster.request("PUT", f"/v1/secrets/shop/{name}", {"value": "postgres://db/orders"})
    cluster.request("POST", "/v1/tokens", {"name": "shop-ci", "scopes": ["jobs@shop", "data@shop"]})
    for name in ("shop%2Fdump", "list", "report", "returns", "pruned", "fetch", "fetch", "fetch"):
        cluster.request("POST", f"/v1/jobs/{name}:run")
    cluster.request("POST", "/v1/locks/reports/site.paris:acquire", {"owner": "me", "ttl": "8000h"})
    for site in ("oslo", "paris"):
        cluster.request("POST", "/v1/jobs/deploy:run", {"params": {"site": site}})
        wait_for(lambda: ended(cluster, "deploy"), "the run for the free site to end")
    cluster.request("POST", "/v1/queues/default/busy/items", {"payload": {}})
    cluster.request("POST", "/v1/queues/default/renamed/items", {"payload": {}, "delay": "8000h"})
    period = {"from": "2008-01-01T00:00:00Z", "to": "2021-01-01T00:00:00Z", "force": True}
    cluster.request("POST", "/v1/jobs/edited:backfill", period)
    for name in ("shop%2Fdump", "count", "after-report", "busy", "returns", "pruned"):
        wait_for(lambda name=name: ended(cluster, name), f"the run of {name} to end")
    wait_for(lambda: outcomes(cluster, "fetch", "succeeded") == 2, "the runs that the rate allows")
    cluster.request("POST", "/v1/jobs/refund:run")
    cluster.request("POST", "/v1/apply?prune=1", LEVEL_6_FILE | {"jobs": LEVEL_6_FILE["jobs"][:-2]})


def change_level_6(cluster: Cluster) -> None:
    """Send the commands that came with feature level 6, so that the log has them after the snapshot."""
    cluster.request("PUT", "/v1/namespaces/bank", {"workers": ["web"], "allow": {"support": ["read"]}})
    cluster.request("DELETE", "/v1/namespaces/dissolved")
    cluster.request("PUT", "/v1/secrets/bank/key", {"value": "correct-horse"})
    cluster.request("DELETE", "/v1/secrets/shop/unused")
    cluster.request("POST", "/v1/tokens", {"name": "bank-ci", "scopes": ["read@bank"]})
    cluster.request("PUT", "/v1/pools/db", {"rate": "14/s"})
    cluster.request("POST", "/v1/queues/default/renamed:move", {"job": "price"})
    call = ("POST", "/v1/queues/default/prices/items", {"payload": {}, "delay": "8000h"})
    headers = {"Peercron-Call": "1", "Peercron-Call-Headers": b64encode(b'{"trace": "4bf9"}').decode()}
    assert cluster.leader().request(*call, headers=headers)[0] == 201
    jobs = {job["name"]: job for job in LEVEL_6_FILE["jobs"]}
    edited = jobs["edited"] | {"schedule": "0 3 29 2 *"}  # the leader then reviews its backfill
    cluster.request("POST", "/v1/apply?keep=1", {"owner": LEVEL_6_FILE["owner"], "jobs": [edited, jobs["returns"]]})
    wait_until_idle(cluster)


def restore_over_lost_time(cluster: Cluster) -> None:
    """Restore a snapshot after which runs have succeeded."""
    snapshot, before = cluster.request("GET", "/v1/snapshot"), outcomes(cluster, "beat", "succeeded")
    wait_for(lambda: outcomes(cluster, "beat", "succeeded") > before + 2, "runs after the snapshot")
    cluster.request("PUT", "/v1/snapshot?force=true", snapshot)
    cluster.wait_ready()


#: A job file with a range that wraps around, and a flow without a schedule that fails.
LEVEL_7_FILE: dict[str, Any] = {
    "owner": "bank/old.git",
    "jobs": [
        {"name": "night-shift", "schedule": "0 22-2 29 2 *", "shell": "true"},
        {"name": "order", "params": {"id": "0"}, "shell": "true"},
        {"name": "ship", "after": ["order"], "shell": "exit 1"},
    ],
}
#: The import of an application's worker. It declares parameters, and a limit for the parts of a step.
LEVEL_7_IMPORT: dict[str, Any] = {
    "module": "mall",
    "jobs": [
        {"name": "pages", "class": "mall:pages"},
        {
            "name": "render",
            "class": "mall:render",
            "after": ["pages"],
            "for_each": {"step": "pages", "result": "pages", "param": "page"},
        },
    ],
    "parameters": {"mall:pages": ["site"], "mall:render": ["page"]},
}


def use_level_7(cluster: Cluster) -> None:
    """Use most features that came with feature level 7. Two flows stay unrepaired."""
    cluster.request("POST", "/v1/apply", LEVEL_7_FILE)
    for order in ("1", "2"):
        cluster.request("POST", "/v1/jobs/order:run", {"params": {"id": order}})
        wait_for(lambda order=order: outcomes(cluster, "ship", "failed") == int(order), "the flow to fail")
    (cluster.folder / "orders.csv").touch()
    wait_for(lambda: ended(cluster, "inbox"), "the run for the file to end")
    token = {"name": "mall", "scopes": ["worker"], "group": "mall", "namespace": "mall"}
    headers = {"Authorization": f"Bearer {cluster.request('POST', '/v1/tokens', token)['token']}"}
    status, body = cluster.leader().request("POST", "/v1/workers:import", LEVEL_7_IMPORT, headers=headers)
    assert status == 200, body
    cluster.request("PUT", "/v1/namespaces/purged", {"workers": ["former"]})
    cluster.request("PUT", "/v1/state/purged/k", b"v")


def change_level_7(cluster: Cluster) -> None:
    """Send the commands that came with feature level 7, so that the log has them after the snapshot."""
    cluster.request("POST", f"/v1/flows/{quote(cluster.runs('order')[0]['id'], safe='')}:dismiss")
    cluster.request("DELETE", "/v1/namespaces/purged?purge=true")
    taken = {"owner": "bank/new.git", "jobs": LEVEL_7_FILE["jobs"][:1]}
    cluster.request("POST", "/v1/apply?take_over=true", taken)


def use_scheduler(cluster: Cluster) -> None:
    """Act as a scheduler inside an application: declare a stored job, end one of its runs, and leave one live."""
    scheduler = cluster.request("POST", "/v1/schedulers", {"label": "shop:1", "ttl": "8000h"})["scheduler"]
    job = {"job": "default/expire-carts", "scheduler": scheduler, "version": "1"}
    texts = {"function": "shop:expire_carts", "schedule": "interval[0:01:00]", "store": "default", "data": "{}"}
    first_ms = 1_600_000_000_000
    cluster.request("POST", "/v1/application-jobs:declare", job | texts | {"next_ms": first_ms})
    for slot_ms, next_ms in ((first_ms, first_ms + 60_000), (first_ms + 60_000, 4_000_000_000_000)):
        claim = job | {"due_ms": slot_ms, "slot_ms": slot_ms, "next_ms": next_ms}
        run = cluster.request("POST", "/v1/application-jobs:claim", claim)["run"]
        assert run
        if slot_ms == first_ms:
            end = {"run": run, "scheduler": scheduler, "outcome": "succeeded"}
            cluster.request("POST", "/v1/application-jobs:finish", end)


WORKER_JOBS: tuple[dict[str, Any], ...] = (
    {"name": "patient", "lost_after": "30d", "command": ["sleep", "600"]},
    {"name": "afar", "where": 'tag.disk == "ssd"', "shell": "echo on a worker"},
    {
        "name": "rolls",
        "nodes": ["online", "drained"],
        "mode": "parallel",
        "concurrency": {"per_job": 1},
        "max_failures": "5%",
        "timeout": "10m",
        "shell": "exit 1",
    },
)


@contextmanager
def workers_of(cluster: Cluster) -> Iterator[dict[str, Node]]:
    """Yield workers that are not started yet, by their names. A name says in which state the worker ends."""
    addresses = ",".join(f"{node.host}:{node.http_port}" for node in cluster.nodes)
    command = [*PEERCRON, "worker", "--addr", addresses, "--token-file", str(cluster.folder / "web.token")]
    workers = {}
    for name in ("lost", "online", "drained", "removed"):
        folder = cluster.folder / name
        own = ("--name", name, "--data-dir", str(folder), "--tag", "disk=ssd")
        workers[name] = Node(name, 0, 0, folder, cluster.folder / f"{name}.log", [*command, *own])
    try:
        yield workers
    finally:
        for worker in workers.values():
            kill_with_runs(worker)


def kill_with_runs(worker: Node) -> None:
    if worker.alive:
        worker.kill()
    send_signal_to_all(worker.guardians(), signal.SIGTERM)


def use_workers(cluster: Cluster, workers: dict[str, Node]) -> None:
    """Leave workers in each state, a disconnected attempt, and a rolling run that has stopped."""

    def join(*names: str) -> None:
        for name in names:
            workers[name].spawn()
        wait_for(lambda: online() >= set(names), f"the workers {names}", 120)

    def online() -> set[str]:
        return {row["name"] for row in cluster.request("GET", "/v1/workers")["workers"] if row["state"] == "online"}

    def patient() -> dict[str, Any]:
        return next(iter(cluster.runs("patient")[0]["attempts"]), {})

    token = cluster.request("POST", "/v1/tokens", {"name": "web", "scopes": ["worker"], "group": "web"})["token"]
    (cluster.folder / "web.token").write_text(token)
    join("lost")
    for job in WORKER_JOBS:
        cluster.request("POST", "/v1/jobs", job | {"workers": ["web"]})
    cluster.request("POST", "/v1/jobs/patient:run")
    wait_for(lambda: patient().get("lost_after_ms"), "the run on the worker")
    kill_with_runs(workers["lost"])
    join("online", "drained", "removed")
    assert workers["removed"].stop() == 0
    cluster.request("DELETE", "/v1/workers/removed")
    wait_for(lambda: patient().get("disconnected"), "the loss of the worker", 120)
    for name in ("afar", "rolls"):
        cluster.request("POST", f"/v1/jobs/{name}:run")
        wait_for(lambda name=name: ended(cluster, name), f"the run of {name} to end")
    cluster.request("POST", "/v1/workers/drained:drain")


def ended(cluster: Cluster, job: str) -> bool:
    return any(row["outcome"] in ("succeeded", "failed") for row in cluster.ledger(job))


def add_and_remove_member(cluster: Cluster) -> None:
    """Let a fourth member join, and remove it."""
    peer_port, http_port = free_ports(2)
    folder = cluster.folder / "n4"
    command = [
        *(sys.executable, "-m", "peercron", "--join", f"127.0.0.1:{cluster.nodes[0].peer_port}", "--name", "n4"),
        *("--self", f"127.0.0.1:{peer_port}", "--data-dir", str(folder), "--http", f"127.0.0.1:{http_port}"),
        *cluster.flags,
    ]
    new_node = Node("n4", peer_port, http_port, folder, cluster.folder / "n4.log", command)
    cluster.request("POST", "/v1/members", {"address": f"127.0.0.1:{peer_port}", "name": "n4"})
    new_node.spawn()
    try:
        new_node.wait_ready()
        wait_for(lambda: role_of(cluster, "n4") == "voter", "the new member to become a voter")
        cluster.request("DELETE", "/v1/members/n4")
        wait_for(lambda: role_of(cluster, "n4") is None, "the new member to be removed")
    finally:
        new_node.stop()


def role_of(cluster: Cluster, name: str) -> str | None:
    rows = cluster.request("GET", "/v1/members")["members"]
    return next((row["role"] for row in rows if row["name"] == name), None)


#: The last requests to each node. The cluster refuses them, so that the fixture also has stored refusals.
REFUSED: tuple[tuple[Any, ...], ...] = (
    ("DELETE", "/v1/jobs/nowhere"),
    ("POST", "/v1/runs/1%2F0:cancel"),
)


def take_snapshots(cluster: Cluster) -> None:
    """Let all nodes take a snapshot now, so that the few entries that follow stay in their logs."""
    before = set(cluster.folder.rglob("snapshot-*.pcs"))
    cluster.request("PUT", "/v1/state/config/k0", bytes(32_768))
    wait_for(lambda: all(set(node.data_dir.rglob("snapshot-*.pcs")) - before for node in cluster.nodes), "snapshots")


def wait_until_idle(cluster: Cluster) -> None:
    """Wait until the state does not change any more."""

    def index() -> int:
        found: int = cluster.request("GET", "/v1/digest")["index"]
        return found

    indexes = [-1] * 20

    def unchanged() -> bool:
        indexes.append(index())
        return len(set(indexes[-20:])) == 1

    wait_for(unchanged, "the last run to end")


def outcomes(cluster: Cluster, job: str, outcome: str) -> int:
    return sum(row["outcome"] == outcome for row in cluster.ledger(job))


def packed(nodes: list[Node]) -> bytes:
    """Return an archive of the data directories. Its bytes depend only on their content."""
    raw = io.BytesIO()
    with tarfile.open(fileobj=raw, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for node in nodes:
            for path in [node.data_dir / "identity.json", *sorted((node.data_dir / "log").iterdir())]:
                content = path.read_bytes()
                entry = tarfile.TarInfo(f"{node.name}/{path.relative_to(node.data_dir)}")
                entry.size, entry.mode = len(content), 0o600
                archive.addfile(entry, io.BytesIO(content))
    return gzip.compress(raw.getvalue(), mtime=0)


if __name__ == "__main__":
    main()

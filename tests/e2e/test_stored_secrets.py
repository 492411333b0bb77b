"""A stored secret reaches its jobs and nothing else, also after a new secret of the cluster and on new hosts."""

import base64
import hashlib
import json
import re
import zlib
from contextlib import suppress
from pathlib import Path

import pytest

from peercron.client import Connection
from peercron.execution.host_processes import children_of
from tests.e2e.auto_tls_cluster import auto_cluster_in, new_secret
from tests.e2e.processes import wait_for
from tests.e2e.test_secrets import outside as outside

pytestmark = pytest.mark.timeout(400)

VALUE = "Qz3vTk8wLp5xRn2yHd7c"
DIGEST = hashlib.sha256(VALUE.encode()).hexdigest()
TRACES = [form[:16] for form in (VALUE.encode(), VALUE.encode().hex().encode(), base64.b64encode(VALUE.encode()))]
PRINT = 'echo "got $DSN"; printf %s "$DSN" | base64; printf %s "$DSN" | sha256sum'
DSN = {"secret": "dsn"}
PATHS = (
    "secrets",
    "jobs",
    "export",
    "runs",
    "status",
    "doctor",
    "problems",
    "report",
    "history",
)


class Shop:
    """Uses one cluster, and keeps all its answers."""

    def __init__(self, cluster):
        self.cluster, self.answers = cluster, []

    def ask(self, method, path, body=None):
        urls = [f"https://{address}" for address in self.cluster.addresses.split(",")]
        connection = Connection(urls, 60, self.cluster.token.read_text().strip())
        self.answers.append(connection.request(method, f"/v1/{path}", body).body)
        return self.answers[-1].decode()

    def run(self, name):
        """Return the ended run of a job, and its output."""
        run_id = json.loads(self.ask("POST", f"jobs/shop%2F{name}:run", {}))["id"]
        wait_for(lambda: json.loads(self.ask("GET", f"runs/{run_id}"))["finished_at"], f"the run of {name}")
        return json.loads(self.answers[-1]), self.ask("GET", f"runs/{run_id}/log")

    def expect_value(self, when, *names):
        for name in names:
            run, output = self.run(name)
            assert ("got ***" in output, DIGEST in output) == (True, True), (run, output)
        print(f"{when}: the right value, masked, in {', '.join(names)}")

    def key_ids(self):
        return {row["key_id"] for row in json.loads(self.ask("GET", "secrets"))["secrets"]}

    def restart(self, *secret_files):
        for node in self.cluster.nodes:
            self.cluster.restart(node, *secret_files)

    def search(self, when):
        for path in PATHS:
            self.ask("GET", path)
        self.answers += [self.cluster.run("events", *more).encode() for more in ([], ["--kind", "audit"])]
        files, nodes = {}, [node for node in (*self.cluster.nodes, self.cluster.worker) if node.alive]
        commands = [Path(f"/proc/{pid}/cmdline") for node in nodes for pid in family_of(node.process.pid)]
        for path in (*filter(Path.is_file, self.cluster.folder.rglob("*")), *commands):
            with suppress(FileNotFoundError, ProcessLookupError):
                files[path] = unpacked(path.read_bytes())
        assert [
            place for place, data in (*files.items(), *enumerate(self.answers)) if any(map(data.__contains__, TRACES))
        ] == []
        backups = [data for path, data in files.items() if path.suffix == ".snapshot"]
        assert any(b"got $DSN" in data for data in backups), "the search must see what a snapshot has"
        counts = f"{len(files) - len(commands)} files ({len(backups)} backups), {len(commands)} command lines"
        print(f"{when}: no trace in {counts} and {len(self.answers)} answers")


def family_of(pid):
    return [pid, *(each for child in children_of(pid) for each in family_of(child))]


def unpacked(data):
    """Return the data, followed by the content of its parts in the formats of zlib and gzip."""
    found = [data]
    for start in re.finditer(rb"\x78[\x01\x5e\x9c\xda]|\x1f\x8b\x08", data):
        with suppress(zlib.error):
            found.append(zlib.decompressobj(32 + zlib.MAX_WBITS).decompress(data[start.start() :]))
    return b"".join(found)


def use_everywhere(shop, outside):
    shop.ask("PUT", "secrets/shop/dsn", {"value": VALUE})
    shop.ask("PUT", "secrets/shop/dotenv", {"value": f"PORT=1\nDSN={VALUE}\n"})
    gate = shop.cluster.folder / "gate"
    jobs = {
        "member": {"shell": PRINT, "env": {"DSN": DSN}},
        "worker": {"script": f"#!/bin/sh\n{PRINT}; exit 1", "env_file": {"secret": "dotenv"}, "workers": ["web"]},
        "http": {"http": {"url": outside.url, "headers": {"X-Key": DSN}}, "workers": ["web"]},
        "live": {
            "shell": f"touch {gate}; while [ -e {gate} ]; do sleep 0.2; done",
            "env": {"DSN": DSN},
            "workers": ["web"],
        },
    }
    for name, table in jobs.items():
        shop.ask("PUT", f"jobs/shop%2F{name}", table)
    shop.expect_value("at first", "member", "worker")
    _, echoed = shop.run("http")
    assert (outside.keys, "Peercron-Run-Id" in echoed, "Peercron-Token" in echoed) == ([VALUE], True, False)
    shop.cluster.run("snapshot", "save", "saved.snapshot")
    shop.ask("POST", "jobs/shop%2Flive:run", {})
    wait_for(gate.exists, "a live attempt")
    shop.search("during an attempt")
    gate.unlink()


def change_the_secret(shop):
    cluster, before = shop.cluster, shop.key_ids()
    old, new = cluster.secret, new_secret(cluster.folder / "new")
    shop.restart(old, new)
    shop.restart(new, old)
    wait_for(lambda: shop.key_ids().isdisjoint(before), "the new encryption")
    shop.expect_value("with both secrets", "worker")
    cluster.token.write_text(cluster.token.read_text().partition(".pin_")[0] + cluster.run("authority", "--pin"))
    shop.restart(new)
    shop.expect_value("with the new secret alone", "member", "worker")
    shop.search("after the change")


def restore(shop, lost):
    cluster = shop.cluster
    assert "2 stored secrets: shop/dotenv, shop/dsn" in cluster.run(
        "snapshot", "restore", str(lost.folder / "saved.snapshot")
    )
    assert "unreadable_secrets" in shop.ask("GET", "problems")
    attempt = shop.run("member")[0]["attempts"][0]
    assert attempt["reason_code"] == "cannot_start"
    print(f"on new hosts, without the key: {attempt['reason']}")
    before = shop.key_ids()
    shop.restart(cluster.secret, lost.secret)
    wait_for(lambda: shop.key_ids().isdisjoint(before), "the new encryption")
    shop.restart(cluster.secret)
    shop.expect_value("on new hosts, after --second-secret-file", "member")
    assert "unreadable_secrets" not in shop.ask("GET", "problems")
    cluster.run("snapshot", "save", "saved.snapshot")
    shop.search("on new hosts")


def test_a_stored_secret_is_found_nowhere_and_outlives_a_new_secret_and_a_restore(tmp_path_factory, outside):
    with auto_cluster_in(tmp_path_factory.mktemp("old")) as lost:
        lost.add_worker()
        use_everywhere(shop := Shop(lost), outside)
        change_the_secret(shop)
    with auto_cluster_in(tmp_path_factory.mktemp("new")) as cluster:
        restore(Shop(cluster), lost)

"""A host that has missed a deployment undoes nothing when it starts. A rollback still takes effect."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from tests.e2e.applications import ROOT, until
from tests.e2e.processes import Node, cluster_in, wait_for
from tests.e2e.test_jobs_in_applications import Shop
from tests.e2e.worker_processes import fleet_in

OLD = """
@peercron.every("1h")
def report(): ...

JOBS = [report]
"""
NEW = OLD.replace("1h", "2h") + '\n@peercron.every("3h")\ndef invoice(): ...\n'


def schedules(jobs: dict | None) -> dict[str, str]:
    return {job["name"]: job["every"] for job in (jobs or {"jobs": []})["jobs"]}


def install(node: Node, code: str) -> None:
    (folder := node.data_dir.with_name(f"{node.name}-code")).mkdir(exist_ok=True)
    (folder / "shop.py").write_text(f"import peercron\n{code}")
    node.forked, node.command = False, [*node.command, "--import", "shop"] if node.forked else node.command
    node.environ |= {"PYTHONPATH": f"{ROOT}:{folder}", "PYTHONDONTWRITEBYTECODE": "1"}


def test_a_node_with_old_code_undoes_nothing_and_is_a_problem(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        first, second, late = cluster.nodes
        for node in cluster.nodes:
            node.stop()
            install(node, OLD)
            node.spawn()
            node.wait_ready()
        cluster.request("POST", "/v1/modules:reload", {})
        old = schedules(first.get("/v1/jobs"))
        late.stop()
        for node in (first, second):
            install(node, NEW)
            cluster.request("POST", "/v1/modules:reload", {"node": node.name})
        new = schedules(first.get("/v1/jobs"))
        assert (old, new) == ({"report": "1h"}, {"report": "2h", "invoice": "3h"})

        late.spawn()
        wait_for(lambda: "import_outdated" in late.log_text() or schedules(first.get("/v1/jobs")) != new, "its import")
        reloaded = cluster.request("POST", "/v1/modules:reload", {})["nodes"]
        assert schedules(first.get("/v1/jobs")) == new
        assert [each["node"] for each in reloaded if each["modules"][0]["problem"]] == [late.name]
        problems = first.get("/v1/problems")["problems"]
        assert [each["subject"] for each in problems if each["kind"] == "old_code"] == [late.name]

        install(first, OLD)
        cluster.request("POST", "/v1/modules:reload", {"node": first.name})
        assert schedules(first.get("/v1/jobs")) == old, "a rollback"


def test_an_application_with_old_code_undoes_nothing_until_the_new_code_is_gone(tmp_path: Path) -> None:
    with fleet_in(tmp_path) as fleet, ExitStack() as stack:
        (voter,) = fleet.cluster.nodes
        body = {"name": "shop", "scopes": ["worker"], "group": "shop", "namespace": "default"}
        environ = {"PEERCRON_ROLE": "worker", "PEERCRON_ADDR": f"http://{voter.host}:{voter.http_port}"}
        environ["PEERCRON_TOKEN"] = fleet.request("POST", "/v1/tokens", body)["token"]

        def start(name: str, code: str):
            shop = stack.enter_context(Shop(tmp_path / name))
            return shop, shop.deploy(code, **environ)

        def has_jobs(*names: str) -> bool:
            return schedules(fleet.request("GET", "/v1/jobs")).keys() == set(names)

        start("a", OLD)
        until(lambda: has_jobs("report"), "the old jobs")
        _, new = start("b", NEW)
        until(lambda: has_jobs("report", "invoice"), "the new jobs")
        late, _ = start("c", OLD)
        until(lambda: "import_outdated" in late.log or has_jobs("report"), "its import")
        assert schedules(fleet.request("GET", "/v1/jobs")) == {"report": "2h", "invoice": "3h"}
        new.terminate()
        until(lambda: has_jobs("report"), "the rollback")

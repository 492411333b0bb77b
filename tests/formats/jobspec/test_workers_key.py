"""The key `workers`: in files, in job classes, in previews, and where no workers exist."""

from __future__ import annotations

import pytest

import peercron
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from peercron.previews.job_preview import preview
from peercron.testing import LocalCluster
from tests.core.builders import NOW, definition
from tests.core.worker_builders import with_workers


@pytest.mark.parametrize("given", ["web", ["web"]])
def test_the_key_is_read_and_written(given):
    spec = read_job({"name": "a", "shell": "true", "workers": given})
    assert spec.definition.workers == ("web",)
    assert render_job(spec.definition)["workers"] == ["web"]


def test_the_nodes_of_a_test_cluster_stand_in_for_workers():
    ran = []

    @peercron.every("1m", workers=["web"])
    async def rotate(ctx):
        ran.append(ctx.node)

    with LocalCluster(rotate) as cluster:
        cluster.advance("1m")
    assert ran == ["n1"]


@pytest.mark.parametrize(
    ("keys", "begins"),
    [
        ({"workers": ("web",), "nodes": ("p",)}, None),
        ({"workers": ("db",)}, "workers: no worker has joined db, so runs wait; the groups are web;"),
        ({"workers": ("web", "db")}, "workers: no worker has joined db;"),
        ({"workers": ("web",), "nodes": ("a",)}, "nodes: there is no worker a in web"),
        ({"workers": ("web",), "where": "dc == 'x'"}, "where: no worker of web matches"),
    ],
)
def test_a_plan_notes_why_a_job_for_workers_may_not_run(keys, begins):
    found = preview(with_workers("p"), definition(**keys), NOW, "").get("notes", [])
    assert [note[: len(begins or "")] for note in found] == ([begins] if begins else [])

"""After random commands, every kind of view can be read. `Site.ask` checks each response by the OpenAPI document."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from random import Random
from urllib.parse import quote

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.runs.lookups import recent_runs
from peercron.formats.api.credentials import digest_of, fresh_token
from tests.core.random_commands import some_command
from tests.http_api.conftest import NOW_MS, Site

STEPS = 500
#: Some commands delete most of the state. So after STEPS commands, the test goes on until the state has more views than
#: this.
VIEWS_MIN = 40
#: The views of at most this many flows, jobs, locks and queues are read. More would test nothing new.
LOOKED_AT = 12


def views(state: ClusterState) -> Iterator[str]:
    """Yield the paths of the views that the test reads."""
    listed = ("jobs", "runs", "locks", "queues", "members", "clients", "pools", "calendars", "health", "tokens")
    whole = ("status", "export", "export?format=toml", "events?follow=0", "digest", "slices", "doctor", "overview")
    yield from (f"/v1/{what}" for what in (*listed, *whole))
    yield "/metrics"
    flows = [each.flow.id for uid in state.jobs for each in flows_of(state, uid)]
    yield from ("/v1/flows", *(f"/v1/flows/{quote(flow_id, safe='')}" for flow_id in flows[:LOOKED_AT]))
    for job in list(state.jobs.values())[:LOOKED_AT]:
        yield from (
            f"/v1/jobs/{quote(job.key, safe='')}{what}" for what in ("", "/next", "/runs", "/ledger", "/explain")
        )
    for run_id in [*list(state.runs)[:LOOKED_AT], *(run.id for run in islice(recent_runs(state), LOOKED_AT))]:
        yield f"/v1/runs/{quote(run_id, safe='')}"
    for key in [*state.locks][:LOOKED_AT]:
        yield f"/v1/locks/{key}"
    for key in [*state.queues][:LOOKED_AT]:
        yield from (f"/v1/queues/{key}", f"/v1/queues/{key}/items")
        yield from (f"/v1/queues/{key}/items/{id_}" for id_ in list(state.items.get(key, ()))[:2])
    for kind in ("pools", "calendars"):
        yield from (f"/v1/{kind}/{name}" for name in getattr(state, kind))
    for namespace in state.keys:
        yield from (f"/v1/state/{namespace}/?values=1", f"/v1/state/{namespace}/?index={state.changes_floor}&wait=0s")


@pytest.mark.parametrize("seed", range(12))
async def test_every_view_matches_its_schema(site: Site, seed: int) -> None:
    dice, state, now_ms = Random(seed), site.node.state, NOW_MS
    for step in range(2 * STEPS):
        if step >= STEPS and len(list(views(state))) > VIEWS_MIN:
            break
        now_ms += dice.choice((0, 1, 400, 1_000, 5_000))
        command = some_command(dice, state)
        if isinstance(command, PutItem):
            command = replace(command, payload=b"{}")  # the views need JSON, and `some_command` makes random bytes
        apply(state, command, now_ms)
    token = fresh_token()
    apply(state, CreateToken("looker", digest_of(token), (Scope.ADMIN,)), now_ms)
    paths = list(views(state))
    assert len(paths) > VIEWS_MIN
    for path in paths:
        answer = await site.get(path, headers={"Authorization": f"Bearer {token}"})
        assert answer.status == 200, (path, answer.text)

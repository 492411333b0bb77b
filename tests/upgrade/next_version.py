"""A simulated next version of peercron. Run this file as a program to get `python -m peercron` of that version.

The next version has a higher feature level, a new command with a route and a table of its own, and new fields of jobs
and members. This module makes these changes before it imports the modules that use them, as if the source code were
different.

The next version takes snapshots early and keeps little of the log, so that a node that was down for a moment needs a
snapshot.
"""

from __future__ import annotations

import dataclasses
import os
from dataclasses import dataclass, field
from importlib import import_module
from typing import Any

import peercron
from peercron.core.model import jobs as job
from peercron.core.model import members

VERSION = "9.9.9"
SNAPSHOT_EVERY_BYTES = int(os.environ.get("NEXT_SNAPSHOT_BYTES", "16384"))
TAIL_ENTRIES = 5

peercron.__version__ = peercron.version.__version__ = VERSION


@dataclass(frozen=True, slots=True)
class Definition(job.Definition):
    """A job definition with a new field."""

    preference: int = 0


@dataclass(frozen=True, slots=True)
class MemberInfo(members.MemberInfo):
    """Member information with a new field that every node fills."""

    zone: str = ""


job.Definition = Definition  # type: ignore[misc]
members.MemberInfo = MemberInfo  # type: ignore[misc]

from peercron.core import cluster_state as state  # noqa: E402 - after the changes above


@dataclass(slots=True)
class ClusterState(state.ClusterState):
    """A cluster state with a new table."""

    #: Key -> log index of its last Touch.
    touched: dict[str, int] = field(default_factory=dict)


state.ClusterState = ClusterState  # type: ignore[misc]

from peercron.core import (  # noqa: E402
    feature_level,
)
from peercron.core.apply.declaration import applies  # noqa: E402
from peercron.core.command_result import Done, Verdict  # noqa: E402
from peercron.core.commands.declaration import Command, command  # noqa: E402
from peercron.core.commands.jobs import PutJob  # noqa: E402
from peercron.core.model.tokens import Scope  # noqa: E402

THIS = feature_level.LEVEL
NEXT = THIS + 1


@command("touch", since=NEXT)
class Touch(Command):
    """A command that only the next version knows."""

    key: str


@applies(Touch)
def touch(state: ClusterState, command: Touch) -> Verdict:
    state.touched[command.key] = state.index
    return Done(state.index, command.key)


feature_level.LEVEL = NEXT  # type: ignore[misc]
feature_level.RELEASES[NEXT] = VERSION
# These fields cannot use `since`: `feature_level` imports their rows, so NEXT is known only after them.
for row, name in ((ClusterState, "touched"), (Definition, "preference"), (MemberInfo, "zone")):
    row.__dataclass_fields__[name].metadata = {"since": NEXT}

from aiohttp import web  # noqa: E402

from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, NotJson, Reads  # noqa: E402
from peercron.http_api.endpoints import serves_response  # noqa: E402
from peercron.http_api.parsing.request_parameters import fresh_state, node_of  # noqa: E402
from peercron.http_api.responses.response import json_response  # noqa: E402
from peercron.http_api.routes.monitoring import status  # noqa: E402
from peercron.node import node as nodes  # noqa: E402
from peercron.node.injected_dependencies import NodeDependencies  # noqa: E402
from peercron.node.replication import early_snapshots  # noqa: E402


@serves_response(Endpoint[NoQuery, NotJson]("put_touch", "POST", "/v1/touched/{key}", Scope.DATA, Access.CLUSTER))
async def put_touch(request: web.Request, _: NoQuery) -> web.Response:
    done = await node_of(request).propose(Touch(request.match_info["key"]), 5.0)  # type: ignore[arg-type]
    return json_response({"index": done.index})


@serves_response(Endpoint[NoQuery, NotJson]("prefer", "POST", "/v1/preferred/{name}", Scope.RUN, Access.CLUSTER))
async def prefer(request: web.Request, _: NoQuery) -> web.Response:
    """Set the `preference` of a job: the field that only the next version knows."""
    node = node_of(request)
    found = node.state.jobs[node.state.job_uids[f"default/{request.match_info['name']}"]].definition
    await node.propose(PutJob(dataclasses.replace(found, preference=7)), 5.0)
    return json_response({})


def describe(*known: Any) -> MemberInfo:
    """Return this node's information with the new field."""
    return dataclasses.replace(_describe(*known), zone="north")  # type: ignore[return-value]


@serves_response(
    Endpoint[NoQuery, NotJson]("touched", "GET", "/v1/touched", Scope.READ, Access.CLUSTER, reads=Reads.ONCE)
)
async def touched(request: web.Request, _: NoQuery) -> web.Response:
    found: Any = await fresh_state(request)
    preferences = {job.key: job.definition.preference for job in found.jobs.values()}
    zones = {row.info.name: row.info.zone for row in found.members.values()}
    return json_response({"touched": found.touched, "preferences": preferences, "zones": zones})


vars(status).update(put_touch=put_touch, prefer=prefer, touched=touched)  # the route table finds them there
NodeDependencies.journal_bytes_max = SNAPSHOT_EVERY_BYTES
NodeDependencies.tail_entries = TAIL_ENTRIES
if os.environ.get("NEXT_WITHOUT_EARLY_SNAPSHOTS"):
    early_snapshots.SPARE_BYTES = 1 << 62

_describe = nodes.member_info
nodes.member_info = describe

if __name__ == "__main__":
    import_module("peercron.cli").main()

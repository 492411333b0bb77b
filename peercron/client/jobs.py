"""Jobs and runs: define jobs, run them, wait for their runs, and cancel or retry them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Mapping
from typing import Final, TypeVar

from peercron.client.connection import AsyncConnection
from peercron.client.json_types import FlowView, JobView, RunView
from peercron.client.request_encoding import format_duration, resource_path, seconds
from peercron.errors import Refused
from peercron.text.json_conversion import definition_json, to_param
from peercron.units import Duration

T = TypeVar("T")
#: How long one request waits for a run to change.
POLL_S: Final = 20.0
#: How many jobs `Jobs.list` requests at once.
PAGE: Final = 1_000

#: These aliases are defined outside the class `Jobs`, because its method `list` shadows the built-in `list`.
JobViews = list[JobView]
RunViews = list[RunView]
FlowViews = list[FlowView]


class Jobs:
    """The jobs of the cluster. Write names as namespace/name; the namespace "default" can be left out.

    Definitions have the keys of jobs.toml. Runs look like those of `GET /v1/runs`.

    >>> await client.jobs.put("hello", every="30s", shell="echo hello")     # doctest: +SKIP
    >>> run = await client.jobs.run("hello", wait="1m")                     # doctest: +SKIP
    >>> run["state"]                                                        # doctest: +SKIP
    'succeeded'

    Every method may raise Refused (not_found, conflict) and ConfigError (with all problems of a definition). If no node
    could answer, it raises NoLeader, Busy, Unreachable or OutcomeUnknown.
    """

    def __init__(self, connection: AsyncConnection) -> None:
        self._connection = connection

    async def list(self, *, namespace: str | None = None, owner: str | None = None) -> JobViews:
        """Return the jobs in order of creation: all, or those of a namespace or owner."""
        filters = {"namespace": namespace, "owner": owner}
        params = {key: value for key, value in filters.items() if value is not None}
        found: JobViews = []
        place: dict[str, str] = {}
        while True:
            answer = await self._connection.request("GET", "/v1/jobs", params=params | {"limit": str(PAGE)} | place)
            page = answer.json
            found += page["jobs"]
            if "next" in page:
                place = {"after": page["next"]}
            elif "after" not in place and len(page["jobs"]) == PAGE and len(found) < page["total"]:
                place = {"offset": str(len(found))}  # release 0.2.0 returns no `next`
            else:
                return found

    async def get(self, name: str) -> JobView:
        """Return one job: its definition, its next slot and its last outcome."""
        return await self._request(JobView, "GET", _job_path(name))

    async def put(self, name: str, definition: Mapping[str, object] | None = None, /, **more: object) -> JobView:
        """Create or replace a job. Takes the keys of jobs.toml, as a mapping or as arguments.

        If the job already has this definition, nothing changes, and the job keeps its revision.
        """
        return await self._request(JobView, "PUT", _job_path(name), definition_json({**(definition or {}), **more}))

    async def delete(self, name: str) -> bool:
        """Delete a job and cancel its runs. Returns False if there is no such job."""
        return await is_found(self._connection.request("DELETE", _job_path(name)))

    async def pause(self, name: str, *, duration: Duration | None = None, why: str = "") -> JobView:
        """Skip all slots of the job until it is resumed, or until `duration` is over. Active runs continue.

        `why`: a note that `peercron job show` prints.
        """
        body = {"duration": None if duration is None else format_duration(duration), "why": why}
        given = {key: value for key, value in body.items() if value}
        return await self._request(JobView, "POST", _job_path(name, ":pause"), given)

    async def resume(self, name: str) -> JobView:
        """Resume a paused job."""
        return await self._request(JobView, "POST", _job_path(name, ":resume"), {})

    async def run(
        self, name: str, params: Mapping[str, object] | None = None, *, wait: Duration | None = None
    ) -> RunView:
        """Run the job now, in addition to its schedule, and return the run.

        With `wait`, return when the run has ended, or when this time has passed.
        """
        body = {"params": {key: to_param(value) for key, value in params.items()}} if params else {}
        run = await self._request(RunView, "POST", _job_path(name, ":run"), body)
        return run if wait is None else await self.wait(run["id"], wait)

    async def runs(self, name: str, *, limit: int = 100) -> RunViews:
        """Return the active runs and the recent ones that are still kept, newest first."""
        answer = await self._connection.request("GET", f"{_job_path(name)}/runs", params={"limit": str(limit)})
        found: RunViews = answer.json["runs"]
        return found

    async def find_run(self, run_id: str) -> RunView:
        """Return one run."""
        return await self._request(RunView, "GET", _run_path(run_id))

    async def cancel(self, run_id: str) -> RunView:
        """Cancel a run. A running process gets SIGTERM, and SIGKILL after its grace period."""
        return await self._request(RunView, "POST", _run_path(run_id, ":cancel"), {})

    async def retry(self, run_id: str, *, alone: bool = False) -> RunView:
        """Run the slot of a finished run again. Returns the new run.

        In a flow, all downstream steps run again too, unless `alone` is set.
        """
        return await self._request(RunView, "POST", _run_path(run_id, ":retry"), {"alone": True} if alone else {})

    async def flows(self, name: str, *, limit: int = 100) -> FlowViews:
        """Return the flows in which the job takes part, newest first. They look like those of `GET /v1/flows`."""
        params = {"job": name, "limit": str(limit)}
        found: FlowViews = (await self._connection.request("GET", "/v1/flows", params=params)).json["flows"]
        return found

    async def find_flow(self, flow_id: str) -> FlowView:
        """Return one flow with its steps."""
        return await self._request(FlowView, "GET", resource_path("flows", flow_id))

    async def retry_flow(self, flow_id: str, *, start: str = "") -> FlowView:
        """Run the unsuccessful steps of a flow and all their downstream steps again. Returns the flow.

        `start`: run this step and all its downstream steps instead, whatever their outcome was.
        """
        return await self._request(
            FlowView, "POST", resource_path("flows", flow_id, ":retry"), {"from": start} if start else {}
        )

    async def cancel_flow(self, flow_id: str) -> FlowView:
        """Cancel the active runs of a flow. Its remaining steps do not start."""
        return await self._request(FlowView, "POST", resource_path("flows", flow_id, ":cancel"), {})

    async def wait(self, run_id: str, wait: Duration) -> RunView:
        """Wait until the run has ended, but no longer than `wait`. Returns the run in its current state."""
        loop = asyncio.get_running_loop()
        until_s, index = loop.time() + seconds(wait), -1
        while True:
            left_s = max(0.0, min(POLL_S, until_s - loop.time()))
            params = {"wait": f"{round(left_s * 1_000)}ms"} | ({"index": str(index)} if index >= 0 else {})
            answer = await self._connection.request("GET", _run_path(run_id), params=params, answer_s=left_s)
            run: RunView = answer.json
            if run["finished_at"] is not None or loop.time() >= until_s:
                return run
            index = int(answer.headers["peercron-index"])

    async def _request(self, kind: type[T], method: str, path: str, body: object = None) -> T:
        """Send a request and return its answer. `kind`: type of the answer, for type checkers only."""
        answer: T = (await self._connection.request(method, path, body)).json
        return answer


async def is_found(request: Awaitable[object]) -> bool:
    """Await a request. Returns True if it succeeds, and False if it is refused with the code "not_found"."""
    try:
        await request
    except Refused as error:
        if error.code == "not_found":
            return False
        raise
    return True


def _job_path(name: str, action: str = "") -> str:
    return resource_path("jobs", name, action)


def _run_path(run_id: str, action: str = "") -> str:
    return resource_path("runs", run_id, action)

"""Jobs and runs: define jobs, run them, wait for their runs, and cancel or retry them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Mapping
from contextlib import aclosing
from datetime import datetime
from functools import partial
from typing import Final, cast

import aiohttp

from peercron.client import outputs
from peercron.client.connection import AsyncConnection
from peercron.client.endpoints import arguments_of, call, path_of
from peercron.client.errors import STREAM_SILENCE_S
from peercron.client.json_types import Backfilled, BackfillView, FlowView, JobView, RunView
from peercron.client.own_run import attempt_variables, meant_run_id
from peercron.client.request_encoding import format_duration, seconds
from peercron.errors import Refused, Unreachable
from peercron.formats.api import backfills as backfills_api
from peercron.formats.api import flows as flows_api
from peercron.formats.api import jobs as jobs_api
from peercron.formats.api import runs as runs_api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.routes import checked_name
from peercron.system.serialization.json_conversion import definition_json, to_json, to_param
from peercron.units import Duration

#: How long one request waits for a run to change.
POLL_S: Final = 20.0
#: How many jobs `Jobs.list` requests at once.
PAGE: Final = 1_000

#: These aliases are defined outside the class `Jobs`, because its method `list` shadows the built-in `list`.
JobViews = list[JobView]
RunViews = list[RunView]
FlowViews = list[FlowView]
BackfillViews = list[BackfillView]


class Jobs:
    """The jobs of the cluster. Write names as namespace/name; the caller's own namespace can be left out.

    Definitions have the keys of jobs.toml. Runs look like those of `GET /v1/runs`.

    >>> await client.jobs.put("hello", every="30s", shell="echo hello")     # doctest: +SKIP
    >>> run = await client.jobs.run("hello", wait="1m")                     # doctest: +SKIP
    >>> run["state"]                                                        # doctest: +SKIP
    'succeeded'

    Every method may raise Refused (not_found, conflict) and ConfigError (with all problems of a definition). If no node
    could answer, it raises NoLeader, Busy, Unreachable or OutcomeUnknown.
    """

    def __init__(self, connection: AsyncConnection, *, is_of_attempt: bool = False) -> None:
        self._connection = connection
        #: The client of an attempt keeps its variables, because a thread that the job starts has another context.
        self._variables = attempt_variables() if is_of_attempt else None

    def _run(self, run_id: str) -> dict[str, str]:
        return {"id": checked_name("run", meant_run_id(run_id, self._variables or attempt_variables()))}

    async def list(self, *, namespace: str | None = None, owner: str | None = None) -> JobViews:
        """Return the jobs in order of creation: all, or those of a namespace or owner."""
        query = jobs_api.JobsQuery(namespace=namespace, owner=owner, limit=PAGE)
        found: JobViews = []
        while True:
            page = await call(self._connection, jobs_api.LIST, query, params=_with_limit(query))
            found += page["jobs"]
            if "next" not in page:
                return found
            query.after = page["next"]

    async def get(self, name: str) -> JobView:
        """Return one job: its definition, its next slot and its last outcome."""
        return await call(self._connection, jobs_api.GET, NoQuery(), _job(name))

    async def put(
        self, name: str, definition: Mapping[str, object] | None = None, /, *, take_over: bool = False, **more: object
    ) -> JobView:
        """Create or replace a job. Takes the keys of jobs.toml, as a mapping or as arguments.

        If the job already has this definition, nothing changes, and the job keeps its revision.
        `take_over`: give the job the `owner` of the definition, or none, even if it has another.
        """
        return await call(
            self._connection,
            jobs_api.PUT,
            jobs_api.PutJobQuery(take_over),
            _job(name),
            body=definition_json({**(definition or {}), **more}),
        )

    async def delete(self, name: str) -> bool:
        """Delete a job and cancel its runs. Returns False if there is no such job."""
        return await is_found(call(self._connection, jobs_api.DELETE, NoQuery(), _job(name)))

    async def pause(
        self, name: str, *, duration: Duration | None = None, why: str = "", until: datetime | None = None
    ) -> JobView:
        """Skip all slots of the job until it is resumed, for a `duration`, or `until` a time. Active runs continue.

        `why`: a note that `peercron job show` prints.
        """
        body = jobs_api.PauseBody(None if duration is None else format_duration(duration), why or None, to_json(until))
        return await call(self._connection, jobs_api.PAUSE, body, _job(name))

    async def resume(self, name: str) -> JobView:
        """Resume a paused job."""
        return await call(self._connection, jobs_api.RESUME, NoFields(), _job(name))

    async def run(
        self, name: str, params: Mapping[str, object] | None = None, *, wait: Duration | None = None
    ) -> RunView:
        """Run the job now, in addition to its schedule, and return the run.

        With `wait`, return when the run has ended, or when this time has passed.
        """
        body = jobs_api.RunBody({key: to_param(value) for key, value in (params or {}).items()})
        run = cast("RunView", await call(self._connection, jobs_api.RUN, body, _job(name)))
        return run if wait is None else await self.wait(run["id"], wait)

    async def runs(self, name: str, *, limit: int = 100) -> RunViews:
        """Return the active runs and the recent ones that are still kept, newest first."""
        query = jobs_api.RunsOfJobQuery(limit)
        return (await call(self._connection, jobs_api.LIST_RUNS, query, _job(name), params=_with_limit(query)))["runs"]

    async def find_run(self, run_id: str) -> RunView:
        """Return one run."""
        return await call(self._connection, runs_api.GET, NoQuery(), self._run(run_id))

    async def cancel(self, run_id: str) -> RunView:
        """Cancel a run. A running process gets SIGTERM, and SIGKILL after its grace period."""
        return await call(self._connection, runs_api.CANCEL, NoFields(), self._run(run_id))

    async def retry(self, run_id: str, *, alone: bool = False, failed: bool = False) -> RunView:
        """Run the slot of a finished run again. Returns the new run.

        In a flow, the downstream steps follow, unless `alone` is set. With `failed`, only the shards of a
        parallel run that did not succeed run again.
        """
        body = runs_api.RunRetryBody(bool(alone), bool(failed))
        return await call(self._connection, runs_api.RETRY, body, self._run(run_id))

    async def flows(self, name: str, *, limit: int = 100) -> FlowViews:
        """Return the flows in which the job takes part, newest first. They look like those of `GET /v1/flows`."""
        query = flows_api.FlowsQuery(job=name, limit=limit)
        return (await call(self._connection, flows_api.LIST, query, params=_with_limit(query)))["flows"]

    async def find_flow(self, flow_id: str) -> FlowView:
        """Return one flow with its steps."""
        return await call(self._connection, flows_api.GET, NoQuery(), _flow(flow_id))

    async def retry_flow(self, flow_id: str, *, start: str = "") -> FlowView:
        """Run the unsuccessful steps of a flow and all their downstream steps again. Returns the flow.

        `start`: run this step and all its downstream steps instead. If it has succeeded, they all run again.
        """
        return cast(
            "FlowView",
            await call(self._connection, flows_api.RETRY, flows_api.FlowRetryBody(start or ""), _flow(flow_id)),
        )

    async def cancel_flow(self, flow_id: str) -> FlowView:
        """Cancel the active runs of a flow. Its remaining steps do not start."""
        return cast("FlowView", await call(self._connection, flows_api.CANCEL, NoFields(), _flow(flow_id)))

    async def dismiss_flow(self, flow_id: str) -> flows_api.ChangedFlow:
        """Give up the undone steps of an ended flow. Returns the flow, or only its id if it is no longer kept."""
        return await call(self._connection, flows_api.DISMISS, NoFields(), _flow(flow_id))

    async def backfill(
        self, name: str, start: datetime, end: datetime, *, force: bool = False, at_once: int = 1, dry_run: bool = False
    ) -> Backfilled:
        """Run the job's slots from `start` through `end` that have not succeeded. Returns them, and the backfill's id.

        The options are those of `peercron job backfill`.
        """
        first, last = cast("str", to_json(start)), cast("str", to_json(end))
        body = jobs_api.BackfillBody(from_=first, to=last, force=bool(force), at_once=at_once, dry_run=bool(dry_run))
        return await call(self._connection, jobs_api.BACKFILL, body, _job(name))

    async def backfills(self, name: str | None = None, *, limit: int = 100) -> BackfillViews:
        """Return the live backfills, and then those that have ended: all, or those of one job."""
        query = backfills_api.BackfillsQuery(job=name, limit=limit)
        return (await call(self._connection, backfills_api.LIST, query))["backfills"]

    async def find_backfill(self, backfill_id: str, *, wait: Duration | None = None) -> BackfillView:
        """Return one backfill. With `wait`, return when it has ended, or when this time has passed."""
        if wait is None:
            return await call(self._connection, backfills_api.GET, NoQuery(), _backfill(backfill_id))
        return cast("BackfillView", await self._wait_for_end(path_of(backfills_api.GET, _backfill(backfill_id)), wait))

    async def cancel_backfill(self, backfill_id: str) -> BackfillView:
        """Cancel the slots of a backfill that wait or run."""
        return await call(self._connection, backfills_api.CANCEL, NoFields(), _backfill(backfill_id))

    async def wait(self, run_id: str, wait: Duration) -> RunView:
        """Wait until the run has ended, but no longer than `wait`. Returns the run in its current state."""
        return cast("RunView", await self._wait_for_end(path_of(runs_api.GET, self._run(run_id)), wait))

    async def output(self, run_id: str, *, follow: bool = False, attempt: int = 0) -> AsyncGenerator[bytes, None]:
        """Yield the output of an attempt (0: the newest), with a line for each gap. `follow`: until the attempt ends.

        If a node fails, the output goes on at the same byte with the next one. Raises Unreachable if no node answers
        for five minutes, and after the last bytes if no source has sent a part of the output.
        """
        run, loop = await self.find_run(run_id), asyncio.get_running_loop()
        while follow and not run["attempts"] and run["finished_at"] is None:
            run = await self.wait(run_id, outputs.PAUSE_S)
        reader = outputs.OutputReader(attempt or (run["attempts"][-1]["n"] if run["attempts"] else 0), follow=follow)
        patience, path = outputs.Patience(outputs.GIVE_UP_S), path_of(runs_api.READ_LOG, self._run(run_id))
        while True:
            try:
                items = self._connection.stream(
                    path, reader.query(), outputs.HEADERS, partial(_texts, reader, patience)
                )
                async with aclosing(items):
                    while (text := await anext(items)) is not None:
                        yield text
                break
            except outputs.PASSING as error:
                patience.failed(error, loop.time())
                await asyncio.sleep(outputs.PAUSE_S)
        if reader.is_incomplete:
            raise Unreachable(f"the output of run {run_id} is incomplete: a line in it says what is missing, and why")

    async def _wait_for_end(self, path: str, wait: Duration) -> object:
        loop = asyncio.get_running_loop()
        until_s, index = loop.time() + seconds(wait), -1
        while True:
            left_s = max(0.0, min(POLL_S, until_s - loop.time()))
            params = {"wait": f"{round(left_s * 1_000)}ms"} | ({"index": str(index)} if index >= 0 else {})
            answer = await self._connection.request("GET", path, params=params, answer_s=left_s)
            if answer.json["finished_at"] is not None or loop.time() >= until_s:
                return answer.json
            index = int(answer.headers["peercron-index"])


async def _texts(
    reader: outputs.OutputReader, patience: outputs.Patience, response: aiohttp.ClientResponse
) -> AsyncIterator[bytes | None]:
    """Yield the text of one response, and then None if it is complete."""
    loop = asyncio.get_running_loop()
    opened_s = loop.time()
    try:
        async for chunk in response.content.iter_any():
            for part in reader.feed(chunk):
                yield outputs.text_of(part)
            patience.succeeded()
    finally:
        if loop.time() - opened_s >= STREAM_SILENCE_S:  # the node waits for a live attempt
            patience.succeeded()
    reader.finish()
    yield None


async def is_found(request: Awaitable[object]) -> bool:
    """Await a request. Returns True if it succeeds, and False if it is refused with the code "not_found"."""
    try:
        await request
    except Refused as error:
        if error.code == "not_found":
            return False
        raise
    return True


def _with_limit(query: jobs_api.JobsQuery | jobs_api.RunsOfJobQuery | flows_api.FlowsQuery) -> dict[str, str]:
    """Return the parameters of a query, always with its limit: a node of another release may have another default."""
    return {**arguments_of(query).get("params", {}), "limit": str(query.limit)}


def _job(name: str) -> dict[str, str]:
    return {"name": checked_name("job", name)}


def _backfill(backfill_id: str) -> dict[str, str]:
    return {"id": checked_name("backfill", backfill_id)}


def _flow(flow_id: str) -> dict[str, str]:
    return {"id": checked_name("flow", flow_id)}

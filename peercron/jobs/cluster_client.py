"""How a run of a job class reaches its cluster: over HTTP, through its own node, or on a worker through any voter."""

from __future__ import annotations

import asyncio
import base64
import json
import math
import os
import threading
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from peercron.client.own_run import within_attempt
from peercron.clock import SystemClock
from peercron.core.names import JSON_PARAMS, UNCHECKED_PARAMS
from peercron.core.param_digests import HAS_LATER_STEPS
from peercron.errors import LeaseLost, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.formats.api import routes
from peercron.jobs.context import Facts, RunContext, payload_value
from peercron.jobs.signature_defaults import TakesDefaults

if TYPE_CHECKING:
    from peercron.client import Client, SyncClient

#: Timeout of one request.
REQUEST_S: Final = 6.0
#: How long a checkpoint is retried while the cluster has no leader, if the attempt does not wait for its cluster.
RETRY_S: Final = 30.0
#: The first and the longest pause between two tries.
PAUSE_S_MIN: Final = 0.05
PAUSE_S_MAX: Final = 1.0


class ClusterClient(TakesDefaults):
    """Stores the checkpoints of one attempt, and creates the clients for its job class. See `jobs.context.Reach`.

    `environ` holds the attempt's PEERCRON_* variables. `ca` is the path of a CA file, or empty.

    With `waits_for_cluster`, all calls are repeated while the node restarts or there is no leader. They need no time
    limit, because the guardian ends the attempt if the cluster stays away for longer than its `lost_after`.
    """

    def __init__(self, environ: Mapping[str, str], ca: str, *, waits_for_cluster: bool = False) -> None:
        self.variables = environ
        self._retry_s = math.inf if waits_for_cluster else RETRY_S
        self._addresses, self._credential, self._ca = _addresses(environ), environ["PEERCRON_TOKEN"], ca or None
        self._run = {"id": environ["PEERCRON_RUN_ID"]}
        self._token = int(environ["PEERCRON_FENCING_TOKEN"])
        self._client: Client | None = None
        self._plain_client: SyncClient | None = None
        self._creating = threading.Lock()
        self._client_arguments: dict[str, Any] = {
            "addresses": ",".join(self._addresses),
            "token": self._credential,
            "label": f"{environ['PEERCRON_NODE']}/{os.getpid()}",
            "ca_file": self._ca,
            "attempt": (environ["PEERCRON_RUN_ID"], self._token),
            "waits_for_cluster": waits_for_cluster,
        }

    async def checkpoint(self, data: str) -> None:
        """Store a checkpoint. Retries while the node does not answer or has no leader; may then raise NoLeader.

        Retrying is safe, because storing the same value twice does no harm.
        """
        body = f'{{"token":{self._token},"data":{data}}}'.encode()
        await self._post_with_retries(routes.SAVE_CHECKPOINT.at(self._run).path, body, self._retry_s)

    async def report_defaults(
        self, params: Mapping[str, str], other_names: tuple[str, ...], positional: tuple[str, ...] | None = None
    ) -> None:
        """Store the defaults of the attempt's function. Only a job with later steps waits for a leader."""
        fields = {"token": self._token, "params": params, "other_names": other_names}
        body = json.dumps(fields if positional is None else fields | {"positional": positional}).encode()
        retry_s = RETRY_S if HAS_LATER_STEPS in self.variables else 0
        await self._post_with_retries(routes.REPORT_DEFAULTS.at(self._run).path, body, retry_s)

    async def _post_with_retries(self, path: str, body: bytes, retry_s: float) -> None:
        clock, pause_s = SystemClock(), PAUSE_S_MIN
        until_s = clock.monotonic() + retry_s
        while True:
            try:
                await asyncio.to_thread(self._post, path, body)
            except NoLeader:
                if clock.monotonic() > until_s:
                    raise
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, PAUSE_S_MAX)
            else:
                return

    # Import the clients only when they are used, because they are slow to import and most runs need none of them.

    @property
    def client(self) -> Client:
        if self._client is None:
            from peercron.client import Client

            with within_attempt(self.variables):
                self._client = Client(**self._client_arguments)
        return self._client

    @property
    def plain_client(self) -> SyncClient:
        with self._creating:  # the threads of a run take turns at a lock only if they have the same client
            if self._plain_client is None:
                from peercron.client import SyncClient

                with within_attempt(self.variables):
                    self._plain_client = SyncClient(**self._client_arguments)
            return self._plain_client

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()
        if self._plain_client is not None:
            await asyncio.to_thread(self._plain_client.close)

    def _post(self, path: str, body: bytes) -> None:
        from peercron.client import Connection
        from peercron.client.request_encoding import Request

        connection = Connection(self._addresses, REQUEST_S, self._credential, self._ca, to_error=_exception)
        try:
            connection.request_once(Request("POST", path, body, headers={"Content-Type": "application/json"}))
        except (Unreachable, OutcomeUnknown) as error:
            self._addresses = [*self._addresses[1:], self._addresses[0]]  # the next try begins with another node
            raise NoLeader(f"the node does not answer: {error}") from None


def _addresses(environ: Mapping[str, str]) -> list[str]:
    """Return the attempt's own node, and after it the other voters if the attempt runs on a worker.

    A PEERCRON_ADDR without the own node is not from this cluster, and must not get the attempt's credential.
    """
    own, listed = environ["PEERCRON_URL"], environ.get("PEERCRON_ADDR", "").split(",")
    return [own, *(address for address in listed if address != own and own in listed)]


def _exception(status: int, body: bytes, _where: str, _method: str) -> PeercronError:
    """Convert an error response to the exception that `checkpoint` raises."""
    try:
        problem = json.loads(body)
        code, detail = str(problem["code"]), str(problem["detail"])
    except (ValueError, KeyError, TypeError):
        code, detail = "http", f"HTTP {status}"
    if code == "stale_token":
        return LeaseLost(f"the cluster no longer counts this attempt as running, so it must stop: {detail}")
    return NoLeader(detail) if status >= 500 or status == 429 else Refused(code, detail)


def context_from(environ: Mapping[str, str], work: Mapping[str, Any], reach: ClusterClient) -> RunContext:
    """Return the `ctx` of an attempt, from its environment variables and the work that the node sent.

    Raises ValueError if the attempt lacks input. Only a node of release 0.7.0 starts such an attempt.
    """
    if "PEERCRON_RESULTS_DROPPED" in environ:
        raise ValueError(f"the result of an earlier step is missing: {environ['PEERCRON_RESULTS_DROPPED']}")
    if "PEERCRON_ITEM_ID" in environ and not {"PEERCRON_ITEM", "PEERCRON_ITEM_BASE64"} & environ.keys():
        raise ValueError("the item is too long for a variable; keep long data elsewhere, and put its name")
    deadline_ms = work["deadline_ms"]
    facts = Facts(
        job=environ["PEERCRON_JOB"],
        run_id=environ.get("PEERCRON_FIRST_RUN_ID", environ["PEERCRON_RUN_ID"]),
        slot=datetime.fromisoformat(environ["PEERCRON_SLOT"]),
        slot_local=datetime.fromisoformat(environ.get("PEERCRON_SLOT_LOCAL", environ["PEERCRON_SLOT"])),
        attempt=int(environ["PEERCRON_ATTEMPT"]),
        token=int(environ["PEERCRON_FENCING_TOKEN"]),
        node=environ["PEERCRON_NODE"],
        params=dict(work["params"]),
        inherited_params=tuple(environ.get("PEERCRON_INHERITED_PARAMS", "").split()),
        typed_params=json.loads(environ.get("PEERCRON_TYPED_PARAMS", "{}")),
        taken_params=tuple(environ.get("PEERCRON_TAKEN_PARAMS", "").split()),
        imported_params=tuple(environ.get("PEERCRON_IMPORTED_PARAMS", "").split()),
        unchecked_params=tuple(environ.get(UNCHECKED_PARAMS, "").split()),
        shard_index=int(environ.get("PEERCRON_SHARD_INDEX", "0")),
        shard_count=int(environ.get("PEERCRON_SHARD_COUNT", "1")),
        deadline=datetime.fromtimestamp(deadline_ms / 1_000, UTC) if deadline_ms else None,
        last_checkpoint=json.loads(work["checkpoint"]) if work["checkpoint"] else None,
        item=_item(environ),
        item_id=int(environ.get("PEERCRON_ITEM_ID", "0")),
        payload=_payload(work),
        event=environ.get("PEERCRON_EVENT", ""),
        results=work.get("results", {}),
        json_params=tuple(json.loads(environ[JSON_PARAMS])) if JSON_PARAMS in environ else None,
        is_call="PEERCRON_CALLEE" in environ,
        headers=json.loads(environ.get("PEERCRON_CALL_HEADERS", "{}")),
    )
    return RunContext(facts, reach)


def _item(environ: Mapping[str, str]) -> Any:
    """Return the queue item's payload, or None if there is no item."""
    if "PEERCRON_ITEM_BASE64" in environ:
        return base64.b64decode(environ["PEERCRON_ITEM_BASE64"])
    return json.loads(environ["PEERCRON_ITEM"]) if "PEERCRON_ITEM" in environ else None


def _payload(work: Mapping[str, Any]) -> Any:
    if "payload" not in work:
        return None
    return payload_value(base64.b64decode(work["payload"]), work["payload_type"])

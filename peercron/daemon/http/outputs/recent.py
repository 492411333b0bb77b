"""Reads the whole output of an attempt, and remembers it briefly for a reader who scrolls, searches or follows.

An output has at most OUTPUT_FILE_BYTES_MAX. So its holder only has to send bytes, as every release does.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

import aiohttp
from aiohttp import web

from peercron.core.model.runs import LIVE_ATTEMPT_STATES, AttemptState
from peercron.core.queries.counted_shards import is_one_of_many
from peercron.daemon.http.interfaces import CLOCK
from peercron.daemon.http.outputs.sources import Wanted, open_output
from peercron.daemon.http.outputs.stored import Missing, is_cut
from peercron.execution.outputs.output import split_tail

#: A node remembers this many outputs, each for this long.
OUTPUTS_MAX: Final = 16
KEPT_S: Final = 30.0
#: How long a source may pause in the middle of an output.
CHUNK_S: Final = 8.0


class WholeOutput(NamedTuple):
    """All that can be had of an output now."""

    data: bytes
    #: True: the attempt is over, so the output no longer grows.
    has_ended: bool
    #: Why `data` is only the end of the output, or nothing of it. Empty: it is all.
    missing: str = ""


class RecentOutputs:
    """The outputs that were read last, by run id and fencing token."""

    def __init__(self) -> None:
        #: The values also have the time at which the output was read from its start. The oldest comes first.
        self._outputs: dict[tuple[str, int], tuple[WholeOutput, float]] = {}
        #: Searches take turns, because each thread that computes delays the event loop.
        self.searching = asyncio.Lock()

    async def read(self, request: web.Request, wanted: Wanted) -> WholeOutput:
        """Return the output. Of one that grows, only the new bytes are fetched."""
        key, now_s = (wanted.run.id, wanted.token), request.app[CLOCK].monotonic()
        self._outputs = {key: each for key, each in self._outputs.items() if now_s - each[1] < KEPT_S}
        known, since_s = self._outputs.get(key, (None, now_s))
        if known is not None and known.has_ended:
            return known
        if known is None or _has_ended(wanted):  # after a full disk, the end of an attempt overwrites its last bytes
            known, since_s = WholeOutput(b"", has_ended=False), now_s
        rest = await _fetch(request, wanted, len(known.data))
        if isinstance(rest, Missing):
            return _from_tail(wanted, rest)
        output = WholeOutput(known.data + rest, _has_ended(wanted))
        # The process of a lost attempt may still write, and a run without an attempt may still get one.
        if wanted.token and (wanted.attempt is None or wanted.attempt.state is not AttemptState.LOST):
            self._outputs[key] = (output, since_s)
        if len(self._outputs) > OUTPUTS_MAX:
            del self._outputs[next(iter(self._outputs))]
        return output


RECENT_OUTPUTS: web.AppKey[RecentOutputs] = web.AppKey("recent_outputs", RecentOutputs)


def _has_ended(wanted: Wanted) -> bool:
    if wanted.attempt is None:
        return wanted.run.finished_ms is not None
    return wanted.attempt.state not in LIVE_ATTEMPT_STATES


async def _fetch(request: web.Request, wanted: Wanted, offset: int) -> bytes | Missing:
    """Return the file of an output from `offset` on, or why it cannot be read."""
    chunks = []
    try:
        async with open_output(request, wanted, offset) as opened:
            while (chunk := await asyncio.wait_for(anext(opened.chunks, None), CHUNK_S)) is not None:
                chunks.append(chunk)
    except (aiohttp.ClientError, OSError):
        return Missing("the output broke off while it was read", elsewhere=True)
    return (opened.worker.missing if opened.worker else opened.missing) or b"".join(chunks)


def _from_tail(wanted: Wanted, missing: Missing) -> WholeOutput:
    """Return what the replicated state has of an output. For a short output, that is all of it."""
    attempt, has_ended = wanted.attempt, _has_ended(wanted)
    if attempt is None:
        return WholeOutput(b"", has_ended, missing.cause)
    text = split_tail(attempt.output_tail)[1]
    has_no_tail = not text and (not has_ended or attempt.state is AttemptState.LOST or is_one_of_many(wanted.run))
    is_whole = not is_cut(attempt) and not (has_no_tail and missing.elsewhere)
    return WholeOutput(text.encode(errors="replace"), has_ended, "" if is_whole else missing.cause)

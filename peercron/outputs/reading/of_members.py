"""Reads the output of an attempt from other members."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, suppress
from typing import Final, NamedTuple
from urllib.parse import quote

import aiohttp

from peercron.core.model.members import Member
from peercron.formats.outputs.frames import MEDIA_TYPE, FrameReader, Note
from peercron.formats.outputs.pieces import Incomplete, Loss, Piece
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.workers.outputs import READ_S
from peercron.outputs.reading.reader import Reader
from peercron.outputs.reading.stored import FORWARDED, LOG_SOURCE, MAY_BE_LOST, ORIGINAL, Absent
from peercron.system.net.tls.handshake_errors import tls_errors, tls_failure

log = logging.getLogger(__name__)

#: How long another node may take to begin its answer. A node that hangs accepts connections, but does not answer.
PEER_ANSWER_S: Final = READ_S + 1.0
#: Replaces PEER_ANSWER_S for a node whose session has ended, because that node is probably lost. The shorter wait
#: leaves time to ask other nodes for a copy of the output before the client gives up.
LOST_ANSWER_S: Final = 1.0
#: How long another node may pause in the middle of an output.
PAUSE_S_MAX: Final = 8.0


class NoAnswer(Exception):
    """Another node did not answer. The message has the words that follow its name."""


class Answer(NamedTuple):
    member: Member
    #: The pieces raise OSError or aiohttp.ClientError if the member fails on the way.
    pieces: AsyncIterator[Piece] | Absent
    #: Without pieces: whether the member had a part of the output, and has lost it.
    loss: Loss = Loss.NONE
    #: As in `OutputPiece`.
    may_be_lost: bool = False


class Members:
    """Asks other members for one attempt's output from `offset` to its present end. `responses` closes their answers.

    `is_repeated`: the members have answered before, so they know the attempt, and need not ask the leader.
    """

    def __init__(
        self,
        reader: Reader,
        run_id: str,
        attempt: int,
        offset: int,
        responses: AsyncExitStack,
        *,
        is_repeated: bool = False,
    ) -> None:
        self._reader, self._offset, self._responses = reader, offset, responses
        self._run_id = run_id
        consistency = "stale" if is_repeated else reader.consistency
        #: The members that `ask_all` has found to have lost the output.
        self.losses: list[Answer] = []
        self._query = {"attempt": str(attempt), "consistency": consistency, "offset": str(offset)}

    async def ask(self, member: Member, *, takes_copy: bool = True) -> Answer:
        """Ask one member. Raises NoAnswer."""
        response = await self._get(member, takes_copy=takes_copy)
        if (source := response.headers.get(LOG_SOURCE)) in (Absent.SOURCE.value, Absent.FILE.value):
            loss = await self._loss_in(response)
            return Answer(member, Absent(source), loss=loss, may_be_lost=MAY_BE_LOST in response.headers)
        return Answer(member, self._framed(response), may_be_lost=MAY_BE_LOST in response.headers)

    async def ask_all(self, members: Iterable[Member], *, takes_copy: bool) -> Answer | None:
        """Ask members at the same time, and return the best answer: frames, or else a missing file."""
        asked = [asyncio.ensure_future(self.ask(member, takes_copy=takes_copy)) for member in members]
        best = None
        try:
            for waiting in asyncio.as_completed(asked):
                with suppress(NoAnswer):
                    answer = await waiting
                    if not isinstance(answer.pieces, Absent) or (answer.pieces is Absent.FILE and not takes_copy):
                        return answer
                    self.losses += [answer] if answer.loss else []
                    if answer.pieces is Absent.FILE:
                        best = answer
        finally:
            for task in asked:
                task.cancel()
            await asyncio.gather(*asked, return_exceptions=True)
        return best

    async def _get(self, member: Member, *, takes_copy: bool) -> aiohttp.ClientResponse:
        reader, node = self._reader, self._reader.node
        url = url_of(node, member, f"/v1/runs/{quote(self._run_id, safe='')}/log")
        headers = {FORWARDED: node.name, "Accept": MEDIA_TYPE, **reader.credentials()}
        headers |= {} if takes_copy else {LOG_SOURCE: ORIGINAL}
        certificates = reader.certificates
        tls = certificates.current.http_client if certificates else True
        try:
            with tls_errors():
                async with asyncio.timeout(PEER_ANSWER_S if member.open else LOST_ANSWER_S):
                    response = await reader.peers.get(url, params=self._query, headers=headers, ssl=tls)
        except ssl.SSLError as error:
            reason = tls_failure(error)
            log.warning("peer_refused", extra={"origin": member.info.http, "reason": reason})
            raise NoAnswer(f"cannot be asked: {reason}") from None
        except (aiohttp.ClientError, OSError):
            raise NoAnswer("does not answer") from None
        await self._responses.enter_async_context(response)
        if response.status != 200:
            raise NoAnswer(f"returned HTTP status {response.status}")
        return response

    async def _loss_in(self, response: aiohttp.ClientResponse) -> Loss:
        """Return the loss that a response without a file begins with."""
        try:
            if response.content_type == MEDIA_TYPE:
                async with asyncio.timeout(LOST_ANSWER_S):
                    await anext(self._framed(response), None)
        except Incomplete as error:
            return error.loss
        except (aiohttp.ClientError, OSError):
            pass
        return Loss.NONE

    async def _framed(self, response: aiohttp.ClientResponse) -> AsyncIterator[Piece]:
        frames = FrameReader(self._offset)
        try:
            while chunk := await _next_chunk(response):
                for part in frames.feed(chunk):
                    if isinstance(part, Note) and part.loss:
                        raise Incomplete("a member has lost the rest", part.loss)
                    if isinstance(part, Piece) and part.data:
                        yield part
        except ValueError as error:
            raise ConnectionAbortedError(f"a member has sent an invalid output: {error}") from None
        if not frames.has_ended:
            raise ConnectionAbortedError("the output broke off")


async def _next_chunk(response: aiohttp.ClientResponse) -> bytes:
    async with asyncio.timeout(PAUSE_S_MAX):
        return await response.content.readany()

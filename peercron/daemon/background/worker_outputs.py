"""Passes an output that a worker has uploaded to this voter on to the member that keeps its first copy."""

from __future__ import annotations

import asyncio
import logging

from peercron.daemon.background.output_keepers import TRIED_MAX, keepers
from peercron.daemon.background.output_sender import OutputSender
from peercron.execution.outputs.copies import OutputCopies, check_copy
from peercron.execution.process_attempts import file_stem
from peercron.node.port import NodePort

log = logging.getLogger(__name__)


class WorkerOutputs:
    def __init__(self, node: NodePort, sender: OutputSender, copies: OutputCopies) -> None:
        self._node, self._sender, self._copies = node, sender, copies

    async def keep(self, worker_id: str, run_id: str, token: int, data: bytes) -> bool:
        """Store and archive a compressed output. Returns False if that failed. Raises ValueError if it is invalid."""
        await asyncio.to_thread(check_copy, data)
        name = f"{file_stem(run_id, token)}.log"
        for member in keepers(self._node.state, run_id, worker_id)[:TRIED_MAX]:
            is_me = member.info.name == self._node.name
            if await (self._add(name, data) if is_me else self._sender.requests.put(member, name, data)):
                return await self._sender.archive(run_id, token, data)
        return False

    async def _add(self, name: str, data: bytes) -> bool:
        try:
            await asyncio.to_thread(self._copies.add, name, data)
        except OSError as error:
            log.warning("outputs_not_copied", extra={"reason": str(error)})
            return False
        self._sender.replicator.note_copy(name, "")
        return True

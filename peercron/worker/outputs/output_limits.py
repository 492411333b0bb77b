"""Remembers `keep.output` and `keep.output_max` of the jobs whose outputs a worker has.

A worker learns of a job only with an attempt, and the outputs outlive a restart. So each job with a limit has a file.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from peercron.core.model.policies import KEEP_AS_NODE, Keep
from peercron.execution.outputs.retention import job_of
from peercron.execution.process_attempts import file_stem
from peercron.formats.wire.worker_messages import Spec
from peercron.system.host.atomic_files import write_atomically

log = logging.getLogger(__name__)


class OutputLimits:
    """The limits of each job, as its last attempt on this worker had them."""

    def __init__(self, data_dir: Path) -> None:
        self._folder = data_dir / "output-limits"
        self._by_uid: dict[str, Keep] = {}
        #: The jobs that `forget_unused` is about to forget.
        self._unused: set[str] = set()

    def load(self) -> None:
        """Read what earlier starts have saved. A damaged file means no limits until the job's next attempt."""
        with suppress(OSError):
            for path in self._folder.iterdir():
                self._by_uid[path.name] = KEEP_AS_NODE
                with suppress(OSError, ValueError):
                    age_ms, size = map(int, path.read_bytes().split())
                    self._by_uid[path.name] = Keep(output_ms=age_ms, output_bytes_max=size)

    def of(self, uid: str) -> Keep:
        return self._by_uid.get(uid, KEEP_AS_NODE)

    def launching(self, message: Spec) -> None:
        uid = job_of(file_stem(message.spec.run_id, message.spec.token))
        limits = Keep(output_ms=message.keep_output_ms, output_bytes_max=message.keep_output_bytes)
        self._unused.discard(uid)
        if limits == self.of(uid):
            return
        self._by_uid[uid] = limits
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            write_atomically(self._folder / uid, b"%d %d\n" % (limits.output_ms, limits.output_bytes_max))
        except OSError as error:  # the limits still hold until a restart
            log.warning("output_limits_not_saved", extra={"job": message.spec.job_key, "reason": str(error)})

    async def forget_unused(self, outputs: Path, live: Iterable[str]) -> None:
        """Forget the jobs without a file in `outputs`. `live` names the outputs of live attempts. Raises OSError."""
        self._unused = self._by_uid.keys() - set(map(job_of, live))
        if not self._unused:
            return
        names = await asyncio.to_thread(os.listdir, outputs)
        for uid in self._unused.difference(map(job_of, names)):
            (self._folder / uid).unlink(missing_ok=True)
            del self._by_uid[uid]

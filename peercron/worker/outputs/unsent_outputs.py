"""Remembers which outputs a worker must still upload or mail, also over a restart: one small file for each attempt."""

from __future__ import annotations

import asyncio
import json
import logging
from contextlib import suppress
from dataclasses import asdict, field
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.outputs.syncer import BATCH_S, sync_files
from peercron.execution.process_attempts import file_stem
from peercron.execution.reconciler.interfaces import Key
from peercron.first_use import dataclass
from peercron.system.host.atomic_files import write_atomically

log = logging.getLogger(__name__)

FOLDER_NAME: Final = "unsent-outputs"


@dataclass(slots=True)
class Unsent:
    """The duties that are left for the output of one attempt."""

    run_id: str
    token: int
    upload: bool = True
    #: False: the upload is dropped if the attempt succeeds.
    upload_success: bool = True
    #: Empty: no mail is due.
    mailto: str = ""
    mailfrom: str = ""
    subject: str = ""
    #: The addresses that still lack the mail, if others have it.
    deferred: list[str] = field(default_factory=list)

    @property
    def key(self) -> Key:
        return self.run_id, self.token


class UnsentOutputs:
    """The duties of all attempts, oldest first. If the disk fails, they last only as long as this process."""

    def __init__(self, data_dir: Path) -> None:
        self._folder = data_dir / FOLDER_NAME
        self.all: dict[Key, Unsent] = {}
        #: Set when a file cannot be written. Each attempt writes one, so this shows a disk that only looks well.
        self.has_write_failed = False
        #: The attempts whose files have changed since the last sync.
        self._unsynced: set[Key] = set()
        self._changed = asyncio.Event()

    def load(self) -> None:
        found = []
        for path in self._folder.glob("*"):
            try:
                unsent = Unsent(**json.loads(path.read_bytes()))
                found.append((int(unsent.token), str(unsent.run_id), unsent))
            except (OSError, ValueError, TypeError):  # the host has lost power while the file was written
                token, _, run_id = path.stem.partition("-")
                # The name is enough for an upload. The addresses of a mail are lost.
                if (
                    path.suffix == ".json"
                    and token.isdecimal()
                    and path == self._path(key := (unquote(run_id), int(token)))
                ):
                    found.append((key[1], key[0], Unsent(*key)))
                    continue
                with suppress(OSError):
                    path.unlink()
        self.all = {unsent.key: unsent for *_, unsent in sorted(found, key=lambda each: each[:2])}

    async def keep_syncing(self) -> None:
        """Sync the files soon after they have changed, in batches, until the task is cancelled."""
        while True:
            await self._changed.wait()
            await asyncio.sleep(BATCH_S)
            self._changed.clear()
            paths, self._unsynced = [self._path(key) for key in self._unsynced], set()
            if errors := await asyncio.to_thread(sync_files, self._folder, paths):
                log.info("unsent_output_not_noted", extra={"reason": str(errors[0])})

    def save(self, unsent: Unsent) -> None:
        """Store the duties that are left, or forget the attempt if there are none."""
        if not unsent.upload and not unsent.mailto:
            self.drop(unsent.key)
            return
        self.all[unsent.key] = unsent
        if len(self.all) > OUTPUT_FILES_MAX:  # the worker keeps no more outputs than that
            self.drop(next(iter(self.all)))
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            write_atomically(self._path(unsent.key), json.dumps(asdict(unsent)).encode())
            self._unsynced.add(unsent.key)
            self._changed.set()
        except OSError as error:
            self.has_write_failed = True
            log.info("unsent_output_not_noted", extra={"reason": str(error)})

    def drop(self, key: Key) -> None:
        self.all.pop(key, None)
        self._unsynced.discard(key)
        with suppress(OSError):
            self._path(key).unlink()
            self._changed.set()

    def _path(self, key: Key) -> Path:
        return self._folder / f"{file_stem(*key)}.json"

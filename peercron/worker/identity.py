"""The file in which a worker keeps its id, its key, and what it has learned about its cluster."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from dataclasses import asdict, field, replace
from typing import Final

import msgspec

from peercron.errors import DataDirError, TooOld
from peercron.first_use import dataclass
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.service_steps import JOIN, SEE_DATA_DIR, advised

log = logging.getLogger(__name__)

FILE: Final = "worker.json"
FORMAT: Final = 1
KEY_BYTES: Final = 32
ID_SUFFIX_BYTES: Final = 4
#: The lease that a worker assumes until a voter has told it the real one.
USUAL_LEASE_MS: Final = 15_000


@dataclass(frozen=True, slots=True)
class WorkerIdentity:
    #: The worker's first name, a dot and a random suffix. `name_of` reads the name of a forgotten worker from it.
    id: str
    key: str = field(repr=False)
    #: The number of the newest session.
    session: int = 0
    #: From the last `Welcome`. An empty `cluster` means that the worker has never joined one.
    cluster: str = ""
    lease_ms: int = USUAL_LEASE_MS
    voters: tuple[str, ...] = ()


class IdentityFile:
    """Reads the identity, or creates it in a new directory. `random_hex` returns that many random bytes as text.

    Raises:
        DataDirError: the file is unreadable, or the directory is that of a member.
        TooOld: a newer release wrote the file.
    """

    def __init__(self, directory: LockedDirectory, name: str, random_hex: Callable[[int], str]) -> None:
        self._directory = directory
        self.identity = self._read() or WorkerIdentity(f"{name}.{random_hex(ID_SUFFIX_BYTES)}", random_hex(KEY_BYTES))

    def next_session(self, above: int = 0) -> None:
        """Take a session number that exceeds all earlier ones, and `above`.

        Raises DataDirError if a new key cannot be saved. A lost number does no harm: the cluster names its last one.
        """
        following = replace(self.identity, session=self._directory.session_after(max(self.identity.session, above)))
        try:
            self.save(following)
        except DataDirError as error:
            if not self.identity.session:
                raise
            log.warning("session_number_not_saved", extra={"reason": str(error)})
            self.identity = following

    def save(self, identity: WorkerIdentity) -> None:
        """Write the identity if it has changed. Raises DataDirError."""
        if identity != self.identity:
            self._directory.write_note(FILE, json.dumps({"format": FORMAT, **asdict(identity)}, indent=1) + "\n")
            self.identity = identity

    def _read(self) -> WorkerIdentity | None:
        path = self._directory.path / FILE
        try:
            if self._directory.read_note("identity.json") is not None:
                reason = f"{path.parent} belongs to a member of a cluster; give the worker its own --data-dir"
                raise DataDirError(advised(reason, SEE_DATA_DIR))
            text = self._directory.read_note(FILE)
            if text is None:
                return None
            data = msgspec.json.decode(text, type=dict)
            if data.get("format", 0) > FORMAT:
                raise TooOld(f"{path} is of format {data['format']}, but this version reads format {FORMAT}")
            return msgspec.convert(data, WorkerIdentity)
        except (OSError, ValueError, TypeError, msgspec.MsgspecError) as error:
            advice = "delete the file, and start the worker with a token; it then joins as a new worker"
            raise DataDirError(advised(f"{path} is unreadable: {error}; {advice}", JOIN)) from error

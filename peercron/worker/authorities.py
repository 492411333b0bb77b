"""The certificate authorities that a worker trusts under `--tls auto`.

The pin of its token names the first. Each verified voter then names the current ones, so the worker follows a change of
the secret while its token keeps the old pin.
"""

from __future__ import annotations

import logging
import re
from typing import Final

from peercron.errors import DataDirError
from peercron.system.config.worker_settings import AUTHORITIES_FILE
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.net.tls.pinned_authority import authorities_in
from peercron.system.service_steps import JOIN, advised

log = logging.getLogger(__name__)

_HEADING: Final = "# These replace the authority with the pin "
_REPLACED: Final = re.compile(rf"{_HEADING}(\S+)")


class WorkerAuthorities:
    """Keeps the authorities in memory, and after `load` also in the data directory."""

    def __init__(self) -> None:
        self._directory: LockedDirectory | None = None
        #: Pin -> PEM. The first one has issued the certificate of the voter that was asked last.
        self.kept: dict[str, str] = {}
        #: The pin of the token from which `kept` descends. It counts no longer, because its authority may have gone.
        self._replaced_pin = ""
        self._is_saved = True

    def load(self, directory: LockedDirectory) -> None:
        """Read the authorities of earlier starts. Raises DataDirError."""
        self._directory, path = directory, directory.path / AUTHORITIES_FILE
        advice = "delete the file, and start the worker with a token that has the current pin"
        try:
            text = directory.read_note(AUTHORITIES_FILE)
        except (OSError, ValueError) as error:
            raise DataDirError(advised(f"{path} is unreadable: {error}; {advice}", JOIN)) from error
        if text is None:
            return
        self.kept = authorities_in(text.encode())
        if not self.kept:
            raise DataDirError(advised(f"{path} has no certificate; {advice}", JOIN))
        self._replaced_pin = found[1] if (found := _REPLACED.match(text)) else ""

    @property
    def pin(self) -> str:
        """The current pin of the cluster, or "" if the worker trusts no authority by its pin."""
        return next(iter(self.kept), "")

    def is_new(self, pin: str) -> bool:
        """Return whether the pin of a token names an authority that the worker must fetch first."""
        return pin not in ("", self._replaced_pin, *self.kept)

    def learn(self, found: dict[str, str], pin_of_token: str) -> None:
        """Trust only the authorities that a verified voter has named."""
        is_replaced = pin_of_token in found or pin_of_token in self.kept
        replaced_pin = pin_of_token if is_replaced else self._replaced_pin
        if list(found) != list(self.kept) or replaced_pin != self._replaced_pin:
            log.info("authorities_learned", extra={"pins": ",".join(found)})
            self.kept, self._replaced_pin, self._is_saved = found, replaced_pin, False
        if self._is_saved or self._directory is None:
            return
        try:
            self._directory.write_note(AUTHORITIES_FILE, f"{_HEADING}{replaced_pin}\n{''.join(self.kept.values())}")
            self._is_saved = True
        except DataDirError as error:  # the next connection tries again
            log.warning("authorities_not_saved", extra={"reason": str(error)})

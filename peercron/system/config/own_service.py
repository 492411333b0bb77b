"""Finds out whether this process is the service of its host, and with which settings."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from peercron.errors import ConfigError, PeercronError
from peercron.system.config.fields import CONFIG_VARIABLE, FIELDS, WORKER_FIELDS, Field, gather
from peercron.system.config.service_steps import Installation, step_lines, steps_of_setting
from peercron.system.config.settings import load
from peercron.system.host.data_mount import require_mount
from peercron.system.service_steps import ServiceStep, advised, steps_of


def own_installation() -> Installation | None:
    """Return the service whose main process this is, or None. May block in the resolver."""
    if not (unit := own_unit()):
        return None
    is_worker, environ = unit != "peercron", os.environ
    values = gather({}, environ, WORKER_FIELDS if is_worker else FIELDS)[0]
    identity: list[str] = []
    if not is_worker and values["peers"].value and not values["self"].value:
        identity = ["--self", "HOST"]
        with suppress(PeercronError):
            identity[1] = load({}, environ).self_address or "HOST"
        identity += ["--expect", "", "--recover-after", ""] * bool(values["expect"].value)
    return Installation(is_worker, own_data_dir(), tuple(identity), is_own=True)


def own_data_dir() -> str:
    return os.environ.get("PEERCRON_DATA_DIR", "")


def require_own_disk(data_dir: Path) -> None:
    """Raise DataDirNotMounted if this process is a service, and the disk of its data directory is missing."""
    if (folders := os.environ.get("STATE_DIRECTORY")) and own_unit():
        require_mount(data_dir, Path(folders.partition(":")[0]))


@contextmanager
def files_may_come_late(fields: tuple[Field, ...]) -> Iterator[None]:
    """Under the service, turn the ConfigError for a missing file into an error after which systemd tries again.

    The file was there at the installation, so its disk may just not be mounted yet.
    """
    try:
        yield
    except ConfigError as error:
        values = gather({}, os.environ, fields)[0]
        read = [values[spec.key].value for spec in fields if spec.form == "FILE" and spec.key != "first_token"]
        if own_unit() and not all(map(os.path.exists, filter(None, (*read, os.environ.get(CONFIG_VARIABLE))))):
            text = f"{error}\nsystemd tries again until the file is there"
            service = Installation(is_worker=fields is WORKER_FIELDS)
            raise PeercronError(advised(text, *_steps_of_error(error, service))) from None
        raise


def own_unit() -> str:
    """Return the name of the service whose main process this is, or ""."""
    try:
        groups = Path("/proc/self/cgroup").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
    found = re.search(r"(?m)/system\.slice/(peercron(?:-worker)?)\.service(/|$)", groups)
    return found[1] if found and os.getppid() == 1 else ""


def own_steps(error: Exception) -> list[str]:
    """Return the lines for the steps of an error that ends this process, or none if it is no service."""
    service = own_installation()
    return step_lines(_steps_of_error(error, service), service) if service is not None else []


def _steps_of_error(error: Exception, service: Installation) -> tuple[ServiceStep, ...]:
    if isinstance(error, ConfigError) and error.problems:  # the further problems often follow from the first
        return steps_of(*steps_of_setting(error.problems[0], service), error)
    return steps_of(error)

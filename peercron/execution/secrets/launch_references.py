"""Describes the references of a task for the guardian, which reads the values on its host."""

from __future__ import annotations

from functools import cache
from importlib.util import find_spec
from pathlib import Path

from peercron.core.model.task_kinds import EnvEntry, Reference
from peercron.execution.guardian.protocol import EnvFile, Launch


def add_references(launch: Launch, env: tuple[EnvEntry, ...], env_file: Reference | None) -> None:
    """Add the keys `unmasked` and `env_file` to a launch, if the task needs them."""
    if unmasked := [entry.name for entry in env if not entry.mask]:
        launch["unmasked"] = unmasked
    if env_file is not None:
        launch["env_file"] = describe_env_file(env_file)


def describe_env_file(file: Reference) -> EnvFile:
    described = EnvFile(source=file.source.value, value=file.value, mask=file.mask, library=_library())
    if file.masked_names:
        described["masked_names"] = list(file.masked_names)
    return described


@cache
def _library() -> str:
    found = find_spec("dotenv")
    return str(Path(found.origin).parent.parent) if found and found.origin else ""

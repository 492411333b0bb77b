"""Masks the secrets of jobs in the output of their health checks."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

from peercron.core.model.task_kinds import ApplicationTask, EnvEntry, HttpTask, Reference, SecretSource, Task, TcpTask
from peercron.execution.secrets.env_file import secrets_among
from peercron.execution.secrets.launch_references import describe_env_file
from peercron.execution.shepherd.environment import read_env_file
from peercron.system.host.references import Unresolved, read_secret
from peercron.system.redaction.masking import Mask


def has_references(task: Task) -> bool:
    return any(_references(task)) or _env_file(task) is not None


def without_secrets_of(tasks: Iterable[Task], text: str) -> str:
    """Mask the secrets of these tasks in a text. It reads files. A secret that this node lacks is left out."""
    places: set[tuple[SecretSource, str]] = set()
    env_files: set[Reference] = set()
    for task in tasks:
        places.update((each.source, each.value) for each in _references(task) if each.mask)
        if (file := _env_file(task)) is not None and file.mask:
            env_files.add(file)
    secrets = []
    for source, place in places:
        with suppress(Unresolved):
            secrets.append(read_secret("", source, place, os.environ))
    for file in env_files:
        with suppress(Unresolved):
            # A check runs even if a name of `mask_only` is wrong. Then all that may be secret is masked too.
            variables = read_env_file(describe_env_file(replace(file, masked_names=())), os.environ)
            is_complete = variables.keys() >= set(file.masked_names)
            secrets += secrets_among(variables, file.masked_names) + ([] if is_complete else secrets_among(variables))
    return Mask(secrets).text(text)


def _env_file(task: Task) -> Reference | None:
    return None if isinstance(task, HttpTask | TcpTask | ApplicationTask) else task.env_file


def _references(task: Task) -> Iterator[EnvEntry | Reference]:
    if isinstance(task, HttpTask):
        yield from filter(None, (task.url_reference, *(header.reference for header in task.header_references)))
    elif not isinstance(task, TcpTask | ApplicationTask):
        yield from (entry for entry in task.env if entry.source is not SecretSource.LITERAL)

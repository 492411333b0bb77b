"""Stored secrets: values that the cluster keeps, encrypted, for the jobs of one namespace."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from peercron.core.model.task_kinds import ClassTask, CommandTask, EnvEntry, HttpTask, Reference, SecretSource, Task
from peercron.core.model.triggers import HookTrigger
from peercron.core.struct_rows import as_struct

if TYPE_CHECKING:
    from peercron.core.model.jobs import Definition

KEY_ID_BYTES: Final = 8
NONCE_BYTES: Final = 12
#: A ciphertext is this much longer than its value.
TAG_BYTES: Final = 16
#: Each secret counts as this much larger, so that one limit bounds their number too.
ROW_BYTES: Final = 1024
#: The reason and the advice on a host that cannot derive the keys.
NO_SCRYPT: Final = "stored secrets need scrypt, which the OpenSSL of this node lacks or forbids, as in FIPS mode"
WITHOUT_SCRYPT: Final = "let the jobs read their secrets from files or variables of the host, or use hosts with scrypt"


@as_struct
class Ciphertext:
    """An encrypted value; see `formats.wire.secret_keys`. `apply` never decrypts it."""

    key_id: bytes
    #: It is random, so it also tells each encryption from all others.
    nonce: bytes
    data: bytes

    @property
    def weight(self) -> int:
        return len(self.data) + ROW_BYTES


@as_struct
class StoredSecret:
    ciphertext: Ciphertext
    created_ms: int
    #: When somebody last set the value. A new encryption does not change this.
    updated_ms: int


def secrets_of_task(task: Task) -> tuple[str, ...]:
    """Return the names of the stored secrets that an attempt needs, each once."""
    return _names(_references(task))


def secrets_of_job(definition: Definition) -> tuple[str, ...]:
    """Return the names of all stored secrets of a job, also of those that only members read."""
    of_hook = definition.trigger.secret if isinstance(definition.trigger, HookTrigger) else None
    return _names((*_references(definition.task), of_hook, definition.ping_reference))


def is_stored(reference: EnvEntry | Reference | None) -> bool:
    return reference is not None and reference.source is SecretSource.SECRET


def _names(references: Iterable[EnvEntry | Reference | None]) -> tuple[str, ...]:
    return tuple({each.value: None for each in references if each is not None and each.source is SecretSource.SECRET})


def _references(task: Task) -> tuple[EnvEntry | Reference | None, ...]:
    if isinstance(task, CommandTask | ClassTask):
        return (*task.env, task.env_file)
    if isinstance(task, HttpTask):
        return (task.url_reference, *[header.reference for header in task.header_references])
    return ()

"""Tells a key that is too new for a node from a mistyped one. The node reports both alike."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from peercron.errors import ConfigError, Problem
from peercron.version import __version__

#: A node's message begins like this for a key that it does not know. Nodes of release 0.7.0 send no code with it.
_UNKNOWN = ("unknown key", "unknown field")
TOO_NEW = f"not known to the node, which runs an older release than {__version__}; upgrade the cluster"


@contextmanager
def upgrade_advice(document: dict[str, Any]) -> Iterator[None]:
    """Reword the unknown keys in a ConfigError about a job file, if this release accepts the file."""
    try:
        yield
    except ConfigError as error:
        unknown = {each for each in error.problems if each.message.startswith(_UNKNOWN)}
        if not unknown or not _is_valid(document):
            raise
        raise ConfigError(Problem(each.path, TOO_NEW) if each in unknown else each for each in error.problems) from None


def _is_valid(document: dict[str, Any]) -> bool:
    from peercron.formats.jobspec.parse import read_document

    try:
        read_document(document)
    except ConfigError:
        return False
    return True

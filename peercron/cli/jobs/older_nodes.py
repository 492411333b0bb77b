"""Tells a key that is too new for a node from a mistyped one. The node reports both alike."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from peercron.errors import ConfigError, Problem
from peercron.version import __version__

T = TypeVar("T")

#: A node's message begins like this for a key, or for a form of a value, that it does not know.
_UNKNOWN = ("unknown key", "must be text, a number, true or false")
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


def send_to_any_release(send: Callable[[dict[str, Any]], T], body: dict[str, Any]) -> T:
    """Send a job or a job file. A node of release 0.5.0 refuses the names of scripts, and then gets it without them."""
    try:
        return send(body)
    except ConfigError as error:
        if not any(each.path.endswith("script_name") and each.message.startswith(_UNKNOWN) for each in error.problems):
            raise
    from peercron.formats.jobspec.scripts import without_script_names

    return send(without_script_names(body) if "jobs" in body else without_script_names({"jobs": [body]})["jobs"][0])


def _is_valid(document: dict[str, Any]) -> bool:
    from peercron.formats.jobspec.parse import read_document

    try:
        read_document(document)
    except ConfigError:
        return False
    return True

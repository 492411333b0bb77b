"""Tells a key that is too new for a node from a mistyped one. The node reports both alike."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from peercron.errors import ConfigError, Problem
from peercron.version import __version__

T = TypeVar("T")

#: A node's message begins like this for a key, or for a form of a value, that it does not know.
_UNKNOWN = (
    "unknown key",
    "unknown field",
    "must be text, a number, true or false",
    "must be text in quotes, a whole number",
    "must be one of {file",
)
_RESOURCES = ("calendars", "pools", "channels")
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
    """Send a job or a job file. A node of release 0.5.0 gets it again without the keys that it can do without."""
    try:
        return send(body)
    except ConfigError as error:
        older = _without_resource_owners(body, error) or _without_pause_sources(body, error)
        if older is not None and older != body:
            return send_to_any_release(send, older)
        if not any(each.path.endswith("script_name") and each.message.startswith(_UNKNOWN) for each in error.problems):
            raise
    from peercron.formats.jobspec.scripts import without_script_names

    return send(without_script_names(body) if "jobs" in body else without_script_names({"jobs": [body]})["jobs"][0])


def _without_resource_owners(document: dict[str, Any], error: ConfigError) -> dict[str, Any] | None:
    """Return the document for a node whose calendars, pools and channels have no owner, if the error tells of one."""

    def unowned(entry: Any) -> Any:
        return {key: value for key, value in entry.items() if key != "owner"} if isinstance(entry, dict) else entry

    unknown = [each.path for each in error.problems if each.message.startswith(_UNKNOWN)]
    if not any(path.startswith(_RESOURCES) and path.endswith(".owner") for path in unknown):
        return None
    older = dict(document)
    for section in _RESOURCES:
        if isinstance(entries := document.get(section), dict):
            older[section] = {name: unowned(entry) for name, entry in entries.items()}
        elif isinstance(entries, list):
            older[section] = [unowned(entry) for entry in entries]
    return older


def _without_pause_sources(document: dict[str, Any], error: ConfigError) -> dict[str, Any] | None:
    """Return an export for a node that refuses `pause.by = "hand"`. Such a node ends no pause for a missing key."""

    def older(job: Any) -> Any:
        if not isinstance(job, dict) or not isinstance(pause := job.get("pause"), dict):
            return job
        return job | {"pause": dict([item for item in pause.items() if item != ("by", "hand")])}

    if isinstance(document.get("jobs"), list) and any(each.path.endswith(".pause.by") for each in error.problems):
        return document | {"jobs": list(map(older, document["jobs"]))}
    return None


def _is_valid(document: dict[str, Any]) -> bool:
    from peercron.formats.jobspec.parse import read_document

    try:
        read_document(document)
    except ConfigError:
        return False
    return True

"""Hides the values of a job that may be secret, from a caller that may not edit the job.

These are the texts in `env`, `http.headers` and `ping`, and the passwords of URLs. References stay: they only say where
a secret is. `params` and the arguments of an application's job stay too, because readers get them with each run.

The functions take rendered tables. A table with a placeholder is refused as input, so it cannot overwrite a value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from peercron.system.redaction.credentials import without_passwords

HIDDEN: Final = "<hidden>"
#: In a comparison: the value is hidden too, and differs from the one on the other side.
CHANGED: Final = "<hidden, changed>"
PLACEHOLDER_FLAW: Final = (
    "has a placeholder for a value that was hidden; write the value, or export the job with a token with scope jobs"
)
_PUBLIC_KEYS: Final = ("params", "application")


def hidden(job: dict[str, Any]) -> dict[str, Any]:
    """Return a job with placeholders.

    >>> hidden({"shell": "psql pg://ann:pw@db", "env": {"A": "pw", "B": {"file": "/b"}}})
    {'shell': 'psql pg://ann:<hidden>@db', 'env': {'A': '<hidden>', 'B': {'file': '/b'}}}
    """
    shown = {key: value if key in _PUBLIC_KEYS else with_hidden_passwords(value) for key, value in job.items()}
    if "env" in shown:
        shown["env"] = {name: _unless_reference(value) for name, value in shown["env"].items()}
    if "ping" in shown:
        shown["ping"] = _unless_reference(shown["ping"])
    if headers := shown.get("http", {}).get("headers"):
        # `http.json` sets Content-Type, so a job has that header without a word of its author.
        headers |= {name: _unless_reference(value) for name, value in headers.items() if name.lower() != "content-type"}
    return shown


def hidden_pair(before: dict[str, Any], after: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return two jobs with placeholders. They differ in the same keys as the given ones.

    >>> hidden_pair({"env": {"A": "1", "B": "1"}}, {"env": {"A": "1", "B": "2"}})[1]
    {'env': {'A': '<hidden>', 'B': '<hidden, changed>'}}
    """
    shown_before = hidden(before)
    return shown_before, _with_marked_changes(before, after, shown_before, hidden(after))


def with_hidden_passwords(value: Any) -> Any:
    """Return a copy of a text, list or table with a placeholder for the password of each URL."""
    return _map_texts(value, lambda text: without_passwords(text, HIDDEN))


def keys_with_placeholders(value: object, path: str = "") -> Iterator[str]:
    """Yield the path of each text that has a placeholder.

    >>> list(keys_with_placeholders({"env": {"A": "<hidden>"}, "command": ["echo", "a <hidden> b"]}))
    ['env.A']
    """
    if isinstance(value, dict):
        for key, each in value.items():
            yield from keys_with_placeholders(each, f"{path}.{key}" if path else str(key))
    elif isinstance(value, list | tuple):
        for place, each in enumerate(value):
            yield from keys_with_placeholders(each, f"{path}[{place}]")
    elif isinstance(value, str) and "<" in value and _without_placeholder(value) != value:
        yield path


def with_made_up_values(document: Any) -> Any:
    """Return a job file whose placeholders have become valid values, for a simulation, which runs nothing."""
    return _map_texts(document, _without_placeholder)


def _without_placeholder(text: str) -> str:
    if text in (HIDDEN, CHANGED):
        return "https://hidden.invalid"
    return text.replace(f":{HIDDEN}@", "@").replace(f":{CHANGED}@", "@")


def _unless_reference(value: object) -> object:
    return value if isinstance(value, dict) else HIDDEN


def _with_marked_changes(before: Any, after: Any, shown_before: Any, shown_after: Any) -> Any:
    if all(isinstance(each, dict) for each in (before, after)):
        return {
            key: _with_marked_changes(before.get(key), after[key], shown_before.get(key), shown)
            for key, shown in shown_after.items()
        }
    is_change_hidden = before != after and shown_before == shown_after
    return _map_texts(shown_after, lambda text: text.replace(HIDDEN, CHANGED)) if is_change_hidden else shown_after


def _map_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, dict):
        return {key: _map_texts(each, change) for key, each in value.items()}
    if isinstance(value, list):
        return [_map_texts(each, change) for each in value]
    return change(value) if isinstance(value, str) else value

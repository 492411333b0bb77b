"""Notes on secrets that a job names in a way that is not replaced."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from peercron.core.model.task_kinds import ApplicationTask, HttpTask, SecretSource, Task, TcpTask
from peercron.first_use import lazy_pattern
from peercron.system.redaction.credentials import without_passwords

#: A note quotes at most this much of the text before a placeholder.
PREFIX_CHARS_MAX: Final = 200
#: ${TOKEN}, $TOKEN, ${{ secrets.TOKEN }} and {{ token }}. OData's `$filter` and a hash like `$2b$…` do not match.
_PLACEHOLDER = lazy_pattern(
    r"\$\{[A-Za-z_]\w{0,60}(?::?-[^}]{0,60})?\}|\$?\{\{ *[\w.]{1,60} *\}\}|(?<!\w)\$[A-Z][A-Z0-9_]{2,60}\b"
)


def notes_on_secrets(task: Task) -> Iterator[str]:
    """Yield a note for each text that looks as if it were replaced by a secret."""
    if isinstance(task, HttpTask):
        yield from _notes_on_http(task)
    elif not isinstance(task, TcpTask | ApplicationTask):
        for entry in task.env:
            if entry.source is SecretSource.LITERAL and (found := _PLACEHOLDER.fullmatch(entry.value)):
                yield f'env.{entry.name}: {found[0]} is passed as it stands; a reference is like {{env = "NAME"}}'


def _notes_on_http(task: HttpTask) -> Iterator[str]:
    for key, text in (("url", task.url), *((f"headers.{name}", value) for name, value in task.headers)):
        if found := _PLACEHOLDER.search(text):
            yield f"http.{key}: {found[0]} is sent as it stands; to read a secret on the node, {_reference_for(found)}"
    if found := _PLACEHOLDER.search(task.body.decode(errors="replace")):
        yield f"http: {found[0]} in the body is sent as it stands; only `url` and `headers` can have references"


def _reference_for(placeholder: re.Match[str]) -> str:
    """Return the advice for a text with a placeholder. A reference can have text before its secret, but not after."""
    text, prefix = placeholder.string, placeholder.string[: placeholder.start()]
    if placeholder.end() < len(text) or len(prefix) > PREFIX_CHARS_MAX or without_passwords(text) != text:
        return 'write {env = "NAME"}, and put the whole text into that variable'
    more = f", prefix = {json.dumps(prefix, ensure_ascii=False)}" if prefix else ""
    return f'write {{env = "NAME"{more}}}'

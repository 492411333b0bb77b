"""Notes on an HTTP job whose server may not understand its body."""

from __future__ import annotations

import json
from collections.abc import Iterator

from peercron.core.model.task_kinds import HttpTask, Task
from peercron.first_use import lazy_pattern

_FORM = lazy_pattern(rb"[\w.%+\[\]-]+=[^\r\n]*\s*")


def notes_on_http(task: Task) -> Iterator[str]:
    """Yield a note if a form or JSON has no Content-Type. Most servers then ignore the body, and answer with 200."""
    if not isinstance(task, HttpTask):
        return
    names = (*(name for name, _ in task.headers), *(header.name for header in task.header_references))
    if "content-type" in map(str.lower, names):
        return
    if _FORM.fullmatch(task.body):
        looks, media_type = "a form", "application/x-www-form-urlencoded"
    elif _is_json(task.body):
        looks, media_type = "JSON", "application/json"
    else:
        return
    header = f'Content-Type = "{media_type}"'
    advice = f"in `http.headers`, add {header}" if names else f"in `http`, add headers = {{{header}}}"
    why = f"it looks like {looks}, but goes as application/octet-stream, which the server may ignore"
    yield f"http.body: {why}; {advice}"


def _is_json(body: bytes) -> bool:
    try:
        return isinstance(json.loads(body), dict | list)
    except (ValueError, RecursionError):
        return False

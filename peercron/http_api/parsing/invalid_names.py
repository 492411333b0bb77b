"""Explains why a name in a path is not valid, and what to write instead."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import unquote

from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.names import is_valid_name
from peercron.errors import Problem
from peercron.first_use import lazy_pattern

#: The name in the path of a route that has actions, such as `:acquire`, and the rest of the path.
_NAME: Final = lazy_pattern(r"/v1/(?:(?:locks|queues)/[^/]+|(jobs|workers|runs|flows|backfills))/([^/]+)(/.*)?")


def name_problem(part: str, text: str) -> Problem:
    """Return the problem of an invalid namespace, or name of a lock or a queue. `part` says which it is.

    >>> name_problem("name", "user:42").message.rpartition(": ")[2]
    "'user:42'; write user-42"
    """
    form = f"must be ASCII letters, digits, '.', '_' and '-', at most {NAME_LENGTH_MAX} characters"
    similar = re.sub("[^A-Za-z0-9._-]+", "-", text).strip(".-")
    advice = f"write {similar}" if text.isascii() and is_valid_name(similar) else "write its hash or its id instead"
    return Problem(part, f"{form}, and must not start with '.' or '-': {text!r:.99}; {advice}")


def colon_problem(method: str, raw_path: str) -> Problem | str:
    """Explain a path that matches no route because a name has a colon, which would begin an action.

    Returns the problem of the name of a lock or a queue, a sentence for other names, or "" if the name has no colon.

    >>> colon_problem("POST", "/v1/jobs/a:b:run")
    "job 'a:b': a name or an id must not contain ':'; write '-' instead"
    >>> colon_problem("POST", "/v1/locks/default/db:aquire")
    ''
    """
    found = _NAME.fullmatch(raw_path.partition("?")[0])
    if found is None:
        return ""
    kind, name, rest = found.groups()
    if method == "POST" and not rest and ":" in name:
        name = name.rpartition(":")[0]
    name = unquote(name)
    if ":" not in name or name.startswith(":"):
        return ""
    if kind is None:
        return name_problem("name", name)
    return f"{kind.removesuffix('s')} {name!r:.99}: a name or an id must not contain ':'; write '-' instead"

"""Names of jobs, namespaces, queues, locks and members."""

from __future__ import annotations

import re
from typing import Final

from peercron.core import rules
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.first_use import lazy_pattern

DEFAULT_NAMESPACE: Final = "default"
_NAME = lazy_pattern(r"[A-Za-z0-9_][A-Za-z0-9._-]*")
#: Letters beyond ASCII. This list is fixed, because Python versions disagree on which characters are letters, and
#: members may run different versions. The ranges leave out spaces, control characters, surrogates and private
#: characters. They also leave out most invisible characters, punctuation and symbols.
LETTERS: Final = (
    "\u00aa\u00b5\u00ba\u00c0-\u00d6\u00d8-\u00f6\u00f8-\u034e\u0350-\u061b\u061d-\u115e\u1161-\u167f\u1681-\u180a"
    "\u1810-\u1fff\u2c00-\u2dff\u3005-\u3007\u3021-\u3163\u3165-\ud7ff\uf900-\ufdff\ufe70-\ufefc\uff10-\uff9f\uffa1-\uffdc"
)
#: This pattern takes 5 ms to compile, so only a name beyond ASCII compiles it.
_JOB_NAME: Final = f"[A-Za-z0-9_{LETTERS}][A-Za-z0-9._{LETTERS}-]*"
#: Stands for each step whose result a run lacks.
ANY_STEP: Final = "*"
#: The key of a call's item for the values of positional-only parameters and of `*args`. No parameter has this name.
POSITIONAL: Final = "*"
#: Among the parameters that an import declares, this says that the function has `**kwargs`.
ANY_KEYWORD: Final = "**"
#: This variable lists the params from a person that only the function can check; see `queries.runs.known_params`.
UNCHECKED_PARAMS: Final = "PEERCRON_UNCHECKED_PARAMS"
#: In the flow of a call, this variable lists as JSON the params of a Python step whose text is JSON.
JSON_PARAMS: Final = "PEERCRON_JSON_PARAMS"
#: The variable that asks a Python step for its value also if that is no dict.
ANY_RESULT: Final = "PEERCRON_ANY_RESULT"
#: The variable that tells a node that the attempt is of a call without retries.
ONE_RUN: Final = "PEERCRON_ONE_RUN"
#: The owner of the jobs of an imported crontab begins with this.
CRONTAB_OWNER: Final = "crontab:"
#: The owner of the jobs that a Python module declares begins with this.
IMPORT_OWNER: Final = "import:"


class Implied(str):
    """A namespace, a key or a path in which `default` stands for a namespace that the user has left out.

    The cluster replaces it with the caller's own namespace. Any operation on the text drops the mark.
    """

    __slots__ = ()


def key_in(namespace: str | None, name: str) -> str:
    """Return the key of a name in a namespace, which may be left out.

    >>> [(key, isinstance(key, Implied)) for key in (key_in(None, "mail"), key_in("default", "mail"))]
    [('default/mail', True), ('default/mail', False)]
    """
    return f"{namespace}/{name}" if namespace else Implied(f"{DEFAULT_NAMESPACE}/{name}")


def is_valid_name(name: str) -> bool:
    """Return whether `name` is valid for a namespace, a queue, a lock or a member.

    Valid names are safe to use in URLs and file names.

    >>> [is_valid_name("nightly-report"), is_valid_name(".hidden"), is_valid_name("")]
    [True, False, False]
    """
    return len(name) <= NAME_LENGTH_MAX and _NAME.fullmatch(name) is not None


def is_valid_worker_id(worker_id: str) -> bool:
    """Return whether a worker may have this id: a name, with room for a suffix. An address is no such id.

    >>> [is_valid_worker_id("web-1.5f3a9c01"), is_valid_worker_id("10.0.0.1:7400")]
    [True, False]
    """
    return len(worker_id) <= 2 * NAME_LENGTH_MAX and _NAME.fullmatch(worker_id) is not None


def is_valid_job_name(name: str, level: int = rules.NEWEST) -> bool:
    """Return whether `name` is valid for a job in a cluster of this feature level.

    >>> [is_valid_job_name("täglich"), is_valid_job_name("日次レポート"), is_valid_job_name("two words")]
    [True, True, False]
    """
    if level not in rules.UNICODE_JOB_NAMES or name.isascii():
        return is_valid_name(name)
    return len(name) <= NAME_LENGTH_MAX and re.fullmatch(_JOB_NAME, name) is not None


def matches(pattern: str, key: str) -> bool:
    """Return whether a key fits a pattern, in which * stands for any text. The pattern may leave out "default/".

    >>> [matches(pattern, "default/etl-load") for pattern in ("etl-*", "default/*load", "etl", "*")]
    [True, True, False, True]
    """
    return _matches(pattern, key) or _matches(pattern, short_name(key))


def _matches(pattern: str, text: str) -> bool:
    """Return whether the whole text matches. Uses no regex, which could be very slow for a pattern with many `*`."""
    first, *rest = pattern.split("*")
    if not rest:
        return text == pattern
    if not text.startswith(first):
        return False
    position = len(first)
    for part in rest[:-1]:
        found = text.find(part, position)
        if found < 0:
            return False
        position = found + len(part)
    return len(text) - len(rest[-1]) >= position and text.endswith(rest[-1])


def short_name(key: str) -> str:
    """Return the name of a job, a lock or a queue as the command line takes it, without the namespace "default".

    >>> short_name("default/report"), short_name("ops/report")
    ('report', 'ops/report')
    """
    return key.removeprefix("default/")

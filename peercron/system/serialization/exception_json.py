"""The exception of a failed attempt: what the caller of a call gets, and whether the job has asked for a retry."""

from __future__ import annotations

import json
import re
from typing import Final

from peercron.core.limits import RESULT_BYTES_MAX

CLASS_PATH_CHARS_MAX: Final = 256
_RETRY: Final = re.compile(r'\{"retry_after_ms":(-?[0-9]{1,12}),')


def class_path(error: BaseException) -> str:
    """Return the module and the name of an exception's class.

    >>> class_path(KeyError())
    'builtins.KeyError'
    """
    return f"{type(error).__module__}.{type(error).__qualname__}"


def split_retry(result: str) -> tuple[str, int]:
    """Return the result of a failed attempt without the request that `exception_json` has added, and that request.

    >>> split_retry(exception_json("", "", 5)), split_retry(exception_json("a.B", "", -1))
    (('', 5), ('{"exception":"a.B","traceback":""}', -1))
    """
    if (found := _RETRY.match(result)) is None:
        return result, 0
    rest = "{" + result[found.end() :]
    return "" if rest == _dumps("", "", 0) else rest, int(found[1])


def exception_json(path: str, traceback: str, retry_ms: int = 0) -> str:
    """Return a class path and a traceback as JSON of at most RESULT_BYTES_MAX. A long traceback loses its middle.

    `retry_ms`: see `AttemptFinished.retry_after_ms`. Only the attempt of a call has a path and a traceback.
    """
    kept, half = traceback, RESULT_BYTES_MAX // 2
    while len(text := _dumps(path[:CLASS_PATH_CHARS_MAX], kept, retry_ms)) > RESULT_BYTES_MAX:
        half = half * 7 // 8
        kept = f"{traceback[:half]}\n…\n{traceback[-half:]}" if len(traceback) > 2 * half else traceback
    return text


def _dumps(path: str, traceback: str, retry_ms: int) -> str:
    valid = traceback.encode("utf-8", "replace").decode()
    asked = {"retry_after_ms": retry_ms} if retry_ms else {}
    return json.dumps({**asked, "exception": path, "traceback": valid}, separators=(",", ":"))

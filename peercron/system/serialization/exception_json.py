"""The exception of a failed call, as its caller gets it."""

from __future__ import annotations

import json
from typing import Final

from peercron.core.limits import RESULT_BYTES_MAX

CLASS_PATH_CHARS_MAX: Final = 256


def class_path(error: BaseException) -> str:
    """Return the module and the name of an exception's class.

    >>> class_path(KeyError())
    'builtins.KeyError'
    """
    return f"{type(error).__module__}.{type(error).__qualname__}"


def exception_json(path: str, traceback: str) -> str:
    """Return a class path and a traceback as JSON of at most RESULT_BYTES_MAX. A long traceback loses its middle."""
    kept, half = traceback, RESULT_BYTES_MAX // 2
    while len(text := _dumps(path[:CLASS_PATH_CHARS_MAX], kept)) > RESULT_BYTES_MAX:
        half = half * 7 // 8
        kept = f"{traceback[:half]}\n…\n{traceback[-half:]}" if len(traceback) > 2 * half else traceback
    return text


def _dumps(path: str, traceback: str) -> str:
    valid = traceback.encode("utf-8", "replace").decode()
    return json.dumps({"exception": path, "traceback": valid}, separators=(",", ":"))

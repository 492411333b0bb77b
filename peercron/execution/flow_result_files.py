"""Results of the steps of a flow: a command reads the results of earlier steps from one file, and writes its own result
to another.

PEERCRON_RESULTS is the path of a JSON file with the earlier results. PEERCRON_RESULT is the path of an empty file, into
which the command writes either a JSON object or lines of the form `key=value`.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final

from peercron.core.limits import RESULT_BYTES_MAX
from peercron.execution.guardian.protocol import Launch
from peercron.execution.temporary_folders import PARENTS, create_folder, find_folders

#: Maximum number of nested levels of lists and objects in a result.
NESTING_MAX: Final = 100
TOO_DEEP: Final = f"it is nested more than {NESTING_MAX} levels deep"
_NESTING: Final = (dict, list, tuple)


def remove_left_files(records: str) -> None:
    """Remove the result files and each `AttemptFile` that attempts left behind because their shepherd was killed.

    `records` is the folder of this guardian's attempt records. Guardians with other folders may still run attempts.
    """
    for path, _ in find_folders(PARENTS, _prefix(records), script_prefix(records)):
        shutil.rmtree(path, ignore_errors=True)


def _prefix(records: str, content: str = "result") -> str:
    """Return the name prefix of a guardian's folders. Guardians on one host share PARENTS, so each has its own."""
    return f"peercron-{content}-{blake2b(os.fsencode(records), digest_size=6).hexdigest()}-"


def script_prefix(records: str) -> str:
    """Return the name prefix of the folders in which a guardian's attempts have an `AttemptFile`."""
    return _prefix(records, "script")


class StepResult:
    """A command's two files: results of earlier steps, and its own result. Only commands in a flow have these files.

    The files are in a folder that belongs to the job's user.
    """

    def __init__(self, launch: Launch, records: str) -> None:
        self._folder = ""
        if "results" in launch and not launch["worker"]:
            self._folder = create_folder(PARENTS, _prefix(records), lambda folder: _write_files(folder, launch))

    @property
    def variables(self) -> dict[str, str]:
        if not self._folder:
            return {}
        return {
            "PEERCRON_RESULTS": os.path.join(self._folder, "results.json"),
            "PEERCRON_RESULT": os.path.join(self._folder, "result"),
        }

    def take(self) -> tuple[str, str]:
        """Read the command's result and remove the files.

        Returns (result as JSON text, ""), or ("", reason) if the result is invalid or unreadable, or ("", "") if the
        command wrote no result.
        """
        if not self._folder:
            return "", ""
        try:
            descriptor = os.open(os.path.join(self._folder, "result"), os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
            with open(descriptor, "rb") as file:
                data = file.read(RESULT_BYTES_MAX + 1)
            return (parse_result(data), "") if data.strip() else ("", "")
        except (OSError, ValueError) as error:
            return "", getattr(error, "strerror", None) or str(error)
        finally:
            shutil.rmtree(self._folder, ignore_errors=True)


def _write_files(folder: str, launch: Launch) -> None:
    for name, text in (("results.json", launch["results"]), ("result", "")):
        with open(os.path.join(folder, name), "x", encoding="utf-8") as file:
            file.write(text)
    if launch["user"]:
        # Ignore these errors here. Starting the command will fail with the same error, which is reported.
        with suppress(KeyError, PermissionError):
            _give(folder, launch["user"])


def _give(folder: str, name: str) -> None:
    """Give the folder and its files to the job's user."""
    import pwd  # applications import this module on every system

    user = pwd.getpwuid(int(name)) if name.isdigit() else pwd.getpwnam(name)
    for path in (*[os.path.join(folder, file) for file in os.listdir(folder)], folder):
        os.chown(path, user.pw_uid, user.pw_gid)


def parse_result(data: bytes) -> str:
    r"""Return a result as compact JSON. Raises ValueError if the result is invalid or too long.

    >>> parse_result(b'{"rows": 5}'), parse_result(b"rows=5\nfile=a b.csv\n")
    ('{"rows":5}', '{"rows":"5","file":"a b.csv"}')
    """
    if len(data) > RESULT_BYTES_MAX:
        raise ValueError(f"it is longer than {RESULT_BYTES_MAX} bytes")
    try:
        text = data.decode("utf-8-sig").strip()
    except UnicodeDecodeError:
        raise ValueError("it is not UTF-8 text") from None
    try:
        value = json.loads(text) if text.startswith("{") else _pairs(text)
    except RecursionError:
        raise ValueError(TOO_DEEP) from None
    except json.JSONDecodeError as error:
        raise ValueError(f"it is not valid JSON: {error}") from None
    return encode_result(value)


def encode_result(value: object) -> str:
    """Return a result as JSON text. Raises ValueError or TypeError if JSON cannot represent it or it is too long."""
    try:
        text = json.dumps(value, separators=(",", ":"), allow_nan=False, ensure_ascii=False)
        size = len(text.encode())
    except RecursionError:
        raise ValueError(TOO_DEEP) from None
    except UnicodeEncodeError:
        raise ValueError("it has a character that is not valid Unicode") from None
    if size > RESULT_BYTES_MAX:
        raise ValueError(f"as JSON, it is longer than {RESULT_BYTES_MAX} bytes")
    if _is_too_deep(value):
        raise ValueError(TOO_DEEP)
    return text


def _is_too_deep(value: object) -> bool:
    """Return whether lists and objects are nested more than NESTING_MAX levels deep. Some parsers refuse such JSON."""
    level: list[Any] = [value]
    for _ in range(NESTING_MAX):
        nested = [each.values() if isinstance(each, dict) else each for each in level if isinstance(each, _NESTING)]
        if not nested:
            return False
        level = [inner for each in nested for inner in each]
    return any(isinstance(each, _NESTING) for each in level)


def _pairs(text: str) -> dict[str, str]:
    pairs: dict[str, str] = {}
    for line in re.split(r"\r?\n", text):
        if not line.strip():
            continue
        name, mark, value = line.partition("=")
        if not mark or not name.strip():
            raise ValueError(f"{line[:40]!r} is not of the form key=value")
        pairs[name.strip()] = value
    return pairs

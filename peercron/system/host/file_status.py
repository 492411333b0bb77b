"""Tells whether a file is there, and raises OSError if that is unknown.

Since Python 3.14, the methods of `Path` return False for every error. A file on a failing disk, or in a folder that
this user cannot enter, would then count as missing, and might be created anew.
"""

from __future__ import annotations

import errno
import stat
from pathlib import Path
from typing import Final

#: The errors which prove that a path leads to no file.
_MISSING: Final = (errno.ENOENT, errno.ENOTDIR, errno.EBADF, errno.ELOOP)


def exists(path: Path) -> bool:
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file has such a name, for example with a null character
        return None
    except OSError as error:
        if error.errno in _MISSING:
            return None
        raise
